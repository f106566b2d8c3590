//! Advances the recovery point by making indexes, epochs and producer state durable, so that recovery can start later
//! in the log.
//!
//! To stay fast, a regular sync covers only the batches. Everything that can be rebuilt from them is synced here.

use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use chronik_types::Offset;

use super::{Context, Log};
use crate::checkpoint::epochs;
use crate::checkpoint::txn_checksums::{self, TxnChecksum};
use crate::disk::{Disk, FileSystem, Mode, is_exhausted, is_full, replace_file_by, sync_all};
use crate::error::LogError;
use crate::segment::{Kind, Segment};

/// The file name of the leader epoch checkpoint.
pub(super) const EPOCHS: &str = "leader-epoch-checkpoint";
/// The range for the number of appended bytes after which a checkpoint also writes a mid-segment producer snapshot. The
/// interval grows with the number of producers.
const SNAPSHOT_INTERVAL: RangeInclusive<usize> = 256 << 10..=32 << 20;
const SNAPSHOT_INTERVAL_PER_PRODUCER: usize = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct CheckpointState {
    pub(super) recovery_point: Offset,
    /// The offset of a pending truncation. The reported recovery point must not exceed it.
    pub(super) held_at: Option<Offset>,
    /// Whether the log has changed since the last checkpoint.
    pub(super) changed: bool,
    /// Whether a job has begun and not finished.
    pub(super) is_running: bool,
    /// Names (base offsets) of index and snapshot files that have been written and not synced.
    pub(super) unsynced: BTreeSet<Offset>,
    /// The last snapshot in the middle of a segment: its offset, and the position there.
    snapshot: Option<(Offset, u32)>,
    /// The previous mid-segment snapshot, which recovery needs until the recovery point reaches the latest one.
    previous_snapshot: Option<Offset>,
    /// The current content of `txnindex-checksums`.
    pub(super) txn_checksums: Vec<TxnChecksum>,
}

/// Metadata files to be synced. Run it on any thread, then give the result to [`Log::finish_checkpoint`].
#[derive(Debug)]
#[must_use]
pub struct CheckpointJob {
    disk: Arc<dyn Disk>,
    dir: Arc<Path>,
    names: BTreeSet<Offset>,
    epochs: Option<String>,
    /// The new transaction index checksums, or `None` if they have not changed.
    txn_checksums: Option<Vec<TxnChecksum>>,
    recovery_point: Offset,
    /// The log's generation when the job was created.
    generation: u64,
}

/// The outcome of a [`CheckpointJob`].
#[derive(Debug)]
#[must_use]
pub struct Checkpointed {
    job: CheckpointJob,
    result: Result<(), Failure>,
}

#[derive(Debug)]
enum Failure {
    /// The disk is full, or opening a file ran out of resources. Nothing is lost, and the checkpoint can be retried.
    Full(io::Error),
    /// A write or sync failed, so the state on disk is unknown.
    Broken(io::Error),
}

impl CheckpointJob {
    /// Runs the checkpoint. Blocks, and needs no lock.
    pub fn run(self) -> Checkpointed {
        let indexes = self.sync_indexes();
        self.complete(indexes)
    }

    /// Runs each job like [`CheckpointJob::run`], in order, but with a single sync of the whole file system where that
    /// is cheaper.
    pub fn run_together(jobs: Vec<CheckpointJob>, whole: Option<&dyn FileSystem>) -> Vec<Checkpointed> {
        let results = sync_all(whole, &jobs, CheckpointJob::sync_indexes, Failure::Broken);
        jobs.into_iter().zip(results).map(|(job, indexes)| job.complete(indexes)).collect()
    }

    fn complete(self, indexes: Result<(), Failure>) -> Checkpointed {
        let result = indexes.and_then(|()| self.write_small_files());
        Checkpointed { job: self, result }
    }

    fn sync_indexes(&self) -> Result<(), Failure> {
        for &name in &self.names {
            for kind in [Kind::OffsetIndex, Kind::TimeIndex, Kind::TxnIndex, Kind::Snapshot] {
                match self.disk.open(&self.dir.join(kind.name(name)), Mode::Write) {
                    Ok(file) => file.sync_data().map_err(Failure::Broken)?,
                    // Not every segment has every kind of file, and retention may have removed the segment.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) if is_exhausted(&error) => return Err(Failure::Full(error)),
                    Err(error) => return Err(Failure::Broken(error)),
                }
            }
        }
        self.disk.sync_dir(&self.dir).map_err(Failure::Broken)
    }

    fn write_small_files(&self) -> Result<(), Failure> {
        self.epochs.iter().try_for_each(|text| self.replace(EPOCHS, text))?;
        let Some(checksums) = &self.txn_checksums else { return Ok(()) };
        self.replace(txn_checksums::NAME, &txn_checksums::format(checksums))
    }

    fn replace(&self, name: &str, text: &str) -> Result<(), Failure> {
        // Use a distinct temporary file, because a concurrent truncation also writes the epochs.
        replace_file_by(&*self.disk, &self.dir.join(name), ".checkpoint.tmp", text.as_bytes())
            .map_err(|error| if is_full(&error) { Failure::Full(error) } else { Failure::Broken(error) })
    }
}

