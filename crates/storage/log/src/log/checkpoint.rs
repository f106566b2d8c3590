//! Advances the recovery point by making indexes, epochs and producer state durable, so that recovery can start later
//! in the log.
//!
//! To stay fast, a regular sync covers only the batches. Everything that can be rebuilt from them is synced here.

use std::io::{self, IoSlice};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::{Emptiable, Offset, SortedSet, Sparse, TopicId};

use super::{Context, Log};
use crate::checkpoint::epochs;
use crate::checkpoint::partition_metadata;
use crate::checkpoint::txn_checksums::{self, TxnChecksum};
use crate::disk::{
    Disk, File, FileSystem, Mode, is_exhausted, is_full, map_parallel, read_file, remove_if_there,
    sync_all_in_parallel,
};
use crate::error::LogError;
use crate::segment::{Kind, Segment};

/// The file name of the leader epoch checkpoint.
pub(super) const EPOCHS: &str = "leader-epoch-checkpoint";
/// The range for the number of appended bytes after which a checkpoint also writes a mid-segment producer snapshot. The
/// interval grows with the number of producers.
const SNAPSHOT_INTERVAL: RangeInclusive<usize> = 256 << 10..=32 << 20;
const SNAPSHOT_INTERVAL_PER_PRODUCER: usize = 4 << 10;
/// The suffix of the new version of a *small file*: the leader epochs or the transaction index checksums. A truncation
/// may write the epochs concurrently, so it uses a different suffix.
const TEMPORARY: &str = ".checkpoint.tmp";
/// The suffix used instead of [`TEMPORARY`] when more than [`WITHOUT_SPARES_MAX`] logs are checkpointed together. The
/// old version then takes this name and is overwritten next time, because freeing a block for each log takes minutes on
/// some file systems.
const SPARE: &str = ".spare";
const WITHOUT_SPARES_MAX: usize = 1000;

type Work<'a> = dyn Fn(&CheckpointJob) -> Result<(), Failure> + Sync + 'a;

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct CheckpointState {
    /// Whether the folder may hold an index, a snapshot or the epochs. A log with none of these files is *bare*.
    pub(super) has_files: bool,
    /// See [`Log::keep_bare`].
    pub(super) keeps_bare: bool,
    /// The end offset at which a bare log was last summarized, or 0 if it has been truncated or moved since.
    pub(super) summarized_end: u32,
    pub(super) recovery_point: Offset,
    /// Whether the log has changed since the last checkpoint.
    pub(super) changed: bool,
    /// Whether a job has begun and not finished.
    pub(super) is_running: bool,
    pub(super) files: Sparse<DerivedFiles>,
}

/// The state of a log's index and snapshot files.
#[derive(Debug, Default)]
pub(super) struct DerivedFiles {
    /// Names (base offsets) of index and snapshot files that have been written and not synced.
    pub(super) unsynced: SortedSet<Offset>,
    /// The last snapshot in the middle of a segment: its offset, and the position there.
    snapshot: Option<(Offset, u32)>,
    /// The previous mid-segment snapshot, which recovery needs until the recovery point reaches the latest one.
    previous_snapshot: Option<Offset>,
    /// The current content of `txnindex-checksums`.
    pub(super) txn_checksums: Vec<TxnChecksum>,
}

impl Emptiable for DerivedFiles {
    const EMPTY: &'static Self = &DerivedFiles {
        unsynced: SortedSet::new(),
        snapshot: None,
        previous_snapshot: None,
        txn_checksums: Vec::new(),
    };

    fn is_empty(&self) -> bool {
        self.unsynced.is_empty()
            && self.snapshot.is_none()
            && self.previous_snapshot.is_none()
            && self.txn_checksums.is_empty()
    }
}

/// Metadata files to be synced. Run it on any thread, then give the result to [`Log::finish_checkpoint`].
#[derive(Debug)]
#[must_use]
pub struct CheckpointJob {
    disk: Arc<dyn Disk>,
    dir: Arc<Path>,
    topic_id: TopicId,
    names: SortedSet<Offset>,
    epochs: Option<String>,
    /// The new transaction index checksums, or `None` if they have not changed.
    txn_checksums: Option<Vec<TxnChecksum>>,
    recovery_point: Offset,
    /// The log's generation when the job was created.
    generation: u64,
    /// Whether [`CheckpointJob::write_back`] was called. If that call failed, `failure` holds the error.
    is_paced: bool,
    failure: Option<Failure>,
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

impl Failure {
    fn of(error: io::Error) -> Failure {
        if is_full(&error) { Failure::Full(error) } else { Failure::Broken(error) }
    }
}

impl CheckpointJob {
    /// Runs the checkpoint. Blocks, and needs no lock.
    pub fn run(self) -> Checkpointed {
        CheckpointJob::run_together(vec![self], None).pop().expect("each job has an outcome")
    }

