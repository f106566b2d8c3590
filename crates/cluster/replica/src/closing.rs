//! Closes the logs at shutdown, so that the next start needs no recovery.
//!
//! The logs of a directory are closed together, with a fixed number of syncs. Maintenance may continue meanwhile: a
//! closed partition keeps its checkpoint entry, which is still written to the checkpoint files.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_log::disk::map_parallel;
use chronik_log::{Journal, Log, Stamps};
use chronik_runtime::blocking;
use chronik_runtime::env::Env;
use chronik_types::BrokerEpoch;

use crate::checkpoints::Checkpoints;
use crate::data_dir::FEW_BARE_LOGS;
use crate::dirs::Dir;

/// Closes all logs on the blocking pool, those of different directories concurrently.
pub async fn close_logs(env: &Arc<dyn Env>, checkpoints: &Arc<Checkpoints>) {
    tracing::info!("stopping: closing logs");
    let here = Arc::clone(checkpoints);
    blocking::run(&**env, move || here.begin_closing()).await;
    let closing = |at: usize| {
        let here = Arc::clone(checkpoints);
        blocking::run(&**env, move || close_in(&here, &here.dirs()[at]))
    };
    let closing: Vec<_> = (0..checkpoints.dirs().len()).map(closing).collect();
    for one in closing {
        one.await;
    }
}

/// Closes the remaining logs, and writes the clean shutdown marker in every directory that needs no recovery. Blocks.
/// `metadata_is_clean` says whether the metadata log was already closed and fully synced.
pub fn stop(checkpoints: &Checkpoints, metadata_is_clean: bool, broker_epoch: BrokerEpoch) {
    checkpoints.begin_closing();
    checkpoints.dirs().iter().for_each(|dir| close_in(checkpoints, dir));
    // List the partitions again, since more may have been opened meanwhile.
    let partitions = checkpoints.partitions().all();
    for (at, dir) in checkpoints.dirs().iter().enumerate().filter(|(_, dir)| !dir.data.is_offline()) {
        let is_closed = partitions
            .iter()
            .filter(|partition| partition.is_in(&dir.data))
            .all(|partition| partition.checkpoint().is_none_or(|checkpoint| checkpoint.is_closed));
        // Do not mark the directory clean while logs from an earlier crash are unrecovered, or the next start would
        // trust a torn tail.
        let is_recovered = dir.unrecovered.load(Ordering::Acquire) == 0;
        let is_clean = is_closed && is_recovered && (metadata_is_clean || at != checkpoints.metadata_dir());
        if checkpoints.write_in(at).is_err() || !is_clean {
            continue;
        }
        let closed =
            dir.data.bounds.close(broker_epoch).and_then(|()| dir.log_dir.write_clean_shutdown(broker_epoch));
        if let Err(error) = closed {
            if error.is_disk_full() {
                dir.data.failed(&error);
                continue;
            }
            tracing::error!(dir = %dir.data.path.display(), %error, "clean shutdown could not be recorded");
        }
    }
}

/// Closes the journal and the open logs of a directory.
fn close_in(checkpoints: &Checkpoints, dir: &Dir) {
    let partitions =
        checkpoints.partitions().all().into_iter().filter(|partition| partition.is_in(&dir.data));
    let open =
        partitions.filter_map(|partition| partition.begin_close(&dir.data).map(|log| (partition, log)));
    let (partitions, mut logs): (Vec<_>, Vec<Log>) = open.unzip();
    let whole = dir.data.whole_for_checkpoints.as_deref();
    dir.data.with_journal(Journal::close);
    let keeps_bare = logs.iter().filter(|log| log.is_bare()).count() > FEW_BARE_LOGS;
    for log in &mut logs {
        log.keep_bare(keeps_bare);
    }
    if keeps_bare {
        summarize(dir, &mut logs);
    } else if !logs.is_empty() {
        // The logs get their index and snapshot files now, so their summaries become stale. A failure to delete those
        // is harmless, since a stale summary is never used.
        let _ = dir.log_dir.summaries().disable();
    }
    let ends: Vec<_> = logs.iter().map(Log::end_offset).collect();
    for ((partition, end), closed) in partitions.iter().zip(ends).zip(Log::close_together(logs, whole)) {
        match closed {
            Ok(recovery_point) => partition.finish_close(recovery_point, end),
            // The topic was deleted meanwhile and its files are gone.
            Err(_) if partition.checkpoint().is_none() => {}
            Err(error) => dir.data.failed(&error),
        }
    }
}

/// Writes the summaries of the [bare](Log::is_bare) logs that have changed.
fn summarize(dir: &Dir, logs: &mut [Log]) {
    let disk = &**dir.log_dir.files().disk();
    let changed = logs.iter_mut().filter(|log| log.needs_summary() && !dir.data.is_offline()).collect();
    let summaries = map_parallel(disk, changed, |log: &mut Log| log.summarize(Stamps::take(disk, log.dir())));
    dir.log_dir.summaries().add_last(&summaries.into_iter().flatten().collect::<Vec<_>>());
}
