//! The change feed: every committed metadata record, in order, as JSON, keyed by its metadata offset, in `__meta`.
//!
//! The partition's leader writes the feed from its own metadata log, and resumes after the key of the feed's last
//! record. A new leader has every acknowledged feed record, so none is duplicated or skipped, except for records that
//! were already deleted from the metadata log. Nothing in the broker depends on the feed.
//!
//! A burst of changes, such as a failover, is written in compressed pieces with pauses in between, so that the feed
//! does not compete with the work that those changes cause.

use std::sync::Arc;
use std::time::Duration;

use chronik_log::LogError;
use chronik_metadata::cluster::META_TOPIC;
use chronik_metadata::image::MetadataImage;
use chronik_quorum::Committed;
use chronik_records::batch::{
    BatchBuilder, BatchIter, Compression, NewRecord, Records, ValidateOptions, decompress, validate,
};
use chronik_replica::partition::{AppendOptions, Fence, Partition};
use chronik_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId};

use crate::replicas::Replicas;

/// How long to wait after a change, so that nearby changes share a batch, and between the pieces of a burst.
const LINGER: Duration = Duration::from_millis(50);
/// The pause after a piece of a burst is this many times as long as the piece took, up to [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 15;
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The backoff after a failed write to the feed.
const RETRY: Duration = Duration::from_secs(1);
/// The most JSON bytes per batch. A larger record gets a batch of its own.
const BATCH_BYTES: usize = 256 << 10;
/// A batch of at least this many records is compressed.
const COMPRESSED_RECORDS_MIN: usize = 256;

/// Why the feed could not be written.
#[derive(Debug, thiserror::Error)]
enum FeedError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("the feed's partition answers {0}")]
    Partition(ErrorCode),
    #[error("the feed has a batch that cannot be read: {0}")]
    Unreadable(String),
}

/// The writer's position, valid while this broker leads the partition in `epoch`.
#[derive(Clone, Copy)]
struct Position {
    epoch: LeaderEpoch,
    /// The next metadata offset to write.
    next: Offset,
}

/// Writes the feed whenever this broker leads its partition.
pub(crate) fn start(replicas: &Arc<Replicas>) {
    let replicas = Arc::clone(replicas);
    let tasks = Arc::clone(&replicas.cluster.tasks);
    tasks.spawn(async move {
        let mut position: Option<Position> = None;
        loop {
            let changed = replicas.cluster.quorum.image_changed();
            let began = replicas.cluster.env.elapsed();
            let before = position;
            let mut pause = LINGER;
            let written = match led(&replicas, &replicas.cluster.image()) {
                None => Ok(None),
                Some(_) => {
                    let writer = Arc::clone(&replicas);
                    let from = position.take();
                    replicas.cluster.run_maintenance(move || write(&writer, from)).await
                }
            };
            match written {
                Ok(reached) => {
                    let written = before.zip(reached).map_or(0, |(from, to)| to.next.0 - from.next.0);
                    if written >= COMPRESSED_RECORDS_MIN as i64 {
                        let took = replicas.cluster.env.elapsed().saturating_sub(began);
                        pause = (took * PAUSE_FACTOR).clamp(LINGER, PAUSE_MAX);
                    }
                    position = reached;
                    if position.is_none_or(|at| at.next >= replicas.cluster.image().end) {
                        changed.over().await;
                    }
                }
                Err(error) => {
                    tracing::debug!(%error, "writing the change feed failed and will be retried");
                    replicas.cluster.wait_for(&changed, RETRY).await;
                }
            }
            replicas.cluster.env.sleep(pause).await;
        }
    });
}

/// Returns the feed's topic and leader epoch, if this broker leads its partition.
fn led(replicas: &Replicas, image: &MetadataImage) -> Option<(TopicId, LeaderEpoch)> {
    let topic = image.state.topic_named(META_TOPIC)?;
    let registered = topic.partition(PartitionIndex(0))?;
    (registered.leader == replicas.cluster.node_id()).then_some((topic.id, registered.leader_epoch))
}

