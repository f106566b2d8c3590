//! Writes the checkpoint files of the log directories: recovery points, log start offsets, high watermarks and cleaner
//! offsets. After a crash, a log is recovered from its recovery point on.
//!
//! Only the logs that have changed are visited, and only the files that have changed are written
//! ([`crate::entries`]). One checkpoint of the logs runs at a time, and the files of a directory are written
//! sequentially.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_log::disk::{STEP_LOGS_MAX, map_parallel, scheduler, step_logs};
use chronik_log::{CheckpointJob, LogError, Stamps};
use chronik_types::lock::Mutex;
use chronik_types::{Millis, Offset, PartitionIndex, TopicId, TopicPartition};
use foldhash::fast::FixedState;
use indexmap::IndexMap;

use crate::data_dir::FEW_BARE_LOGS;
use crate::dirs::Dir;
use crate::entries::LogCheckpoint;
use crate::partition::Partition;
use crate::partitions::Partitions;
use crate::schedule::{Next, Work};

type Changed = IndexMap<(TopicId, PartitionIndex), Arc<Partition>, FixedState>;

/// The metadata log, which is in one of the directories but has no partition.
pub trait MetadataLog: Send + Sync {
    /// Returns the recovery point of the metadata log.
    fn recovery_point(&self) -> Offset;

    /// Checkpoints the metadata log's indexes, so that less of it must be scanned after a crash.
    fn checkpoint(&self);
}

/// Checkpoints the logs of all log directories and writes their checkpoint files.
pub struct Checkpoints {
    partitions: Arc<Partitions>,
    dirs: Arc<Vec<Dir>>,
    /// The index of the directory that holds the metadata log.
    metadata_dir: usize,
    metadata: Box<dyn MetadataLog>,
    /// For each directory, the partitions whose entries must be updated before its files are written.
    changed: Mutex<Vec<Changed>>,
    /// Held during a checkpoint, so that only one advances the logs' recovery points at a time.
    checkpoint_lock: Mutex<()>,
    /// Whether the logs are being closed, after which no checkpoint may start.
    is_closing: AtomicBool,
}

impl Checkpoints {
    /// Creates the checkpointer for `partitions` and the metadata log in `dirs`.
    pub fn new(
        partitions: Arc<Partitions>,
        dirs: Arc<Vec<Dir>>,
        metadata_dir: usize,
        metadata: Box<dyn MetadataLog>,
    ) -> Checkpoints {
        let checkpoint_lock = Mutex::default();
        let is_closing = AtomicBool::new(false);
        let changed = Mutex::new(vec![Changed::default(); dirs.len()]);
        Checkpoints { partitions, dirs, metadata_dir, metadata, changed, checkpoint_lock, is_closing }
    }

    /// Returns the partitions that are checkpointed.
    pub fn partitions(&self) -> &Partitions {
        &self.partitions
    }

    /// The directories.
    pub fn dirs(&self) -> &[Dir] {
        &self.dirs
    }

    /// The directory with the metadata log.
    pub fn metadata_dir(&self) -> usize {
        self.metadata_dir
    }

    /// Checkpoints the logs of every usable directory, which advances their recovery points, and writes the checkpoint
    /// files. Blocks. Returns at once if a checkpoint is already running: on a slow disk one can take minutes, and
    /// queued callers would occupy all maintenance threads.
    pub fn take(&self) {
        let Some(_turn) = self.checkpoint_lock.try_lock() else { return };
        self.dirs.iter().for_each(|dir| dir.data.note_checkpoint());
        let keeps_bare = self.partitions.count() > FEW_BARE_LOGS;
        let mut by_dir = vec![Vec::new(); self.dirs.len()];
        for partition in self.partitions.take(Work::Checkpoint) {
            // Do not lock a partition in a hung directory: its lock may be held for as long as the disk hangs.
            let is_due = partition.dir().is_unusable()
                || partition.with_log(|log, _| {
                    log.keep_bare(keeps_bare);
                    log.needs_checkpoint()
                }) == Some(true);
            if is_due {
                by_dir[partition.dir_index(&self.dirs)].push(partition);
            }
        }
        for (dir @ Dir { data, .. }, partitions) in self.dirs.iter().zip(by_dir) {
            let mut rest = &partitions[..];
            while !rest.is_empty() && !data.is_unusable() {
                let (some, later) = rest.split_at(step_logs(partitions.len()).min(rest.len()));
                rest = later;
                if self.is_closing.load(Ordering::Acquire) {
                    return;
                }
                checkpoint_together(dir, some);
            }
            for partition in rest {
                partition.mark(Work::Checkpoint);
            }
            // Sync the log bounds. A bare log (a small log without index files) has no recovery point, so only its
            // bounds can reveal a loss after a power failure.
            if !data.is_unusable()
                && let Err(error) = data.bounds.sync()
            {
                data.failed(&error);
            }
        }
        if !self.dirs[self.metadata_dir].data.is_hanging() {
            self.metadata.checkpoint();
        }
        self.write();
    }

