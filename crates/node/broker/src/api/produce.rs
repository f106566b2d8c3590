//! Produce (0), versions 3-13.
//!
//! v5 adds the log start offset, v8 record errors (KIP-467), v9 is flexible, v10 adds the current leader (KIP-951), v13
//! names topics by id (KIP-516). acks=0 gets no response; on failure the connection is closed, since there is no other
//! way to report it. acks=1 is answered when the batch is in the leader's log, acks=all when it is committed: on the
//! disk of every in-sync replica, unless `flush.messages` says otherwise.
//!
//! All partitions are appended to, in request order, before any commit is awaited. A batch that decompresses to much
//! more than its size is validated on a separate thread so that it delays no other client; the connection's next
//! request waits for that. A request with thousands of partitions lets other tasks run between its appends.
//! The records of a topic with `chronik.value.validation` are checked against the schema registry in the same way.
//! Batches that are left when the request's budget for such work is spent get REQUEST_TIMED_OUT, and are not appended.
//!
//! A schedule refuses a record that does not say when it is due.
//!
//! A mirrored topic refuses producers, unless it forwards their batches to its source. Such a batch is answered when it
//! has come back and is committed. During the last step of a cut-over, the request waits before it is validated.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::coordinators::membership;
use chronik_config::Writer;
use chronik_coordinator::Producer;
use chronik_metadata::cluster::Topic;
use chronik_metadata::image::MetadataImage;
use chronik_records::batch::{
    BatchError, Codec, Header, TimestampType, ValidateOptions, Validated, validate, validate_if_quick,
};
use chronik_registry_service::validate::{self, Produced};
use chronik_replica::partition::{AppendOptions, AppendOutcome, Partition, Refusal, Verified};
use chronik_runtime::heavy::Meter;
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Millis, Name, Offset, PartitionIndex, TopicPartition};
use chronik_wire::TopicKey;
use chronik_wire::messages::ProduceResponse;
use chronik_wire::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use chronik_wire::produce::{ProducePartition, ProduceRequest, ProduceTopic};
use smallvec::SmallVec;

use super::topics::{endpoints, find, name_and_id};
use crate::context::RequestContext;
use crate::limits::refused_batches::Sequence;
use crate::reply::{Reply, Started};

/// The most compressed batches per request that are validated on the connection's thread. Even a tiny one can
/// decompress to tens of kilobytes.
const INLINE_COMPRESSED_MAX: usize = 256;
/// The most partitions that a request appends to in one poll. Between polls its connection can give up the thread.
const APPENDS_IN_A_ROW_MAX: usize = 2000;
const READ_ONLY: &str = "The topic is read-only (max.message.bytes=0): it follows a bucket, or is being restored. \
                         `chronik tier restore` without --follow makes it writable.";
const MIRRORED: &str = "The topic is read-only: it mirrors another cluster. `chronik mirror forward`, `cutover` and `stop` \
                        let producers write.";
const MIRRORED_SCHEMAS: &str =
    "The registry's topic is read-only while it mirrors another cluster. Write at the source.";
const NO_REGISTRY: &str = "The topic validates records against their schemas, but this broker has no registry: set \
                           chronik.registry.listener on every broker.";

/// A partition waiting for its commit: its position in the response, and the wait.
struct Awaited {
    topic: usize,
    partition: usize,
    wait: Arc<Wait>,
}

type AllAwaited = SmallVec<[Awaited; 1]>;

/// A request on its way from the first checks to the appends.
struct Produce {
    acks: i16,
    timeout: Duration,
    /// Set if the client is authorized to write with it.
    transactional_id: Option<Name>,
    topics: Vec<Checked>,
}

impl Produce {
    /// Returns each batch, with the positions of its topic and its partition in the request.
    fn stages(&mut self) -> impl Iterator<Item = (usize, usize, &mut Stage)> {
        self.topics.iter_mut().enumerate().flat_map(|(topic, of)| {
            of.partitions
                .iter_mut()
                .enumerate()
                .map(move |(partition, one)| (topic, partition, &mut one.stage))
        })
    }
}

