//! Closes logs cleanly, so that the next start has nothing to recover.
//!
//! Closing goes in phases over all logs: each phase writes without syncing, and ends with one sync for all of them.

use chronik_types::Offset;

use super::{CheckpointJob, Flush, Log, SyncJob};
use crate::disk::{Disk, FileSystem, map_parallel};
use crate::error::LogError;

/// A log that is being closed, or the error with which closing it has failed.
type Closing = Result<Log, LogError>;

impl Log {
    /// Closes the log cleanly: syncs all data, and writes the indexes, the epochs and a producer snapshot. Returns the
    /// recovery point, which is the end offset. A bare log ([`Log::keep_bare`]) only syncs, and returns 0. Blocks.
    ///
    /// # Errors
    /// The log is poisoned, or its files cannot be written or synced.
    pub fn close(self) -> Result<Offset, LogError> {
        Log::close_together(vec![self], None).pop().expect("each log has a result")
    }

    /// Closes logs of one log directory like [`Log::close`], with a few syncs of the whole file system where that is
    /// cheaper. Close the journal first, or the logs wait for it one by one.
    pub fn close_together(logs: Vec<Log>, whole: Option<&dyn FileSystem>) -> Vec<Result<Offset, LogError>> {
        let Some(disk) = logs.first().map(|log| log.files.disk().clone()) else { return Vec::new() };
        let disk = &*disk;
        let mut logs = logs.into_iter().map(Ok).collect::<Vec<_>>();
        phase(
            disk,
            &mut logs,
            |log| log.refuse_if_poisoned().and_then(|()| log.flush_buffer()).map(|()| log.begin_sync()),
            |jobs| match whole {
                Some(_) => SyncJob::run_together(jobs, whole),
                None => map_parallel(disk, jobs, SyncJob::run),
            },
            |log, synced| log.finish_sync(synced).map(drop),
        );
        phase(
            disk,
            &mut logs,
            |log| log.leave_journal().map(|()| log.last_flush()),
            |flushes| Flush::run_together(&flushes.iter().collect::<Vec<_>>(), whole),
            |_, flushed| flushed,
        );
        phase(
            disk,
            &mut logs,
            Log::last_checkpoint,
            |jobs| CheckpointJob::run_together(jobs, whole),
            |log, checkpointed| log.finish_checkpoint(checkpointed).map(drop),
        );
        let recovery_point = |log: Log| if log.stays_bare() { Offset::ZERO } else { log.end };
        logs.into_iter().map(|log| log.map(recovery_point)).collect()
    }

    /// Returns a flush of the data that is still unsynced, because a sync job was started but never finished or
    /// recovery deferred a sync.
    fn last_flush(&self) -> Option<Flush> {
        let durable = self.sync.durable;
        let is_left = durable < self.end || self.sync.needs_files() && !self.segments.is_empty();
        let first = self.segments.partition_point(|segment| segment.base() <= durable).saturating_sub(1);
        is_left.then(|| {
            let mut flush = self.flush_from(first);
            flush.syncs_parent = true;
            flush
        })
    }

    fn last_checkpoint(&mut self) -> Result<Option<CheckpointJob>, LogError> {
        // Even after a checkpoint, an in-memory time index still needs its final entry, for the largest timestamp.
        let unsealed = self.segments.iter().any(|segment| segment.memory_index.is_some());
        let behind = self.checkpoint.recovery_point < self.end;
        if self.segments.is_empty() || self.stays_bare() || !(self.checkpoint.changed || behind || unsealed) {
            return Ok(None);
        }
        self.seal_rest()?;
        self.write_indexes(true)?;
        // A tiered log without local batches keeps its existing snapshot, which is up to date. If a crash tore a
        // rewritten snapshot, there would be no batches to rebuild it from.
        if !self.is_tiered() || self.size_bytes() > 0 {
            self.write_snapshot(self.end)?;
        }
        Ok(Some(self.checkpoint_job()))
    }
}

/// Begins a job for each log that needs one, runs the jobs together, and gives each log its outcome.
fn phase<Job: Send, Outcome>(
    disk: &dyn Disk,
    logs: &mut [Closing],
    begin: impl Fn(&mut Log) -> Result<Option<Job>, LogError> + Sync,
    run: impl FnOnce(Vec<Job>) -> Vec<Outcome>,
    finish: impl Fn(&mut Log, Outcome) -> Result<(), LogError>,
) {
    let begun = map_parallel(disk, logs.iter_mut().collect(), |closing: &mut Closing| {
        let job = attempt(closing, &begin)??;
        Some((closing, Box::new(job)))
    });
    let (busy, jobs): (Vec<_>, Vec<_>) = begun.into_iter().flatten().map(|(log, job)| (log, *job)).unzip();
    for (closing, outcome) in busy.into_iter().zip(run(jobs)) {
        attempt(closing, |log| finish(log, outcome));
    }
}

/// Runs `step` unless closing the log has already failed. If the step fails, the log is dropped and replaced by the
/// error.
fn attempt<T>(closing: &mut Closing, step: impl FnOnce(&mut Log) -> Result<T, LogError>) -> Option<T> {
    step(closing.as_mut().ok()?).map_err(|error| *closing = Err(error)).ok()
}
