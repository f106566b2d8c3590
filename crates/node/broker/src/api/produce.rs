//! Produce (0), versions 3-13.
//!
//! v5 adds the log start offset, v8 record errors (KIP-467), v9 is flexible, v10 adds the current leader (KIP-951), v13
//! names topics by id (KIP-516). acks=0 gets no response; on failure the connection is closed, since there is no other
//! way to report it. acks=1 is answered when the batch is in the leader's log, acks=all when it is committed: on the
//! disk of every in-sync replica, unless `flush.messages` says otherwise. Around a change of leader, acks=1 waits for the
//! followers too ([`Cluster::await_acknowledgement`](chronik_broker_core::cluster::Cluster::await_acknowledgement)).
//!
//! All partitions are appended to, in request order, before any commit is awaited. A batch that decompresses to much
//! more than its size is validated on a separate thread so that it delays no other client; the connection's next
//! request waits for that. A request with thousands of partitions lets other tasks run between its appends.
//! Batches that are left when the request's budget for such work is spent get REQUEST_TIMED_OUT, and are not appended.
//! So do those that recompression has enlarged beyond the user's share of memory.
//!
//! Services take part through [`ProduceHook`]: they can delay a request, refuse a batch, or forward it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::coordinators::membership;
use chronik_broker_core::holds::Unacknowledged;
use chronik_broker_core::produce::{Arrival, Forwarder, ProduceHook, RESERVED_EPOCHS, Refused, Route};
use chronik_calls::zone::Path;
use chronik_config::{TopicConfig, Writer};
use chronik_coordinator::Producer;
use chronik_metadata::cluster::Topic;
use chronik_metadata::image::MetadataImage;
use chronik_records::batch::{
    BatchError, Codec, Header, ValidateOptions, Validated, validate, validate_if_quick,
};
use chronik_replica::partition::{AppendOptions, AppendOutcome, Partition, Refusal, Sent, Verified};
use chronik_runtime::budget::Kept;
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
use futures_util::future::join_all;
use smallvec::SmallVec;

use super::topics::{endpoints, find, name_and_id};
use crate::context::RequestContext;
use crate::limits::refused_batches::Sequence;
use crate::reply::{Reply, Started};

/// The most compressed batches per request that are validated on the connection's thread. Even a tiny one can
/// decompress to tens of kilobytes.
const INLINE_COMPRESSED_MAX: usize = 256;
/// How many of those a batch counts as if it is recompressed.
const RECOMPRESSED_WEIGHT: usize = 32;
/// How much recompression may add to a request before that counts against the user's share of memory.
const GROWTH_BYTES_FREE: usize = 4 << 20;
/// By what factor it may enlarge a request before that counts against the byte quota.
const GROWTH_FACTOR_FREE: usize = 32;
/// The most bytes of a request that hooks decode on the connection's thread.
const INLINE_BYTES_MAX: usize = 256 << 10;
/// The most partitions that a request appends to in one poll. Between polls its connection can give up the thread.
const APPENDS_IN_A_ROW_MAX: usize = 2000;
const RESERVED: &str =
    "The batch's producer id or epoch is reserved for brokers, which need ClusterAction on the cluster.";
const READ_ONLY: &str = "The topic is read-only (max.message.bytes=0): it follows a bucket, or is being restored. \
                         `chronik tier restore` without --follow makes it writable.";

/// A partition waiting for its commit: its position in the response, and the wait.
struct Awaited {
    topic: usize,
    partition: usize,
    wait: Arc<Wait>,
}

/// What the response to a request waits for.
#[derive(Default)]
struct AllAwaited {
    commits: SmallVec<[Awaited; 1]>,
    /// The batches with acks=1 that followers are to copy, each with its topic's and partition's position.
    unacknowledged: SmallVec<[(usize, usize, Unacknowledged); 1]>,
}

/// A request on its way from the first checks to the appends.
struct Produce {
    acks: i16,
    timeout: Duration,
    /// Set if the client is authorized to write with it.
    transactional_id: Option<Name>,
    topics: Vec<Checked>,
    /// What recompression has added to the batches, until they are appended.
    growth: Option<Kept>,
}

