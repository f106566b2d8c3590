//! Produce (0), versions 3-13.
//!
//! v5 adds the log start offset, v8 record errors (KIP-467), v9 is flexible, v10 adds the current leader (KIP-951), v13
//! names topics by id (KIP-516). acks=0 gets no response; on failure the connection is closed, since there is no other
//! way to report it. acks=1 is answered when the batch is in the leader's log, acks=all when it is committed: on the
//! disk of every in-sync replica, unless `flush.messages` says otherwise. Around a change of leader, acks=1 waits for
//! the followers too
//! ([`Cluster::await_acknowledgement`](chronik_broker_core::cluster::Cluster::await_acknowledgement)).
//!
//! All partitions are appended to, in request order, before any commit is awaited. A batch that decompresses to much
//! more than its size is validated on a separate thread so that it delays no other client; the connection's next
//! request waits for that. A request with thousands of partitions lets other tasks run between its appends.
//! A batch gets REQUEST_TIMED_OUT, and is not appended, if the request has used up its budget for validation, or if
//! recompression has enlarged the request beyond the user's share of memory.
//!
//! Services take part through [`ProduceHook`]: they can delay a request, refuse a batch, or forward it.

mod append;

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::coordinators::membership;
use chronik_broker_core::produce::{Arrival, ProduceHook, RESERVED_EPOCHS, Refused, Route};
use chronik_calls::zone::Path;
use chronik_config::{TopicConfig, Writer};
use chronik_coordinator::Producer;
use chronik_metadata::cluster::Topic;
use chronik_metadata::image::MetadataImage;
use chronik_records::batch::{
    BatchError, Codec, Header, ValidateOptions, Validated, validate, validate_if_quick,
};
use chronik_replica::partition::{Partition, Refusal, Verified};
use chronik_runtime::budget::Kept;
use chronik_runtime::heavy::Meter;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Millis, Name, PartitionIndex, TopicPartition};
use chronik_wire::TopicKey;
use chronik_wire::produce::{ProducePartition, ProduceRequest, ProduceTopic};
use futures_util::future::join_all;
use smallvec::SmallVec;

use self::append::append_all;
use super::topics::find;
use crate::context::RequestContext;
use crate::limits::refused_batches::Sequence;
use crate::reply::Started;

/// The most compressed batches per request that are validated on the connection's thread. Even a tiny one can
/// decompress to tens of kilobytes.
const INLINE_COMPRESSED_MAX: usize = 256;
/// A batch that is recompressed counts as this many towards [`INLINE_COMPRESSED_MAX`].
const RECOMPRESSED_WEIGHT: usize = 32;
/// The bytes that recompression may add to a request before the excess counts against the user's share of memory.
const GROWTH_BYTES_FREE: usize = 4 << 20;
/// The factor by which recompression may enlarge a request before the excess counts against the byte quota.
const GROWTH_FACTOR_FREE: usize = 32;
/// The most bytes of a request that hooks decode on the connection's thread.
const INLINE_BYTES_MAX: usize = 256 << 10;
const RESERVED: &str =
    "The batch's producer id or epoch is reserved for brokers, which need ClusterAction on the cluster.";
const READ_ONLY: &str = "The topic is read-only (max.message.bytes=0): it follows a bucket, or is being restored. \
                         `chronik tier restore` without --follow makes it writable.";

/// A request on its way from the first checks to the appends.
struct Produce {
    acks: i16,
    timeout: Duration,
    /// The request's transactional id, if the client is authorized to write with it.
    transactional_id: Option<Name>,
    topics: Vec<Checked>,
    /// Accounts for the memory that recompression has added to the batches, until they are appended.
    growth: Option<Kept>,
}

impl Produce {
    /// Validates the batches in [`Stage::Long`]. This blocks, so it must not run on a network thread.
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

    /// Charges the byte quota for the growth from recompression: all bytes beyond [`GROWTH_FACTOR_FREE`] times the
    /// `sent` size.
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

/// Returns the hooks that apply to a topic, each with its index in `produce_hooks`.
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
        // A broker's own service reserves no memory here. It may already hold a reservation for this batch, and would
        // then wait for itself.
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

/// Awaits the checks that hooks have deferred, then continues with `join_transaction`.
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
    let producer = match producer {
        Some(producer) if !first_batches.is_empty() => producer,
        _ => return append_all(context, produce),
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

/// A topic's part of the request.
struct Checked {
    topic: TopicKey,
    partitions: SmallVec<CheckedPartition, 1>,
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

    /// Runs the last checks on a valid batch, including those of the hooks. `sender` is `None` if no hook applies.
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
    /// The request's transactional id, if the client is authorized to write with it.
    transactional_id: Option<&'a Name>,
    /// Whether the request version allows zstd (v7 and later, KIP-110). Clients older than that cannot read it.
    may_be_zstd: bool,
    /// How many compressed batches the request has had so far. A recompressed one counts as [`RECOMPRESSED_WEIGHT`].
    compressed: Cell<usize>,
    /// Whether a hook applies to a topic of the request.
    has_hooks: Cell<bool>,
    now: Millis,
}

impl Check<'_> {
    fn all(&self, topics: SmallVec<ProduceTopic, 1>) -> Vec<Checked> {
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
        let partition = self
            .context
            .replicas()
            .led_partition_by_id(image, topic.id, wanted.index)
            .map_err(Failure::Code)?;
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
        // A schedule would take MESSAGE_TOO_LARGE as the verdict on its records, although the topic may open again.
        if header.is_some_and(|header| header.producer_id().is_reserved()) && settings.topic.is_closed() {
            return Err(Failure::Code(ErrorCode::PolicyViolation));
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
