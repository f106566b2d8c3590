//! Syncs many partitions together.

use std::sync::Arc;

use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::wait::Wait;

use super::Partition;
use super::rounds::sync_in_rounds;
use super::sync::{INLINE_SYNC_BYTES, SyncOutcome};
use crate::data_dir::DataDir;
use crate::sync_rounds::{FEW, Unsynced};

/// The logs of one directory that are synced together.
struct Group {
    dir: Arc<DataDir>,
    logs: Vec<Unsynced>,
    bytes: u64,
    is_awaited: bool,
}

/// Like [`Partition::sync`] for each partition. Returns the partitions for which the caller should call again when it
/// is next woken.
pub fn sync_together(partitions: Vec<Arc<Partition>>, env: &Arc<dyn Env>) -> Vec<Arc<Partition>> {
    if are_better_alone(&partitions) {
        return partitions.into_iter().filter(|partition| partition.sync(env)).collect();
    }
    let now = env.now();
    let mut later = Vec::new();
    let mut groups: Vec<Group> = Vec::new();
    for partition in partitions {
        match partition.begin_sync(now) {
            SyncOutcome::Nothing => {}
            SyncOutcome::Later => later.push(partition),
            SyncOutcome::Job { job, bytes, is_awaited } => {
                let dir = &*partition.dir();
                let at = groups.iter().position(|group| Arc::ptr_eq(&group.dir, dir)).unwrap_or_else(|| {
                    groups.push(Group {
                        dir: Arc::clone(dir),
                        logs: Vec::new(),
                        bytes: 0,
                        is_awaited: false,
                    });
                    groups.len() - 1
                });
                groups[at].bytes += bytes;
                groups[at].is_awaited |= is_awaited;
                groups[at].logs.push((partition, job));
            }
        }
    }
    for Group { dir, logs, bytes, is_awaited } in groups {
        let is_quick = bytes <= INLINE_SYNC_BYTES && is_awaited;
        let urgency = if is_quick { Urgency::Inline } else { Urgency::Background };
        sync_in_rounds(&dir, logs, dir.limit(urgency), env);
    }
    later
}

/// Like [`Partition::make_durable`] for each partition. Returns the waits.
pub fn make_durable_together(partitions: Vec<Arc<Partition>>, env: &Arc<dyn Env>) -> Vec<Arc<Wait>> {
    if are_better_alone(&partitions) {
        let inline = partitions.len() == 1;
        return partitions.iter().filter_map(|partition| partition.make_durable(env, inline)).collect();
    }
    let waits = partitions.iter().filter_map(|partition| partition.await_durable()).collect();
    // Partitions with a running sync need no retry: that sync is followed by another for the new waits.
    let _ = sync_together(partitions, env);
    waits
}

fn are_better_alone(partitions: &[Arc<Partition>]) -> bool {
    let is_large = |partition: &Arc<Partition>| partition.state.lock().dirty_bytes > INLINE_SYNC_BYTES;
    partitions.len() == 1 || partitions.len() <= FEW && partitions.iter().any(is_large)
}
