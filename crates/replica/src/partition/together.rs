//! Syncs of many partitions at once.
//!
//! Each file that is synced alone costs a commit of the file system's journal; `syncfs` makes do with one for all of them. Where that
//! pays, the partitions that wait for a log directory are synced so, in rounds ([`crate::sync_rounds`]): the price of durability
//! hardly grows with their number ([`chronik_log::disk::FileSystem`] measures which way is cheaper).

use std::sync::Arc;

use chronik_log::SyncJob;
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::wait::Wait;

use super::Partition;
use super::sync::{INLINE_SYNC_BYTES, SyncOutcome};
use crate::data_dir::DataDir;
use crate::sync_rounds::{FEW, Owner, Unsynced};

/// Those of one directory that are synced together.
struct Group {
    dir: Arc<DataDir>,
    logs: Vec<Unsynced>,
    bytes: u64,
    is_awaited: bool,
}

/// As [`Partition::sync`] for each. Returns those for which the caller should call again when it is next woken.
pub fn sync_together(partitions: Vec<Arc<Partition>>, env: &Arc<dyn Env>) -> Vec<Arc<Partition>> {
    if partitions.len() <= FEW {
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
                let dir = &partition.dir;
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
        sync_in_rounds(&dir, logs, urgency, env);
    }
    later
}

/// As [`Partition::make_durable`] for each: what is to be waited for.
pub fn make_durable_together(partitions: Vec<Arc<Partition>>, env: &Arc<dyn Env>) -> Vec<Arc<Wait>> {
    if partitions.len() <= FEW {
        let inline = partitions.len() == 1;
        return partitions.iter().filter_map(|partition| partition.make_durable(env, inline)).collect();
    }
    let waits = partitions.iter().filter_map(|partition| partition.await_durable()).collect();
    // A running sync continues with what is awaited.
    let _ = sync_together(partitions, env);
    waits
}

/// Has the logs synced in the directory's next round. With [`Urgency::Inline`] that is over on return if no round was running.
pub(super) fn sync_in_rounds(dir: &Arc<DataDir>, logs: Vec<Unsynced>, urgency: Urgency, env: &Arc<dyn Env>) {
    if dir.rounds.join(logs) {
        let (dir, after) = (Arc::clone(dir), Arc::clone(env));
        env.block(urgency, Box::new(move || run(&dir, urgency, &after)));
    }
}

/// Runs the rounds of a directory until nobody waits. Who has other things to do runs one, and leaves the rest to another thread.
fn run(dir: &Arc<DataDir>, urgency: Urgency, env: &Arc<dyn Env>) {
    while let Some(logs) = dir.rounds.next() {
        let more = run_round(dir, logs);
        // The caller is the one who runs them.
        let _ = dir.rounds.join(more);
        if urgency == Urgency::Inline && dir.rounds.is_awaited() {
            let (dir, after) = (Arc::clone(dir), Arc::clone(env));
            let rest = move || run(&dir, Urgency::Background, &after);
            return env.block(Urgency::Background, Box::new(rest));
        }
    }
}

/// Syncs the logs. Returns what has been appended to them meanwhile.
fn run_round(dir: &DataDir, logs: Vec<Unsynced>) -> Vec<Unsynced> {
    let (owners, jobs): (Vec<Arc<dyn Owner>>, Vec<SyncJob>) = logs.into_iter().unzip();
    // Closing a log reports a failed write.
    let _turns: Vec<_> = owners.iter().map(|owner| owner.turn()).collect();
    let ended = owners.iter().zip(SyncJob::run_together(jobs, dir.whole.as_deref()));
    ended.filter_map(|(owner, synced)| Some((Arc::clone(owner), owner.synced(synced)?))).collect()
}
