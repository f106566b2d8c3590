//! The parameters for opening a log, the listing of its folder, and the report of its recovery.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_types::{Millis, Offset, SortedMap, TopicId};

use crate::journal::Journal;
use crate::options::LogOptions;

/// The parameters of [`Log::open`](super::Log::open).
#[derive(Clone, Debug)]
pub struct Open {
    /// The directory, `<log dir>/<topic>-<partition>`; it need not exist.
    pub dir: PathBuf,
    /// The topic id. It is written to `partition.metadata` when the directory is created, and compared with that file
    /// otherwise. With `TopicId::ZERO`, for a log outside the cluster's topics, there is no such file.
    pub topic_id: TopicId,
    /// The topic's options.
    pub options: Arc<LogOptions>,
    /// From `log-start-offset-checkpoint`; 0 if it is not there.
    pub start_offset: Offset,
    /// From `recovery-point-offset-checkpoint`; 0 if it is not there.
    pub recovery_point: Offset,
    /// From `cleaner-offset-checkpoint`, if it is there.
    pub cleaned_to: Option<Offset>,
    /// The offset below which the log is known to have been durable, from [`crate::LogBounds`] or else the recovery
    /// point. A log that ends earlier has lost data.
    pub known_durable: Offset,
    /// The policy for a log that has lost data.
    pub on_damage: OnDamage,
    /// Whether the directory was shut down cleanly (see [`crate::LogDir`]), in which case recovery is skipped if the
    /// files look intact.
    pub clean: bool,
    /// Whether recovery rewrites the data beyond the known durable offset. After a failed sync, its pages can be in the
    /// page cache without being on disk. Set this for logs whose appends are acknowledged once durable.
    pub rewrite: bool,
    /// The journal of the parent log directory ([`crate::LogDir::journal`]). With `None` the log always syncs its own
    /// files.
    pub journal: Option<Arc<Journal>>,
    /// The current time, used to expire producers.
    pub now: Millis,
}

/// The policy for opening a log that has lost durable data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDamage {
    /// Fail with [`LogError::Damaged`](crate::error::LogError::Damaged) and change nothing.
    #[default]
    Refuse,
    /// Truncate the log at the damage, because other replicas have the rest.
    Truncate,
    /// Repair a single flipped bit, or header fields outside the checksum. Fail like `Refuse` on any other damage.
    Repair,
    /// Like `Repair`, but a batch that cannot be repaired is replaced by a filler batch.
    Bridge,
}

/// A report of what recovery did when the log was opened. Normally empty after a clean shutdown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Bytes of batches that were read and checked.
    pub scanned_bytes: u64,
    /// The number of segments whose indexes were rebuilt, because they were missing or incomplete or because recovery
    /// scanned the segment.
    pub rebuilt_indexes: usize,
    /// The tails and segments that were truncated.
    pub cuts: Vec<TruncatedTail>,
    /// Damage that was repaired or bridged.
    pub repairs: Vec<Repairs>,
    /// Files that are marked as deleted, for the caller to remove when it has time. The next open removes any leftover.
    pub leftovers: Vec<PathBuf>,
}

/// Bytes that recovery truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruncatedTail {
    /// The truncated file.
    pub path: PathBuf,
    /// The byte position at which the file was truncated.
    pub position: u64,
    /// The number of bytes removed.
    pub bytes: u64,
    /// The log end offset at the truncation point.
    pub offset: Offset,
    /// The reason for the truncation, for the operator.
    pub reason: String,
}

/// A report of damage that was repaired or bridged with a filler batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repairs {
    /// The damaged file.
    pub path: PathBuf,
    /// The byte position of the damage in the file.
    pub position: u64,
    /// The first affected offset.
    pub offset: Offset,
    /// The offset after the affected range.
    pub until: Offset,
    /// A description for the operator.
    pub what: String,
    /// Whether the records in the affected range are lost.
    pub is_lost: bool,
}

/// The files in a log's directory.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// `.log` files: base offset and length.
    pub(super) logs: SortedMap<Offset, u64>,
    /// The lengths of the offset and time index files, by base offset.
    pub(super) offset_indexes: SortedMap<Offset, u64>,
    pub(super) time_indexes: SortedMap<Offset, u64>,
    pub(super) txn_indexes: Vec<Offset>,
    pub(super) has_txn_checksums: bool,
    pub(super) snapshots: Vec<Offset>,
}

impl Listing {
    /// Whether the folder has an index or a snapshot, or recovery may write one.
    pub(super) fn has_derived(&self) -> bool {
        let lacks_indexes = self.offset_indexes.is_empty() && self.time_indexes.is_empty();
        !(lacks_indexes && self.txn_indexes.is_empty() && self.snapshots.is_empty())
            || self.has_txn_checksums
            || self.logs.len() > 1
    }

    /// Whether both indexes of a segment exist and hold a whole number of entries.
    pub(super) fn is_indexed(&self, base: Offset) -> bool {
        let whole =
            |lens: &SortedMap<Offset, u64>, entry| lens.get(&base).is_some_and(|len| len % entry == 0);
        whole(&self.offset_indexes, 8) && whole(&self.time_indexes, 12)
    }
}
