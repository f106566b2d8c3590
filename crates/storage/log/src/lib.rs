//! A partition's log on one disk: segments, indexes, recovery, retention, producer state and leader epochs.
//!
//! The files are byte-compatible with Kafka's: a directory written here opens in Kafka and vice versa. The library is
//! synchronous and knows nothing of requests or replication. It reads no clock: `now` is an argument.
//!
//! The caller guards a [`Log`] with its own lock. Most blocking work is returned as a job to run outside that lock:
//! [`SyncJob`] (make durable), [`ReadSlice`] (read), [`Lookup`] (find by time), [`RemovalJob`] (delete files),
//! [`CheckpointJob`], [`Cleaning`] (compact), [`SegmentExport`] (upload). A [`LogDir`] is the directory that holds the
//! logs of one disk, with its checkpoints, its [`Journal`] and its lock. A [`FutureLog`] is the copy of a log that
//! moves to another disk.

#[cfg(test)]
extern crate self as chronik_log;
// See `journal/tests/threads.rs`.
#[cfg(all(test, shuttle))]
extern crate shuttle_parking_lot as parking_lot;
#[cfg(not(all(test, shuttle)))]
use chronik_types::lock;
#[cfg(all(test, shuttle))]
use shuttle_parking_lot as lock;

mod bounds;
mod checkpoint;
mod clean;
mod dir;
mod dir_name;
pub mod disk;
mod epochs;
mod error;
mod files;
mod index;
mod journal;
mod kept;
mod log;
mod options;
mod producers;
#[cfg(test)]
#[path = "../tests/it/retention.rs"]
mod retention;
mod segment;
mod set_aside;
mod summaries;

pub use bounds::{Bounds, CaughtUp, LogBounds};
pub use checkpoint::{CheckpointFile, CheckpointText, MetaProperties};
pub use clean::{
    Cleaned, Cleaning, Feed, Input, OffsetMap, Recalled, RemoteCleaning, Staged, Staging, StagingArea, Step,
    ValueRules, Verdict, staging_room,
};
pub use dir::{Found, FoundLog, LogDir};
pub use dir_name::{DirKind, DirName};
pub use epochs::EpochEnd;
pub use error::{AppendError, Context, LogError, ReadError};
pub use files::Files;
pub use index::{AbortedTxn, aborted_in_index, offset_before, position_before};
pub use journal::{Journal, JournalOptions, Replayed};
pub use kept::{KeptEnd, KeptFolder};
pub use log::{
    Appended, COPY_STEP_BYTES, CheckpointJob, Checkpointed, Copied, CopyPlan, Flush, Folder, FutureLog,
    LENT_BYTES_MIN, LentBatches, LocalSegment, Located, Log, LogToClean, Lookup, MoveError, Offload,
    OnDamage, Open, ReadAhead, ReadSlice, Recovery, RemotePart, RemovalJob, Repairs, RetentionBlock,
    SegmentExport, SegmentIndexes, SegmentReader, SnapshotRebuild, SyncJob, Synced, TimestampQuery,
    TruncatedFile, TruncatedTail, Truncation, WriteBack,
};
pub use options::{LogOptions, ProducerOptions, Tiering};
pub use producers::{
    ProducerError, ProducerSummary, REORDERING_MAX, SequenceContext, only_open_transactions,
    open_transactions,
};
pub use segment::AbortedSearch;
pub use set_aside::{SetAside, SetAsideSizes};
pub use summaries::{Stamps, Summaries, Summary};
