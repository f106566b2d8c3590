//! Removes the kept logs of deleted topics early: when they exceed `chronik.topic.undelete.bytes`, and before a disk is
//! full. When the size limit is exceeded, the topics that were deleted first keep their logs, as far as they fit. When
//! a disk is filling up, the largest topic is removed first, so that the fewest topics are lost.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_log::{KeptFolder, LogDir, LogError};
use chronik_types::TopicId;
use chronik_types::permit::{Deletion, Permit, Reason};

use super::{KeptLog, KeptLogs};
use crate::replicas::{Replicas, deletion};

/// The interval between checks, while any topic is kept.
const INTERVAL: Duration = Duration::from_millis(500);
/// Kept logs are removed when a disk's free space is below both this and a tenth of the disk's size.
const HEADROOM_BYTES: u64 = 5 << 30;
/// The headroom at startup. It is small, because the node does not know yet which logs an undelete needs.
const START_HEADROOM_BYTES: u64 = 16 << 20;

impl KeptLogs {
    fn bytes(&self) -> u64 {
        self.logs.iter().map(|log| log.bytes).sum()
    }
}

/// Enforces the size limit and the disks' headroom for as long as the node runs.
pub(crate) async fn watch_space(replicas: Arc<Replicas>) {
    let cluster = &replicas.cluster;
    loop {
        cluster.image_where(|image| image.state.kept_ids().next().is_some()).await;
        cluster.env.sleep(INTERVAL).await;
        let here = Arc::clone(&replicas);
        cluster.run_maintenance(move || enforce(&here)).await;
    }
}

/// Removes the kept logs in the directory `full`, and in all other directories that are short of space, since those may
/// share its disk. Returns whether any log was removed. Blocks.
pub(crate) fn give_up_all(replicas: &Replicas, full: usize) -> bool {
    if replicas.dirs.iter().all(|dir| dir.removed_bytes.load(Ordering::Relaxed) == 0) {
        return false;
    }
    let short = short_dirs(replicas);
    let ids: Vec<_> = replicas.reconcile.lock().kept.keys().copied().collect();
    let mut has_removed = false;
    for id in ids {
        has_removed |=
            remove(replicas, id, Reason::DiskFull, |log| log.dir == full || short.contains(&log.dir));
    }
    has_removed
}

/// Removes kept folders until the node has room to start.
pub(crate) fn make_room_to_start(dir: &LogDir, kept: &mut Vec<PathBuf>) -> Result<(), LogError> {
    while let Some(path) = kept.pop_if(|_| is_short(dir, START_HEADROOM_BYTES)) {
        let Some(folder) = KeptFolder::parse(&path) else { continue };
        tracing::warn!(path = %path.display(), "the disk is full: a log of a deleted topic is removed early");
        let unique = folder.topic_id.0;
        let permit = Permit::require(Deletion::of_topic(Reason::DiskFull, &folder.topic, folder.topic_id));
        dir.remove(&folder.give_up(dir, unique, &permit))?;
    }
    Ok(())
}

/// Enforces the size limit and the disks' headroom once. Blocks.
pub(crate) fn enforce(replicas: &Replicas) {
    let bytes_max = replicas.cluster.config().undelete.bytes_max;
    let now = replicas.cluster.env.elapsed();
    let reconcile = replicas.reconcile.lock();
    let unneeded = reconcile.kept.iter().filter(|(_, kept)| kept.needed_until <= now);
    let mut topics: Vec<_> = unneeded.map(|(id, kept)| (*id, kept.deleted_at, kept.bytes())).collect();
    drop(reconcile);
    topics.sort_by_key(|&(_, deleted_at, _)| deleted_at);
    let mut left = bytes_max;
    for &(id, _, bytes) in &topics {
        if bytes <= left {
            left -= bytes;
        } else {
            remove(replicas, id, Reason::KeptSize, |_| true);
        }
    }
    topics.sort_by_key(|&(.., bytes)| bytes);
    for (id, ..) in topics.into_iter().rev() {
        let short = short_dirs(replicas);
        if short.is_empty() {
            return;
        }
        remove(replicas, id, Reason::DiskFull, |log| short.contains(&log.dir));
    }
}

fn short_dirs(replicas: &Replicas) -> Vec<usize> {
    let usable = replicas.dirs.iter().enumerate().filter(|(_, dir)| !dir.data.is_unusable());
    usable
        .filter(|(_, dir)| dir.data.is_full() || is_short(&dir.log_dir, HEADROOM_BYTES))
        .map(|(at, _)| at)
        .collect()
}

fn is_short(dir: &LogDir, headroom_bytes: u64) -> bool {
    dir.space().is_ok_and(|space| space.available_bytes < headroom_bytes.min(space.total_bytes / 10))
}

/// Removes the chosen logs of a kept topic, and returns whether there were any. Blocks, but releases the reconcile lock
/// before it deletes the files.
fn remove(replicas: &Replicas, id: TopicId, reason: Reason, is_chosen: impl Fn(&KeptLog) -> bool) -> bool {
    let mut reconcile = replicas.reconcile.lock();
    let kept = reconcile.kept.get(&id).filter(|kept| kept.logs.iter().any(|log| is_chosen(log)));
    let permit = kept.and_then(|kept| reconcile.permit(reason, &kept.topic, id));
    let Some((permit, kept)) = permit.zip(reconcile.kept.get_mut(&id)) else { return false };
    let logs = kept.logs.extract_if(.., |log| is_chosen(log)).map(|log| (log, &permit)).collect();
    let given_up = reconcile.give_up(logs);
    drop(reconcile);
    for (at, (paths, bytes)) in &given_up {
        tracing::warn!(topic_id = %id, logs = paths.len(), bytes, reason = reason.text(), "logs of a deleted topic are removed early");
        for path in paths {
            deletion::remove(&replicas.dirs[*at], path);
        }
    }
    !given_up.is_empty()
}
