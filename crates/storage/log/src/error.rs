//! The log's error types, split by who must act: the client ([`AppendError::code`]) or the owner of the log directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};

use crate::dir_name::{DirKind, DirName};
use crate::disk::{is_exhausted, is_full, is_obstruction};
use crate::producers::ProducerError;

/// A disk error, or invalid data found on disk.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// The disk is full. The log is as it was before the call and can be used: the same call may work later.
    #[error("disk full: {what} {}", path.display())]
    DiskFull {
        /// The operation that failed, such as `append to`.
        what: &'static str,
        /// The affected file.
        path: PathBuf,
    },
    /// The process or the machine has no file descriptors or no memory left. As with a full disk, the same call may
    /// work later.
    #[error("{what} {}: {source}; this is not a disk failure", path.display())]
    Exhausted {
        /// The operation that failed, such as `open`.
        what: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The OS error, which names the exhausted resource.
        #[source]
        source: Arc<io::Error>,
    },
    /// A file operation failed. The log directory should go offline, unless this is an
    /// [obstruction](Self::is_obstruction).
    #[error("{what} {}: {source}", path.display())]
    Io {
        /// The operation that failed, such as `read`.
        what: &'static str,
        /// The affected file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: Arc<io::Error>,
    },
    /// An earlier sync, truncation, segment swap or rollback of a write failed. The state on disk is unknown, so the
    /// log rejects writes until it is reopened.
    #[error("log {} is offline after a failed write or sync", path.display())]
    Poisoned {
        /// The log's directory.
        path: PathBuf,
    },
    /// The files are intact, but need a feature that is not implemented or a device that is not there.
    #[error("{}: {reason}", path.display())]
    Unsupported {
        /// The affected file or directory.
        path: PathBuf,
        /// What is missing, and the remedy.
        reason: String,
    },
    /// Data that was durable is now damaged or missing.
    #[error(
        "{} is damaged at position {position}, offset {offset}: {reason}; everything up to offset {known_durable} was on disk",
        path.display()
    )]
    Damaged {
        /// The damaged file.
        path: PathBuf,
        /// The byte position of the damage in the file.
        position: u64,
        /// The log is intact below this offset.
        offset: Offset,
        /// The log was known to be durable below this offset.
        known_durable: Offset,
        /// A description of the damage.
        reason: String,
    },
    /// The files contradict each other or what the caller knows.
    #[error("{}: {reason}", path.display())]
    Corrupt {
        /// The affected file or directory.
        path: PathBuf,
        /// A description of the inconsistency.
        reason: String,
    },
}

/// Why data did not become durable.
#[derive(Clone, Debug)]
pub(crate) enum SyncError {
    /// A write buffer could not be flushed for lack of disk space or descriptors. Nothing is lost, and the work can be
    /// repeated.
    Unflushed(Arc<io::Error>),
    /// The state on disk is unknown.
    Failed(Arc<io::Error>),
}

impl SyncError {
    pub(crate) fn failed(error: io::Error) -> SyncError {
        SyncError::Failed(Arc::new(error))
    }

    /// Classifies an error of [`crate::disk::File::flush`].
    pub(crate) fn of_flush(error: io::Error) -> SyncError {
        if is_full(&error) { SyncError::Unflushed(Arc::new(error)) } else { SyncError::failed(error) }
    }

    /// Converts this to a [`LogError`] for the operation `what` on `path`.
    pub(crate) fn at(self, what: &'static str, path: &Path) -> LogError {
        let path = path.to_owned();
        match self {
            SyncError::Unflushed(source) if is_exhausted(&source) => {
                LogError::Exhausted { what, path, source }
            }
            SyncError::Unflushed(_) => LogError::DiskFull { what, path },
            SyncError::Failed(source) => LogError::Io { what, path, source },
        }
    }
}

impl From<io::Error> for SyncError {
    fn from(error: io::Error) -> SyncError {
        SyncError::failed(error)
    }
}

