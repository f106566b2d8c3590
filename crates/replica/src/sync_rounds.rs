//! Group commit across the logs of a directory. Syncs run in rounds, and each round covers all logs that were queued
//! during the previous one.
//!
//! Each sync flushes the disk's cache, and two concurrent syncs take as long as two sequential ones. So a queue runs
//! one round at a time, and the cost of durability hardly grows with the number of partitions and connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_log::{SyncJob, Synced};
use parking_lot::{Mutex, MutexGuard};

/// Up to this many logs are synced file by file, not with one sync of the whole file system.
pub const FEW: usize = 3;

/// The owner of a log that takes part in sync rounds.
pub trait Owner: Send + Sync {
    /// Takes the log's sync lock, which is held from before the sync until [`Owner::synced`] has returned. Closing the
    /// log waits for it.
    fn sync_lock(&self) -> MutexGuard<'_, ()>;

    /// Whether the log is copied from a leader.
    fn is_follower(&self) -> bool;

    /// Handles the outcome of a sync. Returns a job for data appended meanwhile, if it should be synced next.
    fn synced(&self, synced: Synced) -> Option<SyncJob>;
}

/// A log's owner and its pending sync job.
pub type Unsynced = (Arc<dyn Owner>, SyncJob);

/// The queue for a directory's next sync round. `T` is a log with its sync job.
#[derive(Debug)]
pub struct SyncRounds<T> {
    waiting: Mutex<Waiting<T>>,
    /// Syncs of single logs in progress.
    single: AtomicUsize,
}

#[derive(Debug)]
struct Waiting<T> {
    is_running: bool,
    logs: Vec<T>,
}

impl<T> Default for SyncRounds<T> {
    fn default() -> Self {
        let waiting = Waiting { is_running: false, logs: Vec::new() };
        SyncRounds { waiting: Mutex::new(waiting), single: AtomicUsize::new(0) }
    }
}

impl<T> SyncRounds<T> {
    /// Queues logs for the next round. Returns true if no thread is running rounds, in which case the caller must.
    #[must_use]
    pub fn join(&self, logs: impl IntoIterator<Item = T>) -> bool {
        let mut waiting = self.waiting.lock();
        waiting.logs.extend(logs);
        !std::mem::replace(&mut waiting.is_running, true)
    }

    /// Takes the logs for the next round. Returns `None` if the queue is empty; the caller then stops, and the next
    /// thread to join runs the rounds.
    pub fn next(&self) -> Option<Vec<T>> {
        let mut waiting = self.waiting.lock();
        assert!(waiting.is_running, "only the caller that was chosen to run the rounds takes one");
        waiting.is_running = !waiting.logs.is_empty();
        waiting.is_running.then(|| std::mem::take(&mut waiting.logs))
    }

    /// Whether there are logs for another round.
    pub fn is_awaited(&self) -> bool {
        !self.waiting.lock().logs.is_empty()
    }

    /// Whether a log should join a round instead of syncing alone, because a round or several single syncs are running.
    pub fn is_crowded(&self) -> bool {
        self.single.load(Ordering::Relaxed) >= FEW || self.waiting.lock().is_running
    }

    /// Runs the sync of a single log.
    pub fn alone<R>(&self, sync: impl FnOnce() -> R) -> R {
        self.single.fetch_add(1, Ordering::Relaxed);
        let result = sync();
        self.single.fetch_sub(1, Ordering::Relaxed);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_has_all_that_came_during_the_one_before() {
        let rounds = SyncRounds::default();
        assert!(rounds.join([1]));
        assert_eq!(rounds.next(), Some(vec![1]));
        assert!(!rounds.join([2, 3]) && !rounds.join([4]) && rounds.is_crowded());
        assert_eq!(rounds.next(), Some(vec![2, 3, 4]));
        assert_eq!(rounds.next(), None);
        assert!(!rounds.is_crowded() && rounds.join([5]));
    }

    #[test]
    fn many_single_syncs_make_a_crowd() {
        let rounds = SyncRounds::<()>::default();
        rounds.alone(|| rounds.alone(|| assert!(!rounds.is_crowded())));
        rounds.alone(|| rounds.alone(|| rounds.alone(|| assert!(rounds.is_crowded()))));
        assert!(!rounds.is_crowded());
    }
}