impl Produce {
    /// Validates the batches that take long. Blocks.
    fn finish_long(&mut self, sender: Option<&RequestContext>, mut growth: Kept, meter: &Meter<'_>) {
        let mut added = 0;
        let mut has_memory = true;
        for (.., stage) in self.stages() {
            let Stage::Long(partition, records, options) = stage else { continue };
            if has_memory && !meter.is_over() {
                let validated = validate(records.clone(), options);
                added += validated.as_ref().map_or(0, |batch| batch.size().saturating_sub(records.len()));
                has_memory = growth.try_resize(added.saturating_sub(GROWTH_BYTES_FREE));
                if has_memory {
                    *stage = validated
                        .and_then(|batch| Stage::of(Arc::clone(partition), batch, sender, options.now))
                        .unwrap_or_else(|error| Stage::Refused(Failure::Batch(error)));
                    continue;
                }
            }
            *stage = Stage::Refused(Failure::Code(ErrorCode::RequestTimedOut));
        }
        self.growth = Some(growth);
    }

    /// Charges the quota for what recompression has made of `sent` bytes beyond [`GROWTH_FACTOR_FREE`] times as many.
    fn charge_growth(&mut self, context: &RequestContext, sent: usize) {
        let sizes = self
            .stages()
            .map(|(.., stage)| if let Stage::Valid(_, batch, _) = stage { batch.size() } else { 0 });
        let excess = sizes.sum::<usize>().saturating_sub(sent.saturating_mul(GROWTH_FACTOR_FREE));
        if excess > 0 {
            context.charge_bytes(excess);
        }
    }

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
    if let Some(zone) = context.zone("") {
        let batches = request.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|one| &one.records);
        context.count_traffic(Path::Produce, zone, batches.map(Bytes::len).sum());
    }
    let name = |topic: &ProduceTopic| Some(find(&context.image().state, &topic.topic).ok()?.name.clone());
    let hooks = context.shared.produce_hooks.iter();
    let holds: Vec<_> =
        hooks.filter_map(|hook| hook.hold(&mut request.topics.iter().filter_map(name), timeout)).collect();
    if holds.is_empty() {
        return check_all(context, request, timeout);
    }
    let context = context.clone();
    Started::Preparing(Box::pin(async move {
        join_all(holds).await;
        check_all(&context, request, timeout)
    }))
}

/// Returns the hooks that apply to a topic, each with its position among all.
fn hooks_of<'a>(
    context: &'a RequestContext,
    topic: &'a TopicConfig,
) -> impl Iterator<Item = (usize, &'a Arc<dyn ProduceHook>)> {
    context.shared.produce_hooks.iter().enumerate().filter(|(_, hook)| hook.applies_to(topic))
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
        has_hooks: Cell::new(false),
        now: context.cluster().env.now(),
    };
    let batches = request.topics.iter().flat_map(|topic| &topic.partitions);
    let sent: usize = batches.filter_map(|one| one.records.as_ref()).map(Bytes::len).sum();
    let topics = check.all(request.topics);
    let has_hooks = check.has_hooks.get();
    let next = if has_hooks { check_deferred } else { join_transaction };
    let proceed = move |context: &RequestContext, mut produce: Produce| {
        produce.charge_growth(context, sent);
        next(context, produce)
    };
    let mut produce = Produce { acks: request.acks, timeout, transactional_id, topics, growth: None };
    if !produce.topics.iter().flat_map(|topic| &topic.partitions).any(|one| one.stage.is_long()) {
        return proceed(context, produce);
    }
    let context = context.clone();
    let sender = has_hooks.then(|| context.clone());
    Started::Preparing(Box::pin(async move {
        let budget = &context.cluster().budget;
        let owner = context.owner();
        let bytes = produce.stages().map(|(.., stage)| stage.memory()).max().unwrap_or(0);
        // A service may hold working memory for this very batch.
        let memory =
            if context.is_from_service() { None } else { budget.reserve_for_batch(&owner, bytes).await };
        let growth = budget.keep(owner.party, 0);
        let work = move |meter: &Meter<'_>| {
            produce.finish_long(sender.as_ref(), growth, meter);
            drop(memory);
            produce
        };
        proceed(&context, context.compute(work).await)
    }))
}