impl LogError {
    /// Classifies a failed file operation as `DiskFull`, `Exhausted`, `Corrupt` (the read succeeded but returned
    /// invalid data) or `Io`.
    pub fn io(what: &'static str, path: &Path, source: io::Error) -> LogError {
        match source.kind() {
            _ if is_exhausted(&source) => {
                LogError::Exhausted { what, path: path.to_owned(), source: Arc::new(source) }
            }
            _ if is_full(&source) => LogError::DiskFull { what, path: path.to_owned() },
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                LogError::corrupt(path, source.to_string())
            }
            _ => LogError::Io { what, path: path.to_owned(), source: Arc::new(source) },
        }
    }

    pub(crate) fn corrupt(path: &Path, reason: impl Into<String>) -> LogError {
        LogError::Corrupt { path: path.to_owned(), reason: reason.into() }
    }

    /// Whether the error is a temporary shortage of disk space, file descriptors or memory.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, LogError::DiskFull { .. } | LogError::Exhausted { .. })
    }

    /// Whether the error concerns only one path and does not indicate a disk failure: something else has the path's
    /// name, the name is too long, or its permissions forbid the operation.
    pub fn is_obstruction(&self) -> bool {
        matches!(self, LogError::Io { source, .. } if is_obstruction(source))
    }

    /// For `Io` and `Poisoned`: the partition in the log directory `dir` whose folder the error concerns, if any.
    pub fn partition_in(&self, dir: &Path) -> Option<TopicPartition> {
        let (LogError::Io { path, .. } | LogError::Poisoned { path }) = self else { return None };
        let folder = path.strip_prefix(dir).ok()?.iter().next()?.to_str()?;
        DirName::parse(folder).filter(|name| name.kind == DirKind::Current).map(|name| name.topic_partition)
    }
}

/// Why an append failed. On a leader nothing was appended. A follower may have appended a prefix of its batches.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch failed the producer's sequence, epoch or transaction checks.
    #[error(transparent)]
    Producer(#[from] ProducerError),
    /// The batch is larger than a segment may be (`segment.bytes`).
    #[error("batch of {size} bytes exceeds the segment size of {segment_bytes}")]
    TooLarge {
        /// Size of what was to be appended, in bytes.
        size: usize,
        /// `segment.bytes`.
        segment_bytes: u32,
    },
    /// A follower was given batches that start below its log end offset.
    #[error("batches start at offset {first} but the log ends at {end}")]
    UnexpectedOffset {
        /// First offset of the batches.
        first: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// The epoch is older than the log's last one.
    #[error("leader epoch {given} is older than the log's last epoch {last}")]
    OldEpoch {
        /// The epoch given.
        given: LeaderEpoch,
        /// The newest epoch that the log holds.
        last: LeaderEpoch,
    },
    /// A malformed control batch.
    #[error("malformed control batch: {0}")]
    Control(String),
    /// A storage error.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl AppendError {
    /// Returns the error code to send to the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            AppendError::Producer(error) => error.code(),
            AppendError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            AppendError::UnexpectedOffset { .. } | AppendError::OldEpoch { .. } => {
                ErrorCode::UnknownServerError
            }
            AppendError::Control(_) => ErrorCode::InvalidRecord,
            AppendError::Log(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// Why a read failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is below the log's start or beyond its end.
    #[error("offset {offset} is outside [{start}, {end}]")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The log's first offset.
        start: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// A storage error.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl ReadError {
    /// Returns the error code to send to the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            ReadError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            ReadError::Log(_) => ErrorCode::KafkaStorageError,
        }
    }
}

/// Adds the operation and the path to an I/O error.
pub trait Context<T> {
    /// Converts the error. `what` is the operation on `path`, such as "read".
    ///
    /// # Errors
    /// The I/O error, classified by [`LogError::io`].
    fn context(self, what: &'static str, path: &Path) -> Result<T, LogError>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, what: &'static str, path: &Path) -> Result<T, LogError> {
        self.map_err(|error| LogError::io(what, path, error))
    }
}
