//! One log: its segments in a directory, and its in-memory state.
//!
//! Invariants, between calls:
//! - `start <= end` and `recovery point <= durable <= end`. The start can be above the durable offset, since records
//!   can be deleted before they are synced.
//! - The segments hold every offset from `start` to `end`, except offsets that compaction removed. Segment files are
//!   named after their base offsets. Only a tiered log may start before its first segment ([`tiered`]).
//! - Segments rise in base offset and do not overlap; only the last one, the active one, is written to.
//! - Epochs, producers and indexes describe exactly the batches below `end`.
//! - A directory and files are made at the first append or full truncation, not before. An idle log holds no file open
//!   for long.

mod append;
mod aside;
mod bare;
mod buffer;
mod checkpoint;
mod clean;
mod close;
mod damage;
mod export;
mod flush;
mod future;
mod in_sync;
mod lend;
mod lookup;
mod open;
mod open_together;
mod opening;
mod prepend;
mod read;
mod read_ahead;
mod recover;
mod replace;
mod retention;
mod retries;
mod roll;
mod shared_ids;
mod small_files;
mod sync;
mod sync_states;
mod tiered;
mod truncate;
mod txn_indexes;

use std::path::Path;
use std::sync::Arc;

use chronik_types::{Emptiable, LeaderEpoch, Millis, Offset, ProducerEpoch, ProducerId, Sparse, TopicId};

use crate::epochs::{EpochEnd, Epochs};
use crate::error::{Context, LogError};
use crate::files::Files;
use crate::journal::Journal;
use crate::options::LogOptions;
use crate::producers::{ProducerSummary, Producers};
use crate::segment::{AbortedSearch, Segment};

pub use append::Appended;
pub use aside::TruncatedFile;
pub use checkpoint::{CheckpointJob, Checkpointed};
pub use clean::LogToClean;
pub use export::{LocalSegment, SegmentExport, SegmentIndexes, SegmentReader, SnapshotRebuild};
pub use flush::Flush;
pub use future::{COPY_STEP_BYTES, Copied, CopyPlan, FutureLog, MoveError};
pub use lend::{LENT_BYTES_MIN, LentBatches};
pub use lookup::{Located, Lookup, TimestampQuery};
pub use open::Folder;
pub use opening::{OnDamage, Open, Recovery, Repairs, TruncatedTail};
pub use read::ReadSlice;
pub use read_ahead::ReadAhead;
pub use retention::{RemovalJob, RetentionBlock};
pub use sync::{SyncJob, Synced, WriteBack};
pub use tiered::{Offload, RemotePart};
pub use truncate::Truncation;

pub(crate) use bare::is_bare_folder;
use checkpoint::CheckpointState;
pub(crate) use open::read_text;
use sync::SyncState;

#[cfg(test)]
mod index_tests;
#[cfg(test)]
pub(crate) mod tests;

/// A partition's log. It has one owner at a time. The crate's documentation lists the jobs that run outside the owner's
/// lock.
#[derive(Debug)]
pub struct Log {
    files: Arc<Files>,
    dir: Arc<Path>,
    /// The directory's journal, which knows the log by the name of its folder.
    journal: Option<Arc<Journal>>,
    topic_id: TopicId,
    /// Whether `partition.metadata` still has to be written, because the disk was full when the log was opened.
    topic_id_unwritten: bool,
    /// Whether the checkpoint entries under this log's name are stale: they describe another log, or this one before it
    /// was fully truncated. The marker file [`UNLISTED`] records this until the checkpoints are rewritten.
    unlisted: bool,
    options: Arc<LogOptions>,
    /// The segments, sorted by base offset. The last one is active. The list is empty while the log has no files.
    segments: Vec<Segment>,
    start: Offset,
    end: Offset,
    epochs: Epochs,
    /// The epochs have changed since `leader-epoch-checkpoint` was written.
    epochs_unwritten: bool,
    producers: Producers,
    sync: SyncState,
    checkpoint: CheckpointState,
    rare: Sparse<RareOffsets>,
    /// Incremented by every truncation and move, so that background jobs can detect stale results.
    generation: u64,
}