super::route!(ProduceRequest => start);

fn start(context: &RequestContext, request: ProduceRequest) -> Started {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let topics = request
        .topics
        .iter()
        .filter_map(|topic| Some(find(&context.image().state, &topic.topic).ok()?.name.clone()));
    let Some(released) = context.shared.mirrors.hold(topics, timeout) else {
        return check_all(context, request, timeout);
    };
    let context = context.clone();
    Started::Preparing(Box::pin(async move {
        released.await;
        check_all(&context, request, timeout)
    }))
}

fn check_all(context: &RequestContext, request: ProduceRequest, timeout: Duration) -> Started {
    let header = &context.header;

    let transaction = request.transactional_id.as_deref().filter(|id| {
        // An unauthorized transactional id is treated as absent, so transactional batches are rejected later.
        context.authorize(Operation::Write, ResourceType::TransactionalId, id).is_ok()
    });
    let transactional_id = transaction.map(Name::from);
    let check = Check {
        context,
        acks_valid: (-1..=1).contains(&request.acks),
        transactional_id: transactional_id.as_ref(),
        may_be_zstd: header.version >= 7,
        compressed: Cell::new(0),
        has_schemas: Cell::new(false),
        now: context.cluster().env.now(),
    };
    let topics = check.all(request.topics);
    let proceed = if check.has_schemas.get() { check_schemas } else { join_transaction };
    let mut produce = Produce { acks: request.acks, timeout, transactional_id, topics };
    if !produce.topics.iter().flat_map(|topic| &topic.partitions).any(|one| one.stage.is_long()) {
        return proceed(context, produce);
    }
    let context = context.clone();
    let work = move |meter: &Meter<'_>| {
        produce.stages().for_each(|(.., stage)| stage.finish(meter));
        produce
    };
    Started::Preparing(Box::pin(async move { proceed(&context, context.compute(work).await) }))
}

/// Validates records against their schemas, for the topics that ask for it, then goes on to the transaction.
fn check_schemas(context: &RequestContext, mut produce: Produce) -> Started {
    let mut slow = Vec::new();
    let mut budget = validate::INLINE_BYTES_MAX;
    for (topic, partition, stage) in produce.stages() {
        let Stage::Valid(log, batch, _) = stage else { continue };
        let Some(produced) = Produced::of(log, batch) else { continue };
        match &context.shared.registry {
            Some(registry) if registry.passes_quickly(&produced, &mut budget) => {}
            Some(registry) => slow.push((topic, partition, Arc::clone(registry), produced)),
            None if produced.validation.rejects => *stage = Stage::Refused(Failure::Policy(NO_REGISTRY)),
            None => {}
        }
    }
    if slow.is_empty() {
        return join_transaction(context, produce);
    }
    let context = context.clone();
    Started::Preparing(Box::pin(async move {
        for (topic, partition, registry, produced) in slow {
            if let Err(error) = registry.validate(&context, produced).await {
                produce.topics[topic].partitions[partition].stage = Stage::Refused(Failure::Batch(error));
            }
        }
        join_transaction(&context, produce)
    }))
}

/// A transaction's first batch in a partition: its position in the request, and the partition.
struct FirstBatch {
    topic: usize,
    partition: usize,
    at: TopicPartition,
}