impl Log {
    /// Whether [`Log::begin_checkpoint`] has something to do.
    pub fn needs_checkpoint(&self) -> bool {
        let is_behind = self.checkpoint.recovery_point < self.sync.durable;
        (self.checkpoint.changed || is_behind) && !self.segments.is_empty()
    }

    /// Writes the active segment's buffered index entries, and returns a job that makes them and the epochs durable.
    /// Returns `None` if nothing has changed. Call it periodically (`log.flush.offset.checkpoint.interval.ms`) and
    /// after a roll, one job at a time; then write [`Log::recovery_point`] of all logs
    /// ([`crate::LogDir::write_recovery_points`]).
    pub fn begin_checkpoint(&mut self) -> Result<Option<CheckpointJob>, LogError> {
        self.refuse_if_poisoned()?;
        if !self.needs_checkpoint() || self.lacks_folder() {
            return Ok(None);
        }
        self.seal_rest()?;
        self.write_indexes(false)?;
        self.snapshot_now_and_then()?;
        Ok(Some(self.checkpoint_job()))
    }

    /// Returns a job that syncs the metadata files written so far.
    pub(super) fn checkpoint_job(&mut self) -> CheckpointJob {
        (self.checkpoint.changed, self.checkpoint.is_running) = (false, true);
        let epochs =
            std::mem::take(&mut self.epochs_unwritten).then(|| epochs::format(self.epochs.entries()));
        CheckpointJob {
            txn_checksums: self.changed_txn_checksums(),
            disk: self.files.disk().clone(),
            dir: self.dir.clone(),
            names: std::mem::take(&mut self.checkpoint.unsynced),
            epochs,
            recovery_point: self.sync.durable,
            generation: self.generation,
        }
    }

    /// The checksums of the transaction indexes, if they differ from those on disk.
    pub(super) fn changed_txn_checksums(&mut self) -> Option<Vec<TxnChecksum>> {
        let current: Vec<_> = self.segments.iter_mut().filter_map(Segment::txn_checksum).collect();
        (current != self.checkpoint.txn_checksums).then_some(current)
    }

    /// Writes a mid-segment producer snapshot when one is due, so that recovery need not scan much of a large segment
    /// to rebuild producer state.
    fn snapshot_now_and_then(&mut self) -> Result<(), LogError> {
        let Some(segment) = self.segments.last() else { return Ok(()) };
        let (base, size) = (segment.base(), segment.size);
        let last = self.checkpoint.snapshot.filter(|&(offset, _)| offset > base);
        let interval = self.producers.iter().count() * SNAPSHOT_INTERVAL_PER_PRODUCER;
        let interval = interval.clamp(*SNAPSHOT_INTERVAL.start(), *SNAPSHOT_INTERVAL.end()) as u32;
        if size - last.map_or(0, |(_, position)| position.min(size)) < interval {
            return Ok(());
        }
        self.write_snapshot(self.end)?;
        let before = self.checkpoint.snapshot.replace((self.end, size)).map(|(offset, _)| offset);
        if let Some(offset) = std::mem::replace(&mut self.checkpoint.previous_snapshot, before)
            && self.segments.iter().all(|segment| segment.base() != offset)
        {
            let path = self.dir.join(Kind::Snapshot.name(offset));
            match self.files.disk().remove_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => other.context("remove", &path)?,
            }
        }
        Ok(())
    }

    /// Applies the outcome of a checkpoint and returns the recovery point. If the job failed, returns its error and,
    /// unless the job can be retried (as on a full disk), poisons the log.
    pub fn finish_checkpoint(&mut self, checkpointed: Checkpointed) -> Result<Offset, LogError> {
        let what = "sync the indexes of";
        self.checkpoint.is_running = false;
        match checkpointed.result {
            Ok(()) => {}
            Err(Failure::Full(error)) => {
                self.checkpoint.unsynced.extend(checkpointed.job.names);
                self.epochs_unwritten = true;
                self.checkpoint.changed = true;
                return Err(LogError::io(what, &self.dir, error));
            }
            Err(Failure::Broken(error)) => {
                self.sync.poisoned = true;
                let path = self.dir.to_path_buf();
                return Err(LogError::Io { what, path, source: Arc::new(error) });
            }
        }
        if let Some(written) = checkpointed.job.txn_checksums {
            self.checkpoint.txn_checksums = written;
        }
        if checkpointed.job.generation != self.generation {
            // The log was truncated while the job ran, so the job may have written stale state.
            self.epochs_unwritten = true;
            self.checkpoint.changed = true;
            return Ok(self.recovery_point());
        }
        let reached = checkpointed.job.recovery_point.min(self.sync.durable);
        self.checkpoint.recovery_point = self.checkpoint.recovery_point.max(reached);
        self.assert_offsets();
        Ok(self.recovery_point())
    }

    /// The offset up to which data and indexes are durable: recovery may start here. Never above the durable offset.
    pub fn recovery_point(&self) -> Offset {
        let point = self.checkpoint.recovery_point;
        self.checkpoint.held_at.map_or(point, |end| point.min(end))
    }
}