/// Awaits the checks that hooks defer, then goes on to the transaction.
fn check_deferred(context: &RequestContext, mut produce: Produce) -> Started {
    let mut slow = Vec::new();
    let mut budget = INLINE_BYTES_MAX;
    for (topic, partition, stage) in produce.stages() {
        let Stage::Valid(log, batch, _) = stage else { continue };
        for (_, hook) in hooks_of(context, &log.settings().topic) {
            let deferred = Arc::clone(hook).defer_check(log, batch, &mut budget);
            slow.extend(deferred.map(|check| (topic, partition, check)));
        }
    }
    if slow.is_empty() {
        return join_transaction(context, produce);
    }
    let context = context.clone();
    Started::Preparing(Box::pin(async move {
        for (topic, partition, check) in slow {
            if let Err(error) = check(&context).await {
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
    for Awaited { topic, partition, wait } in awaited.commits.into_iter().rev() {
        let outcome = if timed_out {
            wait.outcome().unwrap_or(ErrorCode::RequestTimedOut)
        } else {
            WaitOrDeadline { wait: &wait, deadline: &mut deadline }.await
        };
        timed_out |= outcome == ErrorCode::RequestTimedOut;
        conclude(&mut response.responses[topic].partition_responses[partition], outcome);
    }
    let cluster = context.cluster();
    let held = awaited.unacknowledged.into_iter().filter(|(.., batch)| !cluster.may_acknowledge(batch));
    let held = held.map(|(topic, partition, batch)| async move {
        (topic, partition, cluster.await_acknowledgement(batch).await)
    });
    for (topic, partition, outcome) in join_all(held).await {
        conclude(&mut response.responses[topic].partition_responses[partition], outcome);
    }
    with_leaders(&context, response)
}

/// Gives the answer for a batch that was appended the outcome of its wait.
fn conclude(answer: &mut PartitionProduceResponse, outcome: ErrorCode) {
    if outcome != ErrorCode::None {
        answer.error_code = outcome;
        answer.base_offset = Offset::NONE;
        answer.log_append_time_ms = -1;
    }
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
    /// The position of the hook that forwards the batch, if one does.
    forwarded_by: Option<usize>,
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

    /// Runs the last checks on a valid batch. `sender` is `None` if no hook applies.
    fn of(
        partition: Arc<Partition>,
        batch: Validated,
        sender: Option<&RequestContext>,
        now: Millis,
    ) -> Result<Stage, BatchError> {
        let header = batch.header();
        if !header.has_producer() && RESERVED_EPOCHS.contains(&header.producer_epoch().0) {
            return Err(BatchError::Header("it has a producer epoch that is reserved, and no producer id"));
        }
        if let Some(sender) = sender {
            for (_, hook) in hooks_of(sender, &partition.settings().topic) {
                hook.check(sender, &partition, &batch, now)?;
            }
        }
        Ok(Stage::Valid(partition, batch, None))
    }

    /// Returns the working memory that is still needed for the batch.
    fn memory(&self) -> usize {
        if let Stage::Long(_, records, options) = self { options.memory(records) } else { 0 }
    }
}

/// The log start that goes with `UNKNOWN_PRODUCER_ID`, which only the producer of an interrupted transaction gets
/// (docs/design/mirror-following.md). Java's retries if the start is -1, or above the last offset that it knows.
const NO_RETRY: Offset = Offset(-2);

/// Why a batch was not appended.
enum Failure {
    Code(ErrorCode),
    Batch(BatchError),
    Explained(Refused),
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
    /// Whether a hook applies to a topic of the request.
    has_hooks: Cell<bool>,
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
                let mut forwarded_by = None;
                let checked = found
                    .map_err(Failure::Code)
                    .and_then(|found| self.check_partition(&image, found, partition, &mut forwarded_by));
                CheckedPartition {
                    index,
                    sequence,
                    forwarded_by,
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
        forwarded_by: &mut Option<usize>,
    ) -> Result<Stage, Failure> {
        let partition =
            self.context.replicas().led_by_id(image, topic.id, wanted.index).map_err(Failure::Code)?;
        let records = wanted.records.unwrap_or_default();
        let header = Header::parse(&records).ok();
        let codec = header.and_then(|header| header.codec().ok());
        if !self.may_be_zstd && codec == Some(Codec::Zstd) {
            return Err(Failure::Code(ErrorCode::UnsupportedCompressionType));
        }
        if header.is_some_and(|header| header.producer_id().is_reserved() || header.is_dead_letters())
            && !self.context.is_from_service()
        {
            return Err(Failure::Explained(Refused::new(ErrorCode::ClusterAuthorizationFailed, RESERVED)));
        }
        let settings = partition.settings();
        if settings.topic.writer == Writer::Restore {
            return Err(Failure::Explained(Refused::new(ErrorCode::PolicyViolation, READ_ONLY)));
        }
        let mut arrival = Arrival {
            partition: &partition,
            topic: &settings.topic,
            header,
            transactional_id: self.transactional_id,
            now: self.now,
        };
        let mut sender = None;
        for (position, hook) in hooks_of(self.context, &settings.topic) {
            sender = Some(self.context);
            self.has_hooks.set(true);
            if hook.admit(&mut arrival).map_err(Failure::Explained)? == Route::Forward {
                *forwarded_by = Some(position);
            }
        }
        let options = settings.validate_options(arrival.now);
        let is_recompressed = codec.is_some_and(|codec| options.recompression(codec).is_some());
        if is_recompressed || codec.is_some_and(|codec| codec != Codec::None) {
            self.compressed
                .set(self.compressed.get() + if is_recompressed { RECOMPRESSED_WEIGHT } else { 1 });
            if self.compressed.get() > INLINE_COMPRESSED_MAX {
                return Ok(Stage::Long(partition, records, options));
            }
        }
        let batch = validate_if_quick(&records, &options).map_err(Failure::Batch)?;
        Ok(match batch {
            Some(batch) => Stage::of(partition, batch, sender, options.now).map_err(Failure::Batch)?,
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
        awaited: AllAwaited::default(),
        forwarded: BTreeMap::new(),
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
    /// By the position of the hook.
    forwarded: BTreeMap<usize, Forwarded>,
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
            elapsed: context.cluster().env.elapsed(),
            may_be_fenced: context.cluster().may_be_fenced(),
        };
        // A producer that expects no response may close its connection at once, which would drop the rest.
        let mut left = if self.acks == 0 { usize::MAX } else { APPENDS_IN_A_ROW_MAX };
        loop {
            if let Some((key, partitions)) = &mut self.current {
                let topic = self.responses.len() - 1;
                let answers = &mut self.responses[topic].partition_responses;
                for CheckedPartition { index, sequence, forwarded_by, stage } in
                    partitions.by_ref().take(left)
                {
                    let partition = answers.len();
                    let refused_batches = &context.client.refused_batches;
                    let predecessor_error = sequence.and_then(|sequence| {
                        refused_batches.lock().arrived((key, index), sequence, append.elapsed)
                    });
                    let appended = match (stage, forwarded_by) {
                        (Stage::Valid(log, batch, _), Some(hook)) => {
                            let sequence = sequence.map(|sequence| (key.clone(), sequence));
                            let forwarded =
                                self.forwarded.entry(hook).or_insert_with(|| Forwarded::new(context, hook));
                            let place = Place { topic, partition, sequence };
                            forwarded.add(place, &log, batch, predecessor_error).map(|()| None)
                        }
                        (stage, _) => append.place(stage, predecessor_error).map(Some),
                    };
                    let mut answer = PartitionProduceResponse { index, ..Default::default() };
                    match appended {
                        Ok(Some((log, AppendOutcome { appended, epoch, is_replicated, committed, .. }))) => {
                            answer.base_offset = appended.first_offset;
                            answer.log_append_time_ms = appended.log_append_time.0;
                            answer.log_start_offset = appended.log_start_offset;
                            self.awaited.commits.extend(committed.map(|wait| Awaited {
                                topic,
                                partition,
                                wait,
                            }));
                            if self.acks == 1 && is_replicated {
                                let batch = Unacknowledged {
                                    partition: log,
                                    epoch,
                                    end: appended.last_offset.next(),
                                };
                                self.awaited.unacknowledged.push((topic, partition, batch));
                            }
                        }
                        Ok(None) => {}
                        Err(failure) => {
                            context.shared.metrics.batches_refused.inc();
                            answer = Append::refused(answer, failure);
                            if let Some(sequence) = sequence {
                                let code = answer.error_code;
                                refused_batches.lock().refused((key, index), sequence, code, append.elapsed);
                            }
                        }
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
        let mut places = Vec::new();
        let mut forwarded = Vec::new();
        while let Some((_, one)) = self.forwarded.pop_first() {
            places.extend(one.places);
            forwarded.push(one.forwarder.send(context.client.number(), self.timeout));
        }
        if self.acks == 0 {
            return Started::Done(silent(&response));
        }
        if self.awaited.commits.is_empty() && places.is_empty() {
            self.awaited.unacknowledged.retain(|(.., batch)| !context.cluster().may_acknowledge(batch));
            if self.awaited.unacknowledged.is_empty() {
                return Started::Done(with_leaders(context, response));
            }
        }
        let deadline = context.cluster().env.sleep(self.timeout);
        let awaited = std::mem::take(&mut self.awaited);
        let context = context.clone();
        if places.is_empty() {
            return Started::Parked(Box::pin(commit(context, response, awaited, deadline)));
        }
        Started::Parked(Box::pin(async move {
            let mut response = response;
            let outcomes = join_all(forwarded).await.into_iter().flatten();
            for (Place { topic, partition, sequence }, outcome) in places.into_iter().zip(outcomes) {
                let answer = &mut response.responses[topic].partition_responses[partition];
                *answer = outcome
                    .unwrap_or_else(|refused| Append::refused(answer.clone(), Failure::Explained(refused)));
                if let Some((key, sequence)) = sequence.filter(|_| !answer.error_code.is_none()) {
                    context.client.refused_batches.lock().refused(
                        (&key, answer.index),
                        sequence,
                        answer.error_code,
                        context.cluster().env.elapsed(),
                    );
                }
            }
            commit(context, response, awaited, deadline).await
        }))
    }
}

/// The batches of a request that one hook forwards.
struct Forwarded {
    forwarder: Box<dyn Forwarder>,
    places: Vec<Place>,
}

impl Forwarded {
    fn new(context: &RequestContext, hook: usize) -> Forwarded {
        let forwarder = Arc::clone(&context.shared.produce_hooks[hook]).forwarder();
        Forwarded { forwarder: forwarder.expect("a hook that forwards has a forwarder"), places: Vec::new() }
    }

    fn add(
        &mut self,
        place: Place,
        partition: &Arc<Partition>,
        batch: Validated,
        predecessor_error: Option<ErrorCode>,
    ) -> Result<(), Failure> {
        let is_next =
            |code| partition.with_log(|log, _| log.lacks_predecessor(batch.header(), code)) == Some(false);
        if let Some(code) = predecessor_error.filter(|code| !is_next(*code)) {
            return Err(Failure::Code(code));
        }
        self.forwarder.add(partition, batch).map_err(Failure::Explained)?;
        self.places.push(place);
        Ok(())
    }
}

struct Append<'a> {
    context: &'a RequestContext,
    all: bool,
    /// Whether the request has a transactional id that the client is authorized to write with.
    in_transaction: bool,
    now: Millis,
    elapsed: Duration,
    may_be_fenced: bool,
}

impl Append<'_> {
    fn place(
        &self,
        stage: Stage,
        predecessor_error: Option<ErrorCode>,
    ) -> Result<(Arc<Partition>, AppendOutcome), Failure> {
        let (partition, mut batch, verified) = match stage {
            Stage::Valid(_, batch, _) if batch.header().is_transactional() && !self.in_transaction => {
                return Err(Failure::Code(ErrorCode::TransactionalIdAuthorizationFailed));
            }
            Stage::Valid(partition, batch, verified) => (partition, batch, verified),
            Stage::Refused(failure) => return Err(failure),
            Stage::Long(..) => unreachable!("it was finished, or nobody is there to be answered"),
        };
        let sent = Some(Sent { at: self.elapsed, predecessor_error, may_be_fenced: self.may_be_fenced });
        let options = AppendOptions { verified, sent, ..AppendOptions::of_client(self.all) };
        let placed = partition.append(&mut batch, options, self.now).map_err(Failure::Refused)?;
        if placed.wants_sync {
            self.context.client.writes.appended_to(&partition);
        }
        Ok((partition, placed))
    }

    fn refused(mut answer: PartitionProduceResponse, failure: Failure) -> PartitionProduceResponse {
        (answer.error_code, answer.error_message) = match failure {
            Failure::Code(code) => (code, None),
            Failure::Explained(refused) => (refused.code, refused.message),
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