/// Has the transaction coordinator add or verify the partitions that are new to the transaction, then appends.
fn join_transaction(context: &RequestContext, mut produce: Produce) -> Started {
    let Some(id) = produce.transactional_id.clone() else { return append_all(context, produce) };
    // From this version on, the broker adds partitions to the transaction itself (KIP-890).
    let adds = context.header.version >= 12;
    let verifies = adds
        || context.cluster().config.load().transactions.verifies_partitions
            && !chronik_types::planted!(SkipVerification);
    let mut producer = None;
    let mut first_batches = Vec::new();
    for (topic, partition, stage) in produce.stages() {
        let Stage::Valid(log, batch, verified) = stage else { continue };
        let header = batch.header();
        let writer = Producer { id: header.producer_id(), epoch: header.producer_epoch() };
        if !header.is_transactional() {
            continue;
        }
        let first_sequence = if adds { 0 } else { header.base_sequence() };
        if *producer.get_or_insert(writer) != writer {
            *stage = Stage::Refused(Failure::Code(ErrorCode::InvalidRequest));
        } else if !verifies {
            *verified = Some(Verified::Disabled);
        } else if let Some(verification) = log.begin_verification(writer.id, writer.epoch, first_sequence) {
            *verified = Some(Verified::ByCoordinator(verification));
            first_batches.push(FirstBatch { topic, partition, at: log.name.clone() });
        }
    }
    let Some(producer) = producer.filter(|_| !first_batches.is_empty()) else {
        return append_all(context, produce);
    };
    let context = context.clone();
    Started::Preparing(Box::pin(async move {
        let partitions = first_batches.iter().map(|first_batch| first_batch.at.clone()).collect();
        let asked = membership::of_producer(&id, producer, partitions, adds);
        let codes = super::transactions::include(&context, &asked).await;
        for (FirstBatch { topic, partition, .. }, code) in first_batches.into_iter().zip(codes) {
            let stage = &mut produce.topics[topic].partitions[partition].stage;
            if code.is_none() {
                continue;
            }
            let is_transient = membership::is_transient(code);
            match stage {
                Stage::Valid(log, ..) if is_transient => log.postpone_verification(producer.id),
                Stage::Valid(log, ..) => log.end_verification(producer.id, membership::after(producer)),
                Stage::Refused(_) | Stage::Long(..) => {}
            }
            // Every producer version retries NOT_ENOUGH_REPLICAS without first looking for a new leader.
            let code = if is_transient { ErrorCode::NotEnoughReplicas } else { code };
            *stage =
                Stage::Refused(Failure::Code(membership::for_producer(code, context.header.version >= 11)));
        }
        append_all(&context, produce)
    }))
}

async fn commit(
    context: RequestContext,
    mut response: ProduceResponse,
    awaited: AllAwaited,
    mut deadline: chronik_runtime::env::Task,
) -> Reply {
    let mut timed_out = false;
    // Partitions tend to commit in the order of their appends, so waiting for the last one first saves wake-ups.
    for Awaited { topic, partition, wait } in awaited.into_iter().rev() {
        let outcome = if timed_out {
            wait.outcome().unwrap_or(ErrorCode::RequestTimedOut)
        } else {
            WaitOrDeadline { wait: &wait, deadline: &mut deadline }.await
        };
        timed_out |= outcome == ErrorCode::RequestTimedOut;
        if outcome != ErrorCode::None {
            let answer = &mut response.responses[topic].partition_responses[partition];
            answer.error_code = outcome;
            answer.base_offset = Offset::NONE;
            answer.log_append_time_ms = -1;
        }
    }
    with_leaders(&context, response)
}

fn silent(response: &ProduceResponse) -> Reply {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match partitions.find(|partition| partition.error_code != ErrorCode::None) {
        None => Reply::Silent,
        Some(failed) => {
            let code = failed.error_code;
            Reply::Close(format!("a produce with acks=0 failed for partition {}: {code}", failed.index))
        }
    }
}

/// A topic's part of the request.
struct Checked {
    topic: TopicKey,
    partitions: SmallVec<[CheckedPartition; 1]>,
}

struct CheckedPartition {
    index: PartitionIndex,
    sequence: Option<Sequence>,
    /// Whether the batch goes to the source of a mirror.
    is_forwarded: bool,
    stage: Stage,
}

/// The validation state of a batch.
enum Stage {
    Refused(Failure),
    /// Ready to append. A transaction's first batch in the partition carries its verification.
    Valid(Arc<Partition>, Validated, Option<Verified>),
    /// Validation would delay other clients, so it is deferred to a separate thread.
    Long(Arc<Partition>, Bytes, ValidateOptions),
}

impl Stage {
    fn is_long(&self) -> bool {
        matches!(self, Stage::Long(..))
    }