/// The offsets that most logs do not have.
#[derive(Clone, Copy, Debug, Default)]
struct RareOffsets {
    /// The offset below which the log has been compacted.
    cleaned_to: Option<Offset>,
    /// The offset of a pending truncation. The reported recovery point must not exceed it.
    held_at: Option<Offset>,
    /// See [`Log::needed_from`].
    needed_from: Option<Offset>,
    /// See [`Log::retained_from`].
    source_start: Option<Offset>,
}

impl Emptiable for RareOffsets {
    const EMPTY: &'static Self =
        &RareOffsets { cleaned_to: None, held_at: None, needed_from: None, source_start: None };

    fn is_empty(&self) -> bool {
        self.cleaned_to.is_none()
            && self.held_at.is_none()
            && self.needed_from.is_none()
            && self.source_start.is_none()
    }
}

impl Log {
    fn set_cleaned_to(&mut self, cleaned_to: Option<Offset>) {
        self.rare = RareOffsets { cleaned_to, ..*self.rare }.into();
    }

    /// Returns the log's directory (`<topic>-<partition>`), which the first append creates.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The name of the log's folder.
    fn name(&self) -> Option<&str> {
        self.dir.file_name()?.to_str()
    }

    /// The first offset that may be read. Retention and DeleteRecords raise it; only a truncation can lower it.
    pub fn start_offset(&self) -> Offset {
        self.start
    }

    /// The offset that the next record gets.
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Returns the offset below which all records are on disk and survive a power failure.
    pub fn durable_offset(&self) -> Offset {
        self.sync.durable
    }

    /// Whether a segment that is no longer active still needs a sync. Until that sync, the segment is not
    /// compacted, and its file stays open, so deleting it would free no space.
    pub fn has_unsynced_roll(&self) -> bool {
        self.sync.holds_former_file()
            || self.segments.last().is_some_and(|active| self.sync.durable < active.base())
    }

    /// Whether a sync has begun and not finished.
    pub fn is_syncing(&self) -> bool {
        !self.sync.is_idle()
    }

    /// Whether something has been written since the last sync began.
    pub fn needs_sync(&self) -> bool {
        self.sync.is_dirty()
    }

