//! Logs that exist on disk but are not open: found at startup and not claimed yet, or failed to open.

use std::path::PathBuf;

use chronik_log::{Folder, Log, LogError, Open, Recovery};
use chronik_replica::dirs::Dir;
use chronik_replica::entries::LogCheckpoint;
use chronik_types::{Offset, PartitionIndex, PartitionMap, TopicId, TopicPartition};

use super::damage;

/// A log without an open partition: one that was found at start and is not claimed yet, or one that was closed.
#[derive(Clone, Debug)]
pub(crate) struct FoundLog {
    pub(crate) dir: usize,
    pub(crate) topic_id: Option<TopicId>,
    /// The contents of the log's folder, as listed at startup.
    pub(crate) folder: Folder,
    pub(crate) start_offset: Offset,
    pub(crate) recovery_point: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) cleaned_to: Option<Offset>,
}

impl FoundLog {
    /// Returns a placeholder for a log that should be in directory `dir` but is missing.
    pub(crate) fn nothing(dir: usize) -> FoundLog {
        FoundLog {
            dir,
            topic_id: None,
            folder: Folder::Unknown,
            start_offset: Offset::ZERO,
            recovery_point: Offset::ZERO,
            high_watermark: Offset::ZERO,
            cleaned_to: None,
        }
    }

    /// Describes a log that was just closed, from its checkpoint.
    pub(super) fn closed(dir: usize, topic_id: TopicId, checkpoint: &LogCheckpoint) -> FoundLog {
        FoundLog {
            dir,
            topic_id: Some(topic_id),
            folder: Folder::Unknown,
            start_offset: checkpoint.log_start,
            recovery_point: checkpoint.recovery_point,
            high_watermark: checkpoint.high_watermark,
            cleaned_to: checkpoint.cleaned_to,
        }
    }

    pub(crate) fn checkpoint(&self) -> LogCheckpoint {
        LogCheckpoint {
            recovery_point: self.recovery_point,
            log_start: self.start_offset,
            high_watermark: self.high_watermark,
            cleaned_to: self.cleaned_to,
            is_tiered: false,
            is_closed: true,
            unlisted: None,
        }
    }
}

/// A log that could not be opened, or is kept closed. If no log was found on disk, `found` is a placeholder
/// ([`FoundLog::nothing`]).
pub(crate) struct Unopened {
    pub(crate) name: TopicPartition,
    pub(crate) found: FoundLog,
    pub(crate) why: OpenFailure,
}

/// Why a log is not open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenFailure {
    /// The log is corrupt, or its directory has failed.
    Offline,
    /// The log's folder cannot be created or used, although its directory works.
    Obstructed,
    /// The disk is full, or the process has no file descriptors or memory left. Opening is retried.
    NoRoom,
    /// The log has lost durable records, and must be refetched from other replicas (`damage.rs`). Another replica's
    /// log can replace it if that log reaches the given offset.
    Damaged(Offset),
    /// Like `Damaged`, but the partition has no leader, so this replica stands for election.
    DamagedCandidate(Offset),
    /// The topic uses tiered storage, and the broker has no object store (`offline.rs`).
    Tiered,
}

/// Logs opened ahead of their partitions, so that recovery does not hold the reconcile lock.
pub(crate) type Opened = PartitionMap<LogKey, OpenResult>;

type LogKey = (TopicId, PartitionIndex);

/// The outcome of opening a log. The log is boxed because it is large, and startup moves it through several lists.
type OpenResult = Result<Box<Log>, OpenFailure>;

/// The logs that were found at start and that no partition has claimed yet.
pub(crate) type Unclaimed = PartitionMap<TopicPartition, Box<FoundLog>>;

/// A log to be opened outside the reconcile lock.
pub(crate) struct ToOpen {
    pub(super) name: TopicPartition,
    pub(super) open: Open,
    pub(super) folder: Folder,
}

/// Opens logs of one directory. Also returns the files that they no longer need. Blocks for the duration of their
/// recovery.
pub(crate) fn open_logs(dir: &Dir, mut logs: Vec<ToOpen>) -> (Vec<(LogKey, OpenResult)>, Vec<PathBuf>) {
    let key = |log: &ToOpen| (log.open.topic_id, log.name.partition);
    if dir.data.is_offline() {
        return (logs.iter().map(|log| (key(log), Err(OpenFailure::Offline))).collect(), Vec::new());
    }
    // Skip the logs whose journal entries could not be replayed yet. `open_log` reports their error later.
    logs.retain(|log| dir.log_dir.check_replayed(&log.name).is_ok());
    let whole = dir.log_dir.whole();
    let wanted = logs.iter().map(|log| (&log.open, &log.folder)).collect();
    let results = Log::open_together(dir.log_dir.files(), wanted, whole.as_deref());
    let mut leftovers = Vec::new();
    let finish = |(log, mut result): (ToOpen, Result<(Log, Recovery), LogError>)| {
        if let Ok((_, recovery)) = &mut result {
            leftovers.append(&mut recovery.leftovers);
        }
        (key(&log), finish_open(&log.name, dir, log.open, result).map(Box::new))
    };
    (logs.into_iter().zip(results).map(finish).collect(), leftovers)
}

pub(crate) fn open_log(
    name: &TopicPartition,
    dir: &Dir,
    open: Open,
    folder: &Folder,
) -> Result<Log, OpenFailure> {
    if dir.data.is_offline() {
        return Err(OpenFailure::Offline);
    }
    let opened =
        dir.log_dir.check_replayed(name).and_then(|()| Log::open_in(dir.log_dir.files(), &open, folder));
    finish_open(name, dir, open, opened)
}

/// Logs the outcome of opening a log, and converts an error to an [`OpenFailure`]. A corrupt log gets one more attempt,
/// with a full recovery.
fn finish_open(
    name: &TopicPartition,
    dir: &Dir,
    open: Open,
    opened: Result<(Log, Recovery), LogError>,
) -> Result<Log, OpenFailure> {
    let opened = match opened {
        // An index or an already checkpointed part is corrupt: recover the whole log to find out what is lost.
        Err(LogError::Corrupt { .. }) => {
            Log::open(dir.log_dir.files(), Open { clean: false, recovery_point: Offset::ZERO, ..open })
        }
        opened => opened,
    };
    match opened {
        Ok((log, recovery)) => {
            for cut in &recovery.cuts {
                tracing::warn!(
                    partition = %name, path = %cut.path.display(), offset = %cut.offset, bytes = cut.bytes,
                    reason = %cut.reason, "recovery truncated the log"
                );
            }
            for repairs in &recovery.repairs {
                damage::log_repair(name, repairs);
            }
            dir.data.note_room();
            Ok(log)
        }
        Err(error @ LogError::Damaged { offset, .. }) => {
            tracing::error!(partition = %name, %error, "log is damaged: it is copied again from the other replicas");
            Err(OpenFailure::Damaged(offset.next()))
        }
        Err(error @ LogError::Corrupt { .. }) => {
            tracing::error!(partition = %name, %error, "log cannot be opened: its partition is offline");
            Err(OpenFailure::Offline)
        }
        Err(error) => {
            dir.data.failed(&error);
            Err(if error.is_disk_full() {
                OpenFailure::NoRoom
            } else if error.is_obstruction() && !dir.data.is_offline() {
                OpenFailure::Obstructed
            } else {
                OpenFailure::Offline
            })
        }
    }
}