    /// Runs each job like [`CheckpointJob::run`], but with two syncs of the whole file system where that is cheaper:
    /// one for the indexes and the new small files, and one after the new small files have replaced the old versions.
    pub fn run_together(jobs: Vec<CheckpointJob>, whole: Option<&dyn FileSystem>) -> Vec<Checkpointed> {
        let Some(disk) = jobs.first().map(|job| Arc::clone(&job.disk)) else { return Vec::new() };
        let suffix = if jobs.len() > WITHOUT_SPARES_MAX { SPARE } else { TEMPORARY };
        let mut done = map_parallel(&*disk, jobs, |mut job| {
            let result = job.failure.take().map_or_else(|| job.write_small(suffix), Err);
            if job.small_files().next().is_some() && job.is_replaced() {
                (job.epochs, job.txn_checksums) = (None, None);
            }
            Checkpointed { job, result }
        });
        let step = |done: &mut [Checkpointed], whole, needs: fn(&Self) -> bool, work: &Work<'_>| {
            let due: Vec<_> = done.iter_mut().filter(|one| one.result.is_ok() && needs(&one.job)).collect();
            let results = sync_all_in_parallel(&*disk, whole, &due, |one| work(&one.job), Failure::Broken);
            due.into_iter().zip(results).for_each(|(one, result)| one.result = result);
        };
        let replaces = |job: &Self| job.small_files().next().is_some();
        step(&mut done, whole, |_| true, &|job| job.sync_files(suffix));
        step(&mut done, None, replaces, &|job| job.install_small(suffix));
        step(&mut done, whole, replaces, &|job| job.disk.sync_dir(&job.dir).map_err(Failure::Broken));
        for Checkpointed { job, .. } in done.iter().filter(|one| matches!(one.result, Err(Failure::Full(_))))
        {
            // If the removal fails, the next attempt overwrites the file.
            job.small_files().for_each(|name| drop(job.disk.remove_file(&job.path(name, suffix))));
        }
        done
    }

    /// Whether the folder now belongs to a re-created topic of the same name.
    fn is_replaced(&self) -> bool {
        let bytes = read_file(&*self.disk, &self.dir.join(partition_metadata::NAME)).unwrap_or_default();
        partition_metadata::parse(&String::from_utf8_lossy(&bytes)).is_ok_and(|id| id != self.topic_id)
    }

    /// The names of the files that the job replaces.
    fn small_files(&self) -> impl Iterator<Item = &'static str> {
        let epochs = self.epochs.is_some().then_some(EPOCHS);
        epochs.into_iter().chain(self.txn_checksums.is_some().then_some(txn_checksums::NAME))
    }

    fn path(&self, name: &str, suffix: &str) -> PathBuf {
        self.dir.join(format!("{name}{suffix}"))
    }

    fn write_small(&self, suffix: &str) -> Result<(), Failure> {
        let write = |name, text: &str| {
            let file = self.disk.open(&self.path(name, suffix), Mode::Create)?;
            file.write_all_at(&mut [IoSlice::new(text.as_bytes())], 0)?;
            if file.len()? > text.len() as u64 {
                file.set_len(text.len() as u64)?;
            }
            if self.is_paced { file.write_back() } else { Ok(()) }
        };
        self.epochs.iter().try_for_each(|text| write(EPOCHS, text)).map_err(Failure::of)?;
        let Some(checksums) = &self.txn_checksums else { return Ok(()) };
        write(txn_checksums::NAME, &txn_checksums::format(checksums)).map_err(Failure::of)
    }

    /// Writes the dirty pages of the indexes and snapshots to the device, so that the later syncs are short. Blocks.
    /// Any error is reported when the job runs.
    pub fn write_back(&mut self) {
        self.is_paced = true;
        self.failure = self.for_derived_files(|file| file.write_back()).err();
    }

    fn for_derived_files(&self, work: fn(&dyn File) -> io::Result<()>) -> Result<(), Failure> {
        for &name in &self.names {
            for kind in [Kind::OffsetIndex, Kind::TimeIndex, Kind::TxnIndex, Kind::Snapshot] {
                match self.disk.open(&self.dir.join(kind.name(name)), Mode::Write) {
                    Ok(file) => work(&*file).map_err(Failure::Broken)?,
                    // Not every segment has every kind of file, and retention may have removed the segment.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) if is_exhausted(&error) => return Err(Failure::Full(error)),
                    Err(error) => return Err(Failure::Broken(error)),
                }
            }
        }
        Ok(())
    }

    fn sync_files(&self, suffix: &str) -> Result<(), Failure> {
        self.for_derived_files(|file| file.sync_data())?;
        let sync = |name| self.disk.open(&self.path(name, suffix), Mode::Write)?.sync_data();
        self.small_files().try_for_each(sync).map_err(Failure::of)?;
        self.disk.sync_dir(&self.dir).map_err(Failure::Broken)
    }

    fn install_small(&self, suffix: &str) -> Result<(), Failure> {
        let install = |name| {
            let from = self.path(name, suffix);
            let to = self.dir.join(name);
            if suffix == SPARE { self.disk.exchange(&from, &to) } else { self.disk.rename(&from, &to) }
        };
        self.small_files().try_for_each(install).map_err(Failure::of)
    }
}

