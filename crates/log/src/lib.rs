//! One log on one disk: batches, segments, indexes, recovery, retention, producers and epochs.
//!
//! Kafka's files, byte for byte: a directory written here opens in Kafka and the other way round. The library is
//! synchronous and knows neither requests nor replication. It reads no clock: `now` is an argument.
//!
//! A [`Log`] is used under a lock of the caller's; what blocks is taken out of it as a job: [`SyncJob`] (make durable),
//! [`ReadSlice`] (read), [`Lookup`] (find by time), [`RemovalJob`] (delete files), [`CheckpointJob`], [`Cleaning`] (compact).
//! A [`LogDir`] is the directory that holds the logs of one disk, with its checkpoints, its [`Journal`] and its lock.

pub mod batch;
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
mod log;
mod options;
mod producers;
mod segment;

pub use bounds::{Bounds, LogBounds};
pub use checkpoint::MetaProperties;
pub use clean::{Cleaned, Cleaning, OffsetMap, Step};
pub use dir::{Found, FoundLog, LogDir};
pub use dir_name::{DirKind, DirName};
pub use epochs::EpochEnd;
pub use error::{AppendError, LogError, ReadError};
pub use files::Files;
pub use index::AbortedTxn;
pub use journal::{Journal, Replayed};
pub use log::{
    Appended, CheckpointJob, Checkpointed, Located, Log, LogToClean, Lookup, OnDamage, Open, ReadSlice,
    Recovery, RemovalJob, Repairs, RetentionBlock, SyncJob, Synced, TimestampQuery, TruncatedFile,
    TruncatedTail, Truncation,
};
pub use options::{LogOptions, ProducerOptions};
pub use producers::{ProducerError, ProducerSummary};
