//! Finds followers that have not fetched for seconds, whatever the cause. They are reported in the log, `/healthz` and
//! the metrics, and their consumers are sent to the leader.
//!
//! A fetcher records what it is waiting for, and a separate task checks those records, so that even a fetcher that
//! hangs is reported. A throttled replica does not count as stalled.

use std::sync::Arc;
use std::time::Duration;

use chronik_types::{ErrorCode, NodeId, TopicPartition};

use super::{ByKey, Inbox, Key};
use crate::replicas::Replicas;

/// A follower is stalled once it has not fetched for this long, beyond `replica.fetch.wait.max.ms`.
const STALLED_AFTER: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Why a partition is not fetched.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum Pause {
    #[error("its last fetch ended with {0}")]
    Error(ErrorCode),
    #[error("its log is not synced yet, or its directory is full or has failed")]
    NotReady,
    #[error("its log is being truncated, or restarted after the end of the remote segments")]
    Rewriting,
    #[error(
        "it must copy its log again, and keep the old one while too few replicas are in sync: free disk space for both"
    )]
    NoRoom,
}

/// The state that a fetcher publishes for stall detection. All times are in `Env::elapsed`.
#[derive(Default)]
pub(super) struct Progress {
    /// The number of partitions that the fetcher replicates.
    pub(super) followed: usize,
    /// When the fetcher began to wait for a response; `None` if no request is outstanding.
    pub(super) unanswered_since: Option<Duration>,
    /// Why the last request failed, if it did.
    pub(super) error: Option<String>,
    paused: ByKey<Paused>,
    /// Whether the current stall has been logged.
    is_logged: bool,
}

/// A partition that has not been fetched since it was first paused.
struct Paused {
    name: TopicPartition,
    since: Duration,
    why: Pause,
}

/// The replicas of one fetcher that have stopped fetching.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The broker that the replicas follow.
    pub leader: NodeId,
    /// The number of stalled replicas.
    pub replicas: usize,
    /// One of the stalled partitions; `None` if the whole fetcher is stalled.
    example: Option<TopicPartition>,
    reason: String,
}

impl Progress {
    pub(super) fn pause(&mut self, key: Key, name: &TopicPartition, why: Pause, now: Duration) {
        self.paused.entry(key).or_insert_with(|| Paused { name: name.clone(), since: now, why }).why = why;
    }

    pub(super) fn resume(&mut self, key: Key) {
        self.paused.swap_remove(&key);
        if self.paused.is_empty() {
            self.paused = ByKey::default();
        }
    }

    /// Returns the replicas that have been waiting since before `limit`.
    fn stall(&self, leader: NodeId, limit: Duration) -> Option<Stall> {
        if self.followed > 0 && self.unanswered_since.is_some_and(|since| since < limit) {
            let reason =
                self.error.as_deref().unwrap_or("the leader has not answered, or the disk is not syncing");
            return Some(Stall { leader, replicas: self.followed, example: None, reason: reason.to_owned() });
        }
        let mut stalled = self.paused.values().filter(|paused| paused.since < limit);
        let first = stalled.next()?;
        let example = Some(first.name.clone());
        Some(Stall { leader, replicas: 1 + stalled.count(), example, reason: first.why.to_string() })
    }
}

/// Returns the time before which a wait must have begun to be a stall.
fn limit(replicas: &Replicas) -> Option<Duration> {
    let wait = Duration::from_millis(replicas.cluster.config.load().replication.wait_ms);
    replicas.cluster.env.elapsed().checked_sub(STALLED_AFTER + wait)
}

fn stall_of(replicas: &Replicas, inbox: &Inbox) -> Option<Stall> {
    inbox.progress.lock().stall(inbox.leader, limit(replicas)?)
}

/// Whether a follower has stopped fetching, so that it cannot know what has been committed since.
pub fn is_stalled(replicas: &Replicas, key: Key) -> bool {
    let inbox = replicas.replication.fetchers.lock().inbox_of(key).cloned();
    let Some((inbox, limit)) = inbox.zip(limit(replicas)) else { return false };
    let progress = inbox.progress.lock();
    let paused_since = progress.paused.get(&key).map(|paused| paused.since);
    progress.unanswered_since.into_iter().chain(paused_since).any(|since| since < limit)
}

/// Wakes the parked consumer fetches on stalled followers, so that the consumers are redirected to the leaders.
fn wake_consumers(replicas: &Replicas) {
    let consumed = replicas.replication.fetchers.lock().consumed.clone();
    for (topic, index) in consumed.into_iter().filter(|key| is_stalled(replicas, *key)) {
        // Skip a partition on a hung disk, because the holder of its lock may be waiting for that disk.
        if let Some(partition) = replicas.partitions.get(topic, index).filter(|it| !it.dir().is_hanging()) {
            partition.wake_fetches();
        }
    }
}

/// Returns the stalls of all fetchers.
pub fn all(replicas: &Replicas) -> Vec<Stall> {
    replicas.replication.inboxes().iter().filter_map(|inbox| stall_of(replicas, inbox)).collect()
}

/// Logs when a stall begins and when it ends, and wakes the consumers of stalled followers. Runs as long as the node.
pub(super) async fn watch(replicas: Arc<Replicas>) {
    loop {
        replicas.cluster.env.sleep(CHECK_INTERVAL).await;
        let mut has_stall = false;
        for inbox in replicas.replication.inboxes() {
            let stall = stall_of(&replicas, &inbox);
            has_stall |= stall.is_some();
            let was_stalled = std::mem::replace(&mut inbox.progress.lock().is_logged, stall.is_some());
            match stall {
                Some(Stall { leader, replicas, example, reason }) if !was_stalled => tracing::warn!(
                    %leader, replicas, partition = example.map(tracing::field::display), reason,
                    "replicas have not fetched from their leader for several seconds, and will leave the in-sync replicas"
                ),
                None if was_stalled => {
                    tracing::info!(leader = %inbox.leader, "replicas fetch from their leader again");
                }
                _ => {}
            }
        }
        if has_stall {
            wake_consumers(&replicas);
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_stall_counts_from_the_first_pause_until_a_fetch_succeeds() {
        let seconds = Duration::from_secs;
        let key = (TopicId::METADATA, PartitionIndex(0));
        let name = TopicPartition::new("t", 0);
        let mut progress = Progress { followed: 3, ..Progress::default() };
        let stalled = |progress: &Progress, limit| {
            progress.stall(NodeId(2), seconds(limit)).map(|stall| stall.replicas)
        };
        progress.pause(key, &name, Pause::NotReady, seconds(10));
        progress.pause(key, &name, Pause::Error(ErrorCode::UnknownTopicId), seconds(20));
        assert_eq!(stalled(&progress, 10), None);
        assert_eq!(stalled(&progress, 11), Some(1));
        progress.resume(key);
        assert_eq!(stalled(&progress, 30), None);
        progress.unanswered_since = Some(seconds(20));
        assert_eq!(stalled(&progress, 30), Some(3));
    }
}