    fn of(
        partition: Arc<Partition>,
        batch: Result<Validated, BatchError>,
        options: &ValidateOptions,
    ) -> Stage {
        let scheduled = |batch: Validated| {
            chronik_schedule_service::check_origin(&batch)?;
            // Only a topic with the leader's time can be a schedule, which spares the others a lock.
            if options.timestamp_type == TimestampType::LogAppendTime {
                chronik_schedule_service::check_records(&batch, &partition.settings().topic, options.now)?;
            }
            Ok(batch)
        };
        match batch.and_then(scheduled) {
            Err(error) => Stage::Refused(Failure::Batch(error)),
            Ok(batch) => Stage::Valid(partition, batch, None),
        }
    }

    fn finish(&mut self, meter: &Meter<'_>) {
        if let Stage::Long(partition, records, options) = self {
            *self = if meter.is_over() {
                Stage::Refused(Failure::Code(ErrorCode::RequestTimedOut))
            } else {
                Stage::of(Arc::clone(partition), validate(std::mem::take(records), options), options)
            };
        }
    }
}

/// The log start that goes with `UNKNOWN_PRODUCER_ID`, which only the producer of an interrupted transaction gets
/// (docs/design/mirror-following.md). Java's retries if the start is -1, or above the last offset that it knows.
const NO_RETRY: Offset = Offset(-2);

/// Why a batch was not appended.
enum Failure {
    Code(ErrorCode),
    /// The topic's configuration forbids it, for this reason.
    Policy(&'static str),
    Batch(BatchError),
    /// It could not be forwarded to the source of a mirror.
    Source(chronik_mirror_service::Refused),
    Refused(Refusal),
}

struct Check<'a> {
    context: &'a RequestContext,
    acks_valid: bool,
    /// The request's, if the client may write with it.
    transactional_id: Option<&'a Name>,
    /// Whether the request version allows zstd (v7 and later, KIP-110). Clients older than that cannot read it.
    may_be_zstd: bool,
    /// How many compressed batches the request has had so far.
    compressed: Cell<usize>,
    /// Whether a topic of the request validates records against their schemas.
    has_schemas: Cell<bool>,
    now: Millis,
}

impl Check<'_> {
    fn all(&self, topics: SmallVec<[ProduceTopic; 1]>) -> Vec<Checked> {
        let image = self.context.image();
        let of_topic = |topic: ProduceTopic| {
            let found = match self.context.topic_to_write(&image.state, &topic.topic) {
                Ok(_) | Err(ErrorCode::InvalidTopicException) if !self.acks_valid => {
                    Err(ErrorCode::InvalidRequiredAcks)
                }
                found => found,
            };
            let partitions = topic.partitions.into_iter().map(|partition| {
                let index = partition.index;
                let sequence = partition.records.as_deref().and_then(Sequence::of);
                let mut is_forwarded = false;
                let checked = found
                    .map_err(Failure::Code)
                    .and_then(|found| self.check_partition(&image, found, partition, &mut is_forwarded));
                CheckedPartition {
                    index,
                    sequence,
                    is_forwarded,
                    stage: checked.unwrap_or_else(Stage::Refused),
                }
            });
            Checked { partitions: partitions.collect(), topic: topic.topic }
        };
        topics.into_iter().map(of_topic).collect()
    }

    fn check_partition(
        &self,
        image: &MetadataImage,
        topic: &Topic,
        wanted: ProducePartition,
        is_forwarded: &mut bool,
    ) -> Result<Stage, Failure> {
        let partition =
            self.context.replicas().led_by_id(image, topic.id, wanted.index).map_err(Failure::Code)?;
        let records = wanted.records.unwrap_or_default();
        let codec = Header::parse(&records).and_then(Header::codec);
        if !self.may_be_zstd && codec == Ok(Codec::Zstd) {
            return Err(Failure::Code(ErrorCode::UnsupportedCompressionType));
        }
        let settings = partition.settings();
        match (settings.topic.writer, settings.topic.mirrored.as_ref().map(|mirrored| mirrored.state)) {
            (Writer::Clients, _) => {}
            (Writer::Restore, _) => return Err(Failure::Policy(READ_ONLY)),
            // Only the source's registry may decide on schemas.
            (Writer::Mirror, _) if self.context.cluster().internal_topic(&topic.name).is_some() => {
                return Err(Failure::Policy(MIRRORED_SCHEMAS));
            }
            (_, Some(state)) if state.forwards() || state.holds() => {
                if let Some(header) = Header::parse(&records).ok().filter(|header| header.is_transactional())
                {
                    if let Some(id) = self.transactional_id {
                        let producer = Producer { id: header.producer_id(), epoch: header.producer_epoch() };
                        self.context.shared.mirrors.interrupt_producer(id, producer);
                    }
                    return Err(Failure::Source(chronik_mirror_service::Refused::transactional()));
                }
                *is_forwarded = true;
            }
            (Writer::Mirror, _) => return Err(Failure::Policy(MIRRORED)),
        }
        self.has_schemas.set(self.has_schemas.get() || settings.topic.validation.is_some());
        // A delay counts from this time, so it is read from the clock by which the record is delivered.
        let cluster = self.context.cluster();
        let now =
            if settings.topic.schedule.is_some() { cluster.clocks.now(&*cluster.env) } else { self.now };
        let options = settings.validate_options(now);
        if codec.is_ok_and(|codec| codec != Codec::None) {
            self.compressed.set(self.compressed.get() + 1);
            if self.compressed.get() > INLINE_COMPRESSED_MAX {
                return Ok(Stage::Long(partition, records, options));
            }
        }
        let batch = validate_if_quick(&records, &options).map_err(Failure::Batch)?;
        Ok(match batch {
            Some(batch) => Stage::of(partition, Ok(batch), &options),
            None => Stage::Long(partition, records, options),
        })
    }
}