/// Writes the next piece of the feed. Returns the position after it, or `None` if this broker does not lead.
fn write(replicas: &Replicas, position: Option<Position>) -> Result<Option<Position>, FeedError> {
    let image = replicas.cluster.image();
    let Some((topic, epoch)) = led(replicas, &image) else { return Ok(None) };
    let Some(partition) = replicas.partitions.get(topic, PartitionIndex(0)) else {
        return Err(FeedError::Partition(ErrorCode::NotLeaderOrFollower));
    };
    if partition.leader_epoch() != epoch || !replicas.cluster.has_caught_up() {
        return Err(FeedError::Partition(ErrorCode::NotLeaderOrFollower));
    }
    let mut at = match position.filter(|position| position.epoch == epoch) {
        Some(position) => position,
        None => Position { epoch, next: last_key(&partition, image.end)?.map_or(Offset::ZERO, Offset::next) },
    };
    if at.next < image.end {
        let (committed, next) = replicas.cluster.quorum.committed_from(at.next, image.end)?;
        append(replicas, &partition, epoch, &committed)?;
        at.next = next;
    }
    partition.sync(&replicas.cluster.env);
    Ok(Some(at))
}

fn append(
    replicas: &Replicas,
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    committed: &[Committed],
) -> Result<(), FeedError> {
    // Fence the append: the feed's end was read in this epoch, and a later leader may have written more.
    let fence = Some(Fence { epoch, end: None });
    let mut rest = committed;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = rest.iter().take_while(|record| {
            let is_first = bytes == 0;
            bytes += record.json.len();
            is_first || bytes <= BATCH_BYTES
        });
        let (now, later) = rest.split_at(fits.count());
        let mut builder = BatchBuilder::new(if now.len() < COMPRESSED_RECORDS_MIN {
            Compression::None
        } else {
            Compression::Lz4
        });
        for record in now {
            let key = record.offset.0.to_string();
            builder.push(NewRecord {
                timestamp: record.timestamp,
                key: Some(key.as_bytes()),
                value: Some(record.json.as_bytes()),
                headers: &[],
            });
        }
        // Limits that are meant for clients' records must not stop the feed.
        let options = ValidateOptions {
            batch_bytes_max: usize::MAX,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: i64::MAX,
            ..partition.settings().validate_options(replicas.cluster.env.now())
        };
        let batch = validate(builder.build(), &options);
        let mut batch = batch.map_err(|error| FeedError::Unreadable(error.to_string()))?;
        let placed = partition.append(
            &mut batch,
            AppendOptions { fence, ..AppendOptions::of_client(false) },
            replicas.cluster.env.now(),
        );
        placed.map_err(|refusal| FeedError::Partition(refusal.code()))?;
        rest = later;
    }
    Ok(())
}

/// Returns the metadata offset of the feed's last record, or `None` if there is none.
///
/// A Kafka broker lets clients write to this topic, so records with invalid keys are skipped. A valid key is below
/// `image_end`, because earlier leaders stopped writing before the metadata change that made this broker the leader.
fn last_key(partition: &Partition, image_end: Offset) -> Result<Option<Offset>, FeedError> {
    let epoch = partition.leader_epoch();
    let offsets = partition.offsets_in(epoch).map_err(FeedError::Partition)?;
    let unreadable = |error: &dyn std::fmt::Display| FeedError::Unreadable(error.to_string());
    let mut end = offsets.log_end;
    while end > offsets.log_start {
        let read = partition.with_log(|log, _| log.read(end.plus(-1), 0, end, true));
        let slice = read
            .ok_or(FeedError::Partition(ErrorCode::KafkaStorageError))?
            .map_err(|error| unreadable(&error))?;
        let bytes = partition.load(epoch, &slice).map_err(FeedError::Partition)?;
        end = end.plus(-1);
        // Compaction can leave gaps.
        let Some(batch) = BatchIter::new(&bytes).next() else { continue };
        let batch = batch.map_err(|error| unreadable(&error))?;
        end = end.min(batch.header().base_offset());
        let Ok(body) = decompress(batch, 4 * BATCH_BYTES) else { continue };
        let records = Records::new(batch.header(), &body).map_while(Result::ok);
        let keys =
            records.filter_map(|record| std::str::from_utf8(record.key?).ok()?.parse().ok().map(Offset));
        if let Some(key) = keys.filter(|key| (Offset::ZERO..image_end).contains(key)).last() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
