//! Truncates the logs of many followers together, as after a leader's crash.
//!
//! Each step is done for all logs of a directory and then synced once: the batches to be removed are saved, the bounds
//! and the recovery points are lowered, and the logs are truncated.

use std::sync::Arc;

use chronik_log::disk::FileSystem;
use chronik_log::{Flush, LogError};
use chronik_types::Millis;
use chronik_types::permit::Permit;

use crate::checkpoints::Checkpoints;
use crate::partition::{Partition, PendingTruncation, Saved, persist_bounds};

/// The progress of one log's truncation.
struct Truncating<'a> {
    partition: &'a Arc<Partition>,
    pending: PendingTruncation,
    /// Whether the disk had room to save a copy of the truncated batches.
    is_kept: bool,
    /// The permit for the truncation. Without one, the log stays as it is.
    permit: Option<Permit>,
    flush: Option<Flush>,
    result: &'a mut Result<(), LogError>,
}

/// Truncates each partition's log, unless its role has changed or the deletion is not permitted, and returns a result
/// for each. Errors have been reported to the log's directory. No partition may appear twice. Blocks.
pub fn truncate_together(
    checkpoints: &Checkpoints,
    truncations: &[(Arc<Partition>, PendingTruncation)],
    now: Millis,
) -> Vec<Result<(), LogError>> {
    let mut results = vec![Ok(()); truncations.len()];
    let mut by_dir: Vec<Vec<Truncating<'_>>> = checkpoints.dirs().iter().map(|_| Vec::new()).collect();
    for ((partition, pending), result) in truncations.iter().zip(&mut results) {
        let one =
            Truncating { partition, pending: *pending, is_kept: true, permit: None, flush: None, result };
        by_dir[partition.dir_index(checkpoints.dirs())].push(one);
    }
    for (at, logs) in by_dir.into_iter().enumerate().filter(|(_, logs)| !logs.is_empty()) {
        truncate_in(checkpoints, at, logs, now);
    }
    for ((partition, pending), result) in truncations.iter().zip(&results) {
        if let Err(error) = result {
            partition.cancel_truncation(pending.epoch);
            // A partition that was removed meanwhile has lost its files.
            if partition.checkpoint().is_some() {
                partition.dir().failed(error);
            }
        }
    }
    results
}

fn truncate_in(checkpoints: &Checkpoints, at: usize, mut logs: Vec<Truncating<'_>>, now: Millis) {
    let dir = &checkpoints.dirs()[at];
    let whole = dir.log_dir.whole();
    // Release all logs from the journal together, so that they share its syncs. Each log checks again when it is
    // truncated.
    if let Err(error) = dir.log_dir.leave_journal(logs.iter().map(|one| &one.partition.name)) {
        dir.data.failed(&error);
    }
    step(&mut logs, |one| one.prepare(now));
    logs.retain(|one| one.permit.is_some());
    // Skip a log that moved to another directory before it was prepared. Its leader will report the divergence again.
    logs.extract_if(.., |one| !one.partition.is_in(&dir.data))
        .for_each(|one| one.partition.cancel_truncation(one.pending.epoch));
    flush(&mut logs, whole.as_deref(), |one, flush, flushed| match flushed {
        Err(error) if error.is_disk_full() => {
            one.is_kept = false;
            flush.discard()
        }
        other => other,
    });
    let is_durable_beyond = |one: &&Truncating<'_>| {
        one.partition.read_log(|log| log.durable_offset() > one.pending.to) == Some(true)
    };
    let bounded =
        persist_bounds(&dir.data, logs.iter().filter(is_durable_beyond).map(|one| &**one.partition));
    // Persist the lowered recovery points first. Otherwise recovery after a crash would skip checking the batches that
    // replace the truncated ones.
    let lower =
        |logs: &[Truncating<'_>]| checkpoints.lower_recovery_points(at, logs.iter().map(|one| one.partition));
    let lowered = bounded.and_then(|()| lower(&logs));
    step(&mut logs, |_| lowered.clone());
    step(&mut logs, |one| {
        let permit = one.permit.as_ref().expect("logs without a permit were left out");
        one.partition.cut(&one.pending, one.is_kept, now, permit).map(|flush| one.flush = flush)
    });
    flush(&mut logs, whole.as_deref(), |one, _, flushed| {
        one.partition.with_log(|log, _| log.finish_truncation(flushed.clone())).unwrap_or(flushed)
    });
    if logs.iter().any(|one| !one.is_kept) {
        // The checkpoint may not have fit on a full disk either. Retry now that the truncations have freed space.
        let lowered = lower(&logs);
        step(&mut logs, |_| lowered.clone());
    }
}

impl Truncating<'_> {
    fn prepare(&mut self, now: Millis) -> Result<(), LogError> {
        // After an unclean election, the leader's offset may lie inside one of this log's batches.
        let to = self.partition.with_log(|log, _| log.truncation_point(self.pending.to)).transpose()?;
        self.pending.to = to.unwrap_or(self.pending.to);
        self.permit = self.partition.permit_truncation(&self.pending);
        if self.permit.is_none() {
            return Ok(());
        }
        match self.partition.prepare_truncation(&self.pending, now)? {
            Saved::Nothing => {}
            Saved::NoRoom => self.is_kept = false,
            Saved::Written(flush) => self.flush = Some(flush),
        }
        Ok(())
    }
}

/// Runs `work` on each log, and removes the logs for which it fails from `logs`.
fn step<'a>(
    logs: &mut Vec<Truncating<'a>>,
    mut work: impl FnMut(&mut Truncating<'a>) -> Result<(), LogError>,
) {
    logs.retain_mut(|one| {
        *one.result = work(one);
        one.result.is_ok()
    });
}

/// Runs the logs' flushes together, and hands each result to `finish`.
fn flush(
    logs: &mut Vec<Truncating<'_>>,
    whole: Option<&dyn FileSystem>,
    finish: impl Fn(&mut Truncating<'_>, Flush, Result<(), LogError>) -> Result<(), LogError>,
) {
    let flushes: Vec<&Flush> = logs.iter().filter_map(|one| one.flush.as_ref()).collect();
    let mut results = Flush::run_together(&flushes, whole).into_iter();
    step(logs, |one| {
        let Some(flush) = one.flush.take() else { return Ok(()) };
        finish(one, flush, results.next().expect("each flush has a result"))
    });
}