fn append_all(context: &RequestContext, produce: Produce) -> Started {
    let mut appends = Appends {
        acks: produce.acks,
        timeout: produce.timeout,
        in_transaction: produce.transactional_id.is_some(),
        responses: Vec::with_capacity(produce.topics.len()),
        awaited: AllAwaited::new(),
        forwarded: Vec::new(),
        topics: produce.topics.into_iter(),
        current: None,
    };
    if appends.proceed(context) {
        return appends.finish(context);
    }
    let context = context.clone();
    let mut has_yielded = false;
    Started::Preparing(Box::pin(poll_fn(move |cx| {
        if std::mem::replace(&mut has_yielded, true) && appends.proceed(&context) {
            return Poll::Ready(appends.finish(&context));
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })))
}

/// The positions of a forwarded batch's topic and partition in the response, and its sequence if it has one.
struct Place {
    topic: usize,
    partition: usize,
    sequence: Option<(TopicKey, Sequence)>,
}

/// The progress of a request's appends.
struct Appends {
    acks: i16,
    timeout: Duration,
    in_transaction: bool,
    responses: Vec<TopicProduceResponse>,
    awaited: AllAwaited,
    /// The batches for the sources of mirrors.
    forwarded: Vec<(Place, chronik_mirror_service::Batch)>,
    topics: std::vec::IntoIter<Checked>,
    /// The topic of the last response, and its partitions that are still to be appended to.
    current: Option<(TopicKey, smallvec::IntoIter<[CheckedPartition; 1]>)>,
}

impl Appends {
    /// Appends to the next partitions. Returns whether all are done.
    fn proceed(&mut self, context: &RequestContext) -> bool {
        let append = Append {
            context,
            all: self.acks == -1,
            in_transaction: self.in_transaction,
            now: context.cluster().env.now(),
        };
        // A producer that expects no response may close its connection at once, which would drop the rest.
        let mut left = if self.acks == 0 { usize::MAX } else { APPENDS_IN_A_ROW_MAX };
        loop {
            if let Some((key, partitions)) = &mut self.current {
                let topic = self.responses.len() - 1;
                let answers = &mut self.responses[topic].partition_responses;
                for CheckedPartition { index, sequence, is_forwarded, stage } in
                    partitions.by_ref().take(left)
                {
                    let (answer, pending) = match sequence {
                        Some(sequence) => append.in_order((key, index), sequence, stage, is_forwarded),
                        None => append.one(index, stage, is_forwarded),
                    };
                    let partition = answers.len();
                    match pending {
                        Some(Pending::Commit(wait)) => self.awaited.push(Awaited { topic, partition, wait }),
                        Some(Pending::Return(batch)) => {
                            let sequence = sequence.map(|sequence| (key.clone(), sequence));
                            self.forwarded.push((Place { topic, partition, sequence }, *batch));
                        }
                        None => {}
                    }
                    answers.push(answer);
                    left -= 1;
                }
                if partitions.len() > 0 {
                    return false;
                }
            }
            let Some(Checked { topic, partitions }) = self.topics.next() else { return true };
            let (name, topic_id) = name_and_id(&topic);
            let partition_responses = Vec::with_capacity(partitions.len());
            self.responses.push(TopicProduceResponse { name, topic_id, partition_responses });
            self.current = Some((topic, partitions.into_iter()));
        }
    }

    fn finish(&mut self, context: &RequestContext) -> Started {
        let response =
            ProduceResponse { responses: std::mem::take(&mut self.responses), ..Default::default() };
        let (places, batches): (Vec<_>, Vec<_>) = std::mem::take(&mut self.forwarded).into_iter().unzip();
        let mirrors = &context.shared.mirrors;
        let forwarded =
            (!batches.is_empty()).then(|| mirrors.forward(batches, context.client.number(), self.timeout));
        if self.acks == 0 {
            return Started::Done(silent(&response));
        }
        if self.awaited.is_empty() && forwarded.is_none() {
            return Started::Done(with_leaders(context, response));
        }
        let deadline = context.cluster().env.sleep(self.timeout);
        let awaited = std::mem::take(&mut self.awaited);
        let context = context.clone();
        let Some(forwarded) = forwarded else {
            return Started::Parked(Box::pin(commit(context, response, awaited, deadline)));
        };
        Started::Parked(Box::pin(async move {
            let mut response = response;
            for (Place { topic, partition, sequence }, outcome) in places.into_iter().zip(forwarded.await) {
                let answer = &mut response.responses[topic].partition_responses[partition];
                *answer = outcome
                    .unwrap_or_else(|refused| Append::refused(answer.clone(), Failure::Source(refused)));
                if let Some((key, sequence)) = sequence.filter(|_| !answer.error_code.is_none()) {
                    context.client.refused_batches.lock().refused(
                        (&key, answer.index),
                        sequence,
                        answer.error_code,
                    );
                }
            }
            commit(context, response, awaited, deadline).await
        }))
    }
}

/// What a batch's answer waits for.
enum Pending {
    Commit(Arc<Wait>),
    /// Its return from the source of a mirror.
    Return(Box<chronik_mirror_service::Batch>),
}

struct Append<'a> {
    context: &'a RequestContext,
    all: bool,
    /// Whether the request has a transactional id that the client is authorized to write with.
    in_transaction: bool,
    now: Millis,
}