    /// Sum of the segments' sizes in bytes, without indexes.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size)).sum()
    }

    /// How many segments there are.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Whether a failed write or sync has taken the log offline.
    pub fn is_poisoned(&self) -> bool {
        self.sync.is_poisoned()
    }

    /// How often the log has been truncated, started over or moved.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether the directory's checkpoint entries for this log must be ignored until they are rewritten
    /// ([`crate::LogDir::set_listed`]).
    pub fn is_unlisted(&self) -> bool {
        self.unlisted
    }

    /// Records that the checkpoint files may hold entries of another log with this name. Call this on a log that was
    /// opened without a folder. The new folder then gets a marker file that makes recovery ignore the stale entries.
    pub fn distrust_checkpoints(&mut self) {
        assert!(self.segments.is_empty(), "only a log without files can be new");
        self.unlisted = true;
    }

    /// Records that the checkpoint files now hold this log's own offsets.
    pub fn set_listed(&mut self) {
        self.unlisted = false;
    }

    /// The options in force.
    pub fn options(&self) -> &Arc<LogOptions> {
        &self.options
    }

    /// Replaces the options, as when a topic's configuration changes. Takes effect with the next call.
    /// After switching tiering off, the caller raises the start to the local start.
    pub fn reconfigure(&mut self, options: Arc<LogOptions>) {
        self.options = options;
    }

    /// The leader epochs, each with its first offset. Records before the first entry have no known epoch.
    pub fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        self.epochs.entries()
    }

    /// The newest leader epoch with a known start.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// Returns the leader epoch of the record at `offset`, or the latest epoch if `offset` is the log end offset.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_at(offset)
    }

    /// Returns the largest known epoch not above `epoch`, and the offset after its last record (OffsetForLeaderEpoch;
    /// `LeaderEpochFileCache.endOffsetFor`). Returns `None` if the end offset is unknown (-1, -1 on the wire).
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.epochs.end_offset(epoch, self.end)
    }

    /// Notes that a new leader's epoch starts at the end of the log.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch) {
        self.epochs_unwritten |= self.epochs.assign(epoch, self.end);
    }

    /// Forgets the last epoch if it has no records, so that a batch with a lower epoch than that can still be appended.
    pub fn forget_empty_epoch(&mut self) {
        self.epochs_unwritten |= self.epochs.truncate_from_end(self.end);
    }

    /// Returns the last stable offset: the start of the earliest unstable transaction, or the high watermark if there
    /// is none. A transaction is unstable until its marker is below the high watermark. The result is never below the
    /// log start offset.
    pub fn last_stable_offset(&mut self, high_watermark: Offset) -> Offset {
        // Compaction calls this method with the durable offset, which may be below the high watermark. So keep the
        // completed transactions that begin in a closed segment and whose marker is not yet durable.
        let stable = self.producers.last_stable_offset(high_watermark, |first, marker| {
            marker >= self.sync.durable && self.segments.last().is_some_and(|active| first < active.base())
        });
        assert!(stable <= high_watermark, "the last stable offset is never above the high watermark");
        // An open transaction may have started below the log start offset.
        stable.max(self.start)
    }

    /// Whether a transaction may hold back the last stable offset.
    pub fn has_unstable_records(&self) -> bool {
        self.producers.has_unstable()
    }

    /// Whether the producer has an open transaction in this log with the given epoch.
    pub fn has_transaction(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.producers.has_transaction(producer, epoch)
    }

    /// Plans a search for the aborted transactions that overlap `[from, to)`. `read_committed` consumers need them to
    /// skip aborted records.
    pub fn aborted_transactions(&self, from: Offset, to: Offset) -> AbortedSearch {
        AbortedSearch::new(&self.files, &self.segments, from, to)
    }

    /// Whether a search for aborted transactions from `from` on may have to read a file.
    pub fn has_aborted_in_files(&self, from: Offset) -> bool {
        let first = self.segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
        self.segments[first..].iter().any(|segment| segment.has_aborted_in_file(from))
    }

    /// Frees the memory of aborted transactions that are in their index files, except the latest ones of the active
    /// segment.
    fn unload_aborted(&mut self) {
        let count = self.segments.len();
        for (at, segment) in self.segments.iter_mut().enumerate() {
            segment.unload_aborted(at + 1 == count);
        }
    }

    /// The producers that the log remembers, by id (DescribeProducers).
    pub fn producers(&self) -> impl Iterator<Item = ProducerSummary> + '_ {
        self.producers.iter()
    }

    /// Forgets producers whose last batch has a timestamp at least `producer.id.expiration.ms` old, unless they have an
    /// open transaction. Returns how many.
    pub fn expire_producers(&mut self, now: Millis) -> usize {
        self.producers.expire(now, self.options.producers.expiration_ms)
    }

    /// Returns when [`Log::expire_producers`] next forgets a producer, unless the log changes before.
    pub fn producer_deadline(&self) -> Option<Millis> {
        self.producers.next_expiry(self.options.producers.expiration_ms)
    }

    /// Asserts the order of the start offset, the recovery point, the durable offset and the end offset.
    fn assert_offsets(&self) {
        let start = self.start;
        let durable = self.sync.durable;
        let end = self.end;
        assert!(start <= end, "the log start {start} is never above the end {end}");
        assert!(durable <= end, "only what was appended can be durable: {durable} is above the end {end}");
        let recovery_point = self.checkpoint.recovery_point;
        assert!(
            recovery_point <= durable,
            "the recovery point {recovery_point} is never above the durable offset {durable}"
        );
    }

    /// Checks the list of segments, in debug builds only: it takes linear time.
    fn debug_assert_segments(&self) {
        debug_assert!(self.segments.is_sorted_by(|a, b| a.base() < b.base()), "segments rise in base offset");
    }

    /// The active segment; there must be one.
    fn active(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a segment is made before anything is done with it")
    }

    fn refuse_if_poisoned(&self) -> Result<(), LogError> {
        if self.sync.is_poisoned() {
            return Err(LogError::Poisoned { path: self.dir.to_path_buf() });
        }
        Ok(())
    }
}