    /// Like [`Checkpoints::take`], for the metadata log alone.
    pub fn take_of_metadata(&self) {
        let Some(_turn) = self.checkpoint_lock.try_lock() else { return };
        if !self.is_closing.load(Ordering::Acquire) && !self.dirs[self.metadata_dir].data.is_unusable() {
            self.metadata.checkpoint();
            // The error has been reported to the directory, and the next round retries.
            let _ = self.write_in(self.metadata_dir);
        }
    }

    /// Writes the summaries of the [bare](chronik_log::Log::is_bare) logs that have changed, if the node has many
    /// partitions. Call this after a journal was emptied: while a log has journal entries, a replay would rewrite its
    /// segment and make the summary stale. Blocks.
    pub fn summarize(&self) {
        if self.partitions.count() <= FEW_BARE_LOGS {
            return;
        }
        let mut by_dir = vec![Vec::new(); self.dirs.len()];
        self.partitions.visit(Work::Summary, Millis(i64::MIN), |partition| {
            let dir = partition.dir();
            if self.is_closing.load(Ordering::Acquire) || dir.is_hanging() {
                return Next::Again;
            }
            let at = partition.dir_index(&self.dirs);
            let log_dir = &self.dirs[at].log_dir;
            let summaries = &mut by_dir[at];
            match partition.read_log(|log| (log.needs_summary(), log.is_buffered())) {
                Some((true, true)) => return Next::Again,
                Some((true, false)) if !dir.is_offline() => {}
                _ => return Next::Idle,
            }
            let stamps = Stamps::take(&**log_dir.files().disk(), &log_dir.log_path(&partition.name));
            summaries.extend(partition.with_log(|log, _| log.summarize(stamps)).flatten());
            if summaries.len() == STEP_LOGS_MAX {
                log_dir.summaries().add(&std::mem::take(summaries));
            }
            Next::Idle
        });
        self.dirs.iter().zip(by_dir).for_each(|(dir, summaries)| dir.log_dir.summaries().add(&summaries));
    }

    /// Stops checkpointing before the logs are closed, and waits for a running checkpoint, since both write the same
    /// files.
    pub(crate) fn begin_closing(&self) {
        self.is_closing.store(true, Ordering::Release);
        drop(self.checkpoint_lock.lock());
        // Write the checkpoint files now, in case the process is killed before all logs are closed.
        self.write();
    }

    /// Writes the recovery points, log start offsets, high watermarks and cleaner offsets of every directory that is
    /// neither offline nor hung.
    pub fn write(&self) {
        for at in (0..self.dirs.len()).filter(|at| !self.dirs[*at].data.is_unusable()) {
            // The error has been reported to the directory, and the next round retries.
            let _ = self.write_in(at);
        }
    }