impl Append<'_> {
    /// Appends an idempotent batch, unless the one before it was refused and has not been sent again.
    fn in_order(
        &self,
        partition: (&TopicKey, PartitionIndex),
        sequence: Sequence,
        stage: Stage,
        is_forwarded: bool,
    ) -> (PartitionProduceResponse, Option<Pending>) {
        let batches = &self.context.client.refused_batches;
        let stage = match (batches.lock().arrived(partition, sequence), stage) {
            (Some(code), Stage::Valid(..)) => Stage::Refused(Failure::Code(code)),
            (_, stage) => stage,
        };
        let (answer, wait) = self.one(partition.1, stage, is_forwarded);
        if answer.error_code != ErrorCode::None {
            batches.lock().refused(partition, sequence, answer.error_code);
        }
        (answer, wait)
    }

    fn one(
        &self,
        index: PartitionIndex,
        stage: Stage,
        is_forwarded: bool,
    ) -> (PartitionProduceResponse, Option<Pending>) {
        let answer = PartitionProduceResponse { index, ..Default::default() };
        let placed = match stage {
            Stage::Valid(partition, batch, _) if is_forwarded => {
                match self.context.shared.mirrors.admit(&partition, batch) {
                    Ok(batch) => return (answer, Some(Pending::Return(Box::new(batch)))),
                    Err(refused) => Err(Failure::Source(refused)),
                }
            }
            stage => self.place(stage),
        };
        match placed {
            Ok(AppendOutcome { appended, committed, .. }) => {
                let answer = PartitionProduceResponse {
                    base_offset: appended.first_offset,
                    log_append_time_ms: appended.log_append_time.0,
                    log_start_offset: appended.log_start_offset,
                    ..answer
                };
                (answer, committed.map(Pending::Commit))
            }
            Err(failure) => {
                self.context.shared.metrics.batches_refused.inc();
                (Self::refused(answer, failure), None)
            }
        }
    }

    fn place(&self, stage: Stage) -> Result<AppendOutcome, Failure> {
        let (partition, mut batch, verified) = match stage {
            Stage::Valid(_, batch, _) if batch.header().is_transactional() && !self.in_transaction => {
                return Err(Failure::Code(ErrorCode::TransactionalIdAuthorizationFailed));
            }
            Stage::Valid(partition, batch, verified) => (partition, batch, verified),
            Stage::Refused(failure) => return Err(failure),
            Stage::Long(..) => unreachable!("it was finished, or nobody is there to be answered"),
        };
        let placed = partition
            .append(&mut batch, AppendOptions { verified, ..AppendOptions::of_client(self.all) }, self.now)
            .map_err(Failure::Refused)?;
        if placed.wants_sync {
            self.context.client.writes.appended_to(&partition);
        }
        Ok(placed)
    }

    fn refused(mut answer: PartitionProduceResponse, failure: Failure) -> PartitionProduceResponse {
        (answer.error_code, answer.error_message) = match failure {
            Failure::Code(code) => (code, None),
            Failure::Source(refused) => (refused.code, refused.message),
            Failure::Policy(reason) => (ErrorCode::PolicyViolation, Some(reason.into())),
            Failure::Batch(error) => {
                let records = error.record_errors().iter().map(|record| BatchIndexAndErrorMessage {
                    batch_index: record.batch_index,
                    batch_index_error_message: Some(record.message.as_str().into()),
                });
                answer.record_errors = records.collect();
                (error.code(), Some(error.to_string().into()))
            }
            Failure::Refused(ref refusal @ Refusal::Append(ref error)) => {
                (refusal.code(), Some(error.to_string().into()))
            }
            Failure::Refused(refusal) => (refusal.code(), None),
        };
        PartitionProduceResponse {
            base_offset: Offset::NONE,
            log_append_time_ms: -1,
            log_start_offset: if answer.error_code == ErrorCode::UnknownProducerId {
                NO_RETRY
            } else {
                Offset::NONE
            },
            ..answer
        }
    }
}