impl Log {
    /// Whether [`Log::begin_checkpoint`] has something to do.
    pub fn needs_checkpoint(&self) -> bool {
        let is_behind = self.checkpoint.recovery_point < self.sync.durable;
        (self.checkpoint.changed || is_behind) && !self.segments.is_empty() && !self.stays_bare()
    }

    /// Writes the active segment's buffered index entries, and returns a job that makes them and the epochs durable.
    /// Returns `None` if nothing has changed, or the log is kept bare or has no folder yet. Call it periodically
    /// (`log.flush.offset.checkpoint.interval.ms`) and after a roll, and run one job at a time. Afterwards, save every
    /// log's [`Log::recovery_point`] with [`crate::LogDir::write_checkpoint`].
    ///
    /// # Errors
    /// The log is poisoned, or an index or a producer snapshot cannot be written.
    pub fn begin_checkpoint(&mut self) -> Result<Option<CheckpointJob>, LogError> {
        self.refuse_if_poisoned()?;
        if !self.needs_checkpoint() || self.lacks_folder() {
            return Ok(None);
        }
        self.seal_rest()?;
        self.write_indexes(false)?;
        self.unload_aborted();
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
            topic_id: self.topic_id,
            names: std::mem::take(&mut self.checkpoint.files.unsynced),
            epochs,
            recovery_point: self.sync.durable,
            generation: self.generation,
            is_paced: false,
            failure: None,
        }
    }

    /// The checksums of the transaction indexes, if they differ from those on disk.
    pub(super) fn changed_txn_checksums(&mut self) -> Option<Vec<TxnChecksum>> {
        let current: Vec<_> = self.segments.iter_mut().filter_map(Segment::txn_checksum).collect();
        (current != self.checkpoint.files.txn_checksums).then_some(current)
    }

    /// Writes a mid-segment producer snapshot when one is due, so that recovery need not scan much of a large segment
    /// to rebuild producer state.
    fn snapshot_now_and_then(&mut self) -> Result<(), LogError> {
        let Some(segment) = self.segments.last() else { return Ok(()) };
        let base = segment.base();
        let size = segment.size;
        let last = self.checkpoint.files.snapshot.filter(|&(offset, _)| offset > base);
        let interval = self.producers.iter().count() * SNAPSHOT_INTERVAL_PER_PRODUCER;
        let interval = interval.clamp(*SNAPSHOT_INTERVAL.start(), *SNAPSHOT_INTERVAL.end()) as u32;
        if size - last.map_or(0, |(_, position)| position.min(size)) < interval {
            return Ok(());
        }
        self.write_snapshot(self.end)?;
        let before = self.checkpoint.files.snapshot.replace((self.end, size)).map(|(offset, _)| offset);
        if let Some(offset) = std::mem::replace(&mut self.checkpoint.files.previous_snapshot, before)
            && self.segments.iter().all(|segment| segment.base() != offset)
        {
            let path = self.dir.join(Kind::Snapshot.name(offset));
            remove_if_there(&**self.files.disk(), &path).context("remove", &path)?;
        }
        Ok(())
    }

    /// Applies the outcome of a checkpoint and returns the recovery point.
    ///
    /// # Errors
    /// The job's error. It poisons the log, unless the job can be retried (as on a full disk).
    pub fn finish_checkpoint(&mut self, checkpointed: Checkpointed) -> Result<Offset, LogError> {
        let what = "sync the indexes of";
        self.checkpoint.is_running = false;
        match checkpointed.result {
            Ok(()) => {}
            Err(Failure::Full(error)) => {
                self.checkpoint.files.unsynced.extend(checkpointed.job.names);
                self.epochs_unwritten = true;
                self.checkpoint.changed = true;
                return Err(LogError::io(what, &self.dir, error));
            }
            Err(Failure::Broken(error)) => {
                self.sync.poison();
                return Err(LogError::Io { what, path: self.dir.to_path_buf(), source: Arc::new(error) });
            }
        }
        if let Some(written) = checkpointed.job.txn_checksums {
            self.checkpoint.files.txn_checksums = written;
        }
        self.checkpoint.files.shrink();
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
        self.rare.held_at.map_or(point, |end| point.min(end))
    }
}
