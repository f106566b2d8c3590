//! Closing the logs when the node stops, so that the next start has nothing to recover.
//!
//! Closing one waits for the disk several times, so a stopping node closes many at a time. Maintenance may
//! continue meanwhile: a closed partition keeps its checkpoint, and has its place in the checkpoints as
//! before.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use chronik_log::Journal;
use chronik_runtime::blocking;
use chronik_runtime::env::Env;
use chronik_types::BrokerEpoch;

use crate::checkpoints::Checkpoints;
use crate::partition::Partition;

/// Closes all logs, as many at a time as the environment can wait for.
pub async fn close_logs(env: &Arc<dyn Env>, checkpoints: &Arc<Checkpoints>) {
    tracing::info!("stopping: closing logs");
    let here = Arc::clone(checkpoints);
    blocking::run(&**env, move || here.begin_closing()).await;
    let closing = |partition: Arc<Partition>| {
        let here = Arc::clone(checkpoints);
        blocking::run(&**env, move || close(&here, &partition))
    };
    let closing: Vec<_> = checkpoints.partitions().all().into_iter().map(closing).collect();
    for one in closing {
        one.await;
    }
}

/// Closes what is still open, and leaves the marker of a clean end in every directory where nothing is left to recover. Blocks.
/// `metadata_is_clean`: the metadata log was closed before, with all of it on the disk.
pub fn stop(checkpoints: &Checkpoints, metadata_is_clean: bool, broker_epoch: BrokerEpoch) {
    checkpoints.begin_closing();
    checkpoints.partitions().all().iter().for_each(|partition| close(checkpoints, partition));
    checkpoints.dirs().iter().for_each(|dir| dir.data.with_journal(Journal::close));
    // Some may have come meanwhile.
    let partitions = checkpoints.partitions().all();
    for (at, dir) in checkpoints.dirs().iter().enumerate().filter(|(_, dir)| !dir.data.is_offline()) {
        let is_closed = partitions
            .iter()
            .filter(|partition| Arc::ptr_eq(&partition.dir, &dir.data))
            .all(|partition| partition.checkpoint().is_none_or(|checkpoint| checkpoint.is_closed));
        // A node that stops before it has opened what a crash left must not vouch for it: the next start would trust
        // a torn tail.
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

fn close(checkpoints: &Checkpoints, partition: &Partition) {
    if let Err(error) = partition.close_cleanly()
        // Else its topic was deleted meanwhile, and the files have gone.
        && checkpoints.partitions().get(partition.topic_id, partition.name.partition).is_some()
    {
        partition.dir.failed(&error);
    }
}