/// Adds the current leader and its address to partitions for which the client asked the wrong broker (KIP-951).
fn with_leaders(context: &RequestContext, mut response: ProduceResponse) -> Reply {
    let version = context.header.version;
    let is_wrong_leader =
        |answer: &PartitionProduceResponse| answer.error_code == ErrorCode::NotLeaderOrFollower;
    if version < 10
        || !response.responses.iter().flat_map(|topic| &topic.partition_responses).any(is_wrong_leader)
    {
        return response.into();
    }
    let image = context.image();
    let mut leaders = BTreeSet::new();
    for of in &mut response.responses {
        let Ok(topic) = find(&image.state, &TopicKey::of(version >= 13, &of.name, of.topic_id)) else {
            continue;
        };
        for answer in of.partition_responses.iter_mut().filter(|answer| is_wrong_leader(answer)) {
            let Some(partition) = topic.partition(answer.index) else { continue };
            answer.current_leader.leader_id = partition.leader;
            answer.current_leader.leader_epoch = partition.leader_epoch;
            leaders.insert(partition.leader);
        }
    }
    let node_endpoints =
        endpoints(context, leaders, |node_id, host, port, rack| NodeEndpoint { node_id, host, port, rack });
    ProduceResponse { node_endpoints, ..response }.into()
}
