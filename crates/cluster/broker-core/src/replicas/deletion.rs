//! Deletes the files of replicas that left this broker. All logs that one image removes are renamed together, and
//! deleted after a delay.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_log::LogError;
use chronik_replica::dirs::Dir;
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_types::permit::Permit;
use chronik_types::{SortedSet, TopicPartition};
use uuid::Uuid;

use super::reconcile::Reconcile;

/// The logs of one directory that are deleted together.
#[derive(Default)]
pub(crate) struct PendingDeletion {
    names: SortedSet<TopicPartition>,
    /// The total size of the logs that were open when they were deleted. The size of the others is unknown.
    pub(super) bytes: u64,
}

impl Reconcile {
    /// Queues a log that is not open for deletion.
    pub(super) fn delete_files(&mut self, at: usize, name: &TopicPartition, _: &Permit) {
        self.pending_deletions.entry(at).or_default().names.insert(name.clone());
    }

    /// Renames the folders of all logs queued for deletion, and removes them after the broker's delay
    /// (`LogManager.asyncDelete`). If the node stops first, its next start removes them.
    ///
    /// On a full disk it may be impossible to record the deletion in the journal. The logs are then removed anyway, to
    /// make room, but stay queued so that their names are not reused yet.
    pub(super) fn start_deletions(&mut self) {
        let delay_ms = self.plain.topic.file_delete_delay_ms;
        for (at, PendingDeletion { names, bytes }) in std::mem::take(&mut self.pending_deletions) {
            let dir = &self.dirs[at];
            for name in &names {
                dir.entries.lock().remove(name);
            }
            let unique = || names.iter().map(|name| (name.clone(), Uuid::from_u128(self.env.random())));
            let mut marked = dir.log_dir.mark_all_deleted(unique());
            let is_full = marked.as_ref().is_err_and(LogError::is_disk_full);
            if let Err(error) = &marked
                && is_full
            {
                dir.data.failed(error);
                marked = dir.log_dir.mark_all_deleted_without_room(unique());
            }
            match marked {
                Ok(paths) if paths.is_empty() => {}
                Ok(paths) => self.free_later(delay_ms, at, paths, bytes),
                Err(error) => {
                    dir.has_unknown_folders.store(true, Ordering::Relaxed);
                    dir.data.failed(&error);
                }
            }
            if is_full {
                dir.awaits_room.store(true, Ordering::Release);
                self.pending_deletions.insert(at, PendingDeletion { names, bytes: 0 });
            }
        }
    }

    /// Whether a deleted log still has this name in the directory with index `at`.
    pub(super) fn awaits_deletion(&self, at: usize, name: &TopicPartition) -> bool {
        self.pending_deletions.get(&at).is_some_and(|pending| pending.names.contains(name))
    }

    /// Removes, in the background, the folders and files that were found marked as deleted at startup.
    pub(super) fn remove_leftovers(&self) {
        for (at, dir) in self.dirs.iter().enumerate() {
            let paths = std::mem::take(&mut *dir.deleted.lock());
            if !paths.is_empty() {
                self.remove_later(0, at, paths);
            }
        }
    }

    pub(super) fn remove_later(&self, delay_ms: u64, at: usize, paths: Vec<PathBuf>) {
        self.free_later(delay_ms, at, paths, 0);
    }

    /// Like [`Reconcile::remove_later`], but reports `bytes` as free space until the files are gone. Otherwise the
    /// balancer would move more replicas off a disk that it has already relieved.
    pub(super) fn free_later(&self, delay_ms: u64, at: usize, paths: Vec<PathBuf>, bytes: u64) {
        self.dirs[at].removed_bytes.fetch_add(bytes, Ordering::Relaxed);
        let env = Arc::clone(&self.env);
        let dirs = Arc::clone(&self.dirs);
        self.tasks.spawn(async move {
            env.sleep(Duration::from_millis(delay_ms)).await;
            for path in paths {
                let dirs = Arc::clone(&dirs);
                // Delete one at a time: no request waits for this, and other work needs the disk.
                blocking::run_as(&*env, Urgency::Maintenance, move || remove(&dirs[at], &path)).await;
            }
            dirs[at].removed_bytes.fetch_sub(bytes, Ordering::Relaxed);
        });
    }
}

/// Removes a folder or a file that is marked as deleted. Blocks.
pub(super) fn remove(dir: &Dir, path: &Path) {
    if dir.data.is_full() {
        dir.log_dir.empty_segments(path);
    }
    if let Err(error) = dir.log_dir.remove(path) {
        tracing::warn!(path = %path.display(), %error, "files of a deleted log were not removed");
    }
}