    /// Ensures that the checkpointed recovery points of `partitions`, in the directory with index `at`, are not above
    /// the logs' current ones, as required before a truncation.
    ///
    /// # Errors
    /// The checkpoint could not be written, so it may still be too high.
    pub fn lower_recovery_points<'a>(
        &self,
        at: usize,
        mut partitions: impl Iterator<Item = &'a Arc<Partition>>,
    ) -> Result<(), LogError> {
        match self.write_in(at) {
            // Truncation frees disk space, so it must not fail for lack of it.
            Err(error) if error.is_disk_full() => {
                let is_lowered = partitions.any(|partition| {
                    partition.with_log(|log, _| log.is_recovery_point_lowered()) == Some(true)
                });
                if is_lowered { self.dirs[at].log_dir.forget_recovery_points() } else { Ok(()) }
            }
            other => other,
        }
    }

    /// Writes those checkpoint files of directory `at` that have changed. An error is also reported to the directory.
    pub(crate) fn write_in(&self, at: usize) -> Result<(), LogError> {
        let dir = &self.dirs[at];
        let _turn = dir.checkpointing.lock();
        let unlisted = self.update_entries(at);
        // Write the files to find out whether a full disk has space again. This is needed only in a directory without
        // partitions, since otherwise the next append finds that out.
        let probes_room = dir.data.is_full() && !self.partitions.has_any_in(&dir.data);
        if probes_room {
            dir.entries.lock().invalidate();
        }
        let write = dir.entries.lock().begin_write();
        dir.data.bounds.write_noted();
        // Sync the log bounds first, so that no recovery point on disk is above them.
        let synced = if write.has_recovery_points() { dir.data.bounds.sync() } else { Ok(()) };
        let written =
            synced.and_then(|()| write.texts.iter().try_for_each(|text| dir.log_dir.write_checkpoint(text)));
        dir.entries.lock().finish_write(&write, written.is_ok());
        let written = written.and_then(|()| set_listed(dir, &unlisted));
        match &written {
            Ok(()) if probes_room => dir.data.note_room(),
            Ok(()) => {}
            Err(error) => {
                for (partition, _) in &unlisted {
                    partition.mark(Work::CheckpointEntry);
                }
                dir.data.failed(error);
            }
        }
        written
    }

    /// Brings the directory's entries up to date. Returns the logs that the checkpoint files do not list yet. Each has
    /// a marker file that says so, which can be removed once the entries are written.
    fn update_entries(&self, at: usize) -> Vec<(Arc<Partition>, LogCheckpoint)> {
        let changed = {
            // Sort the changed partitions by directory, and take only this directory's. Locking a partition of another
            // directory could block on a hung disk.
            let mut changed = self.changed.lock();
            let kinds = [Work::HighWatermark, Work::CheckpointEntry];
            for partition in kinds.into_iter().flat_map(|work| self.partitions.take(work)) {
                let key = (partition.topic_id, partition.name.partition);
                changed[partition.dir_index(&self.dirs)].insert(key, partition);
            }
            std::mem::take(&mut changed[at])
        };
        let dir = &self.dirs[at];
        if at == self.metadata_dir {
            let name = TopicPartition::new("__cluster_metadata", 0);
            let point = self.metadata.recovery_point();
            dir.entries.lock().set_recovery_point(&name, point);
        }
        let update = |partition: Arc<Partition>| {
            let checkpoint = partition.with_checkpoint(|checkpoint| {
                // Skip a log that has moved meanwhile. The move has marked it for its new directory.
                partition.is_in(&dir.data).then(|| dir.entries.lock().set(&partition.name, &checkpoint))?;
                Some(checkpoint)
            })??;
            checkpoint.unlisted.is_some().then_some((partition, checkpoint))
        };
        changed.into_values().filter_map(update).collect()
    }
}

/// Durably removes the not-in-checkpoints markers of logs whose entries have just been written.
fn set_listed(dir: &Dir, unlisted: &[(Arc<Partition>, LogCheckpoint)]) -> Result<(), LogError> {
    let whole = (!unlisted.is_empty()).then(|| dir.log_dir.whole()).flatten();
    let mut unmarked = Vec::new();
    for (partition, checkpoint) in unlisted {
        if partition.set_listed(checkpoint, || dir.log_dir.set_listed(&partition.name))? {
            unmarked.push(partition.name.clone());
        }
    }
    dir.log_dir.sync_logs(&unmarked, whole.as_deref())
}

/// Checkpoints the logs of `partitions` together. Errors are reported to the directory.
fn checkpoint_together(Dir { data: dir, log_dir, .. }: &Dir, partitions: &[Arc<Partition>]) {
    let is_paced = partitions.len() <= dir.policy().write_back_logs_max;
    let begun = map_parallel(&**log_dir.files().disk(), partitions.iter().collect(), |partition| {
        // Skip a log that has moved meanwhile, since this directory's sync would not cover it.
        let job = partition.with_log(|log, _| partition.is_in(dir).then(|| log.begin_checkpoint()))??;
        let mut job = job.inspect_err(|error| dir.failed(error)).ok()??;
        if is_paced {
            scheduler::Work::Checkpoint.run(|| job.write_back());
        }
        Some((partition, job))
    });
    let (changed, jobs): (Vec<_>, Vec<_>) = begun.into_iter().flatten().unzip();
    let done = scheduler::Work::Checkpoint
        .run(|| CheckpointJob::run_together(jobs, dir.whole_for_checkpoints.as_deref()));
    for (partition, done) in changed.into_iter().zip(done) {
        if let Some(Err(error)) = partition.with_log(|log, _| log.finish_checkpoint(done)) {
            dir.failed(&error);
        }
    }
}
