//! Replication between brokers: this node's followers fetch from their leaders, and its leaders report ISR changes to
//! the controller.
//!
//! Reconcile assigns followers to leaders. Each (leader, fetcher number) has a task with its own connection
//! ([`fetcher`]), and each log directory has its own fetchers, so that a slow disk does not delay the others. One more
//! task proposes ISR changes ([`isr`]), and one reports replica directories ([`directories`]). Leaders are not elected
//! here.
//!
//! A replica that is far behind is handed to a *catch-up fetcher* until it reaches the high watermark. That way its
//! large responses, the leader's cold reads and its own writes do not delay the replicas that producers wait for.

mod additions;
mod answer;
mod copy_again;
mod cut;
mod directories;
mod fetcher;
mod isr;
mod queue;
pub mod session;
mod skip;
pub mod stalls;
mod throttled;

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_config::ReplicationConfig;
use chronik_replica::partition::Partition;
use chronik_replica::schedule::Work;
use chronik_types::lock::Mutex;
use chronik_types::{LeaderEpoch, NodeId, PartitionIndex, PartitionMap, SortedMap, SortedSet, TopicId};
use futures_util::task::AtomicWaker;
use indexmap::{IndexMap, IndexSet};
use uuid::Uuid;

use crate::limits::rate::{Limit, Rate};
use crate::replicas::Replicas;
use throttled::is_listed;

/// A partition, identified by topic id and index.
pub type Key = (TopicId, PartitionIndex);

/// A map that keeps the order of insertion.
type ByKey<T> = IndexMap<Key, T, foldhash::fast::FixedState>;
type Keys = IndexSet<Key, foldhash::fast::FixedState>;

/// Which partitions follow which leader, and what must be reported to the controller.
#[derive(Default)]
pub struct Replication {
    fetchers: Mutex<Fetchers>,
    /// The inboxes of new fetchers whose tasks have not been spawned yet.
    unspawned: Mutex<Vec<Arc<Inbox>>>,
    arrived: AtomicWaker,
    isr: isr::Checks,
    pub(crate) directories: directories::DirectoryReports,
    /// The rate of bytes sent as leader of throttled replicas.
    served: Rate,
    /// The rate of bytes fetched as follower for throttled replicas.
    copied: Rate,
}

/// The running fetchers, by leader and fetcher number.
#[derive(Default)]
struct Fetchers {
    inboxes: SortedMap<(NodeId, u32), Arc<Inbox>>,
    /// The fetcher that each partition is assigned to.
    followed: PartitionMap<Key, (NodeId, u32)>,
    /// The followers that consumers have fetched from.
    consumed: Keys,
}

impl Fetchers {
    fn inbox_of(&self, key: Key) -> Option<&Arc<Inbox>> {
        self.inboxes.get(self.followed.get(&key)?)
    }

    fn release(&mut self, key: Key) {
        let inbox = self.followed.remove(&key).and_then(|fetcher| self.inboxes.get(&fetcher));
        if let Some(inbox) = inbox {
            inbox.put(key, None);
        }
    }
}

/// A fetcher and its catch-up fetcher have numbers that differ in this bit.
const CATCH_UP: u32 = 1 << 31;

/// A command for a fetcher: fetch a partition or, if `None`, stop fetching it.
type FetcherCommand = Option<Assignment>;

struct Assignment {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    /// Whether the partition comes back from a catch-up fetcher.
    has_caught_up: bool,
}

/// A fetcher's pending commands, one per partition, and what it reports back.
struct Inbox {
    leader: NodeId,
    number: u32,
    changes: Mutex<ByKey<FetcherCommand>>,
    /// The partitions that have got their first consumer since the fetcher last looked.
    consumed: Mutex<Keys>,
    woken: AtomicWaker,
    progress: Mutex<stalls::Progress>,
}

impl Inbox {
    fn is_catch_up(&self) -> bool {
        self.number & CATCH_UP != 0
    }

    fn put(&self, key: Key, change: FetcherCommand) {
        self.changes.lock().insert(key, change);
        self.woken.wake();
    }

    fn take(&self) -> ByKey<FetcherCommand> {
        std::mem::take(&mut *self.changes.lock())
    }

    fn poll_changed(&self, cx: &Context<'_>) -> Poll<()> {
        self.woken.register(cx.waker());
        if self.changes.lock().is_empty() && self.consumed.lock().is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    }
}

impl Replication {
    /// Starts fetching the partition from `leader` in `epoch`, replacing any earlier assignment. The fetcher is chosen
    /// from `numbers`, or from their catch-up fetchers if the replica `is_behind`.
    pub(crate) fn follow(
        &self,
        partition: &Arc<Partition>,
        leader: NodeId,
        epoch: LeaderEpoch,
        numbers: Range<u32>,
        is_behind: bool,
    ) {
        let key = (partition.topic_id, partition.name.partition);
        let number =
            (numbers.start + spread(key) % numbers.len() as u32) | if is_behind { CATCH_UP } else { 0 };
        let assignment = Assignment { partition: Arc::clone(partition), epoch, has_caught_up: false };
        self.assign(&mut self.fetchers.lock(), key, (leader, number), assignment);
    }

    /// Hands a partition to its fetcher's catch-up fetcher or back, unless it has been assigned anew meanwhile.
    fn hand_over(&self, from: &Inbox, partition: &Arc<Partition>, epoch: LeaderEpoch) {
        let key = (partition.topic_id, partition.name.partition);
        let mut fetchers = self.fetchers.lock();
        if !from.changes.lock().contains_key(&key) {
            let assignment =
                Assignment { partition: Arc::clone(partition), epoch, has_caught_up: from.is_catch_up() };
            self.assign(&mut fetchers, key, (from.leader, from.number ^ CATCH_UP), assignment);
        }
    }

    fn assign(
        &self,
        fetchers: &mut Fetchers,
        key: Key,
        (leader, number): (NodeId, u32),
        assignment: Assignment,
    ) {
        if fetchers.followed.get(&key).is_some_and(|known| *known != (leader, number)) {
            fetchers.release(key);
        }
        if leader == NodeId::NONE {
            return;
        }
        debug_assert!(
            fetchers.followed.get(&key).is_none_or(|known| *known == (leader, number)),
            "a partition has one fetcher at a time"
        );
        fetchers.followed.insert(&key, (leader, number));
        let inbox = fetchers.inboxes.entry((leader, number)).or_insert_with(|| {
            let inbox = Arc::new(Inbox {
                leader,
                number,
                changes: Mutex::default(),
                consumed: Mutex::default(),
                woken: AtomicWaker::new(),
                progress: Mutex::default(),
            });
            self.unspawned.lock().push(Arc::clone(&inbox));
            self.arrived.wake();
            inbox
        });
        inbox.put(key, Some(assignment));
    }

    /// Stops fetching a partition, because this broker now leads it or no longer hosts it.
    pub(crate) fn release(&self, topic: TopicId, index: PartitionIndex) {
        let mut fetchers = self.fetchers.lock();
        fetchers.consumed.swap_remove(&(topic, index));
        fetchers.release((topic, index));
    }

    /// Records that a follower replica has got its first consumer. Its fetcher then tells the leader at once that it
    /// wants to be notified of high watermark changes.
    pub fn note_consumer(&self, key: Key) {
        let mut fetchers = self.fetchers.lock();
        fetchers.consumed.insert(key);
        if let Some(inbox) = fetchers.inbox_of(key) {
            inbox.consumed.lock().insert(key);
            inbox.woken.wake();
        }
    }

    /// Returns the brokers that this one fetches from.
    pub(crate) fn leaders(&self) -> SortedSet<NodeId> {
        self.fetchers.lock().inboxes.keys().map(|(leader, _)| *leader).collect()
    }

    fn inboxes(&self) -> Vec<Arc<Inbox>> {
        self.fetchers.lock().inboxes.values().cloned().collect()
    }

    /// Removes an idle fetcher, unless new commands have arrived. Returns whether its task may exit.
    fn retire(&self, inbox: &Inbox) -> bool {
        let mut fetchers = self.fetchers.lock();
        let is_idle = inbox.changes.lock().is_empty();
        if is_idle {
            fetchers.inboxes.remove(&(inbox.leader, inbox.number));
        }
        is_idle
    }

    /// Queues a report that the replica is in `directory`.
    pub(crate) fn place(&self, topic: TopicId, index: PartitionIndex, directory: Uuid) {
        self.directories.push((topic, index), directory);
    }

    /// Queues an ISR check for a partition led here, because a follower has caught up or may be lagging.
    pub fn check_isr(&self, partition: &Arc<Partition>) {
        self.isr.push(partition);
    }
}

/// Spreads the partitions of one leader over its fetchers.
fn spread((topic, index): Key) -> u32 {
    let (high, low) = topic.0.as_u64_pair();
    ((high ^ low) as u32).wrapping_add(index.0.unsigned_abs())
}

/// Starts reporting the replicas' directories to the controller. The broker waits for these reports before it asks to
/// be unfenced.
pub(crate) fn start_directory_reports(replicas: &Arc<Replicas>) {
    replicas.cluster.tasks.spawn(directories::run(Arc::clone(replicas)));
}

/// Starts replication: fetchers as they are needed, proposals of in-sync replicas, and the check for lagging
/// replicas.
pub(crate) fn start(replicas: &Arc<Replicas>) {
    let here = Arc::clone(replicas);
    replicas.cluster.tasks.spawn(async move {
        loop {
            let arrived = poll_fn(|cx| {
                here.replication.arrived.register(cx.waker());
                let arrived = std::mem::take(&mut *here.replication.unspawned.lock());
                if arrived.is_empty() { Poll::Pending } else { Poll::Ready(arrived) }
            });
            for inbox in arrived.await {
                here.cluster.tasks.spawn(fetcher::run(Arc::clone(&here), inbox));
            }
        }
    });
    replicas.cluster.tasks.spawn(isr::run(Arc::clone(replicas)));
    replicas.cluster.tasks.spawn(stalls::watch(Arc::clone(replicas)));
    replicas.cluster.tasks.spawn(copy_again::note_in_sync(Arc::clone(replicas)));
    let here = Arc::clone(replicas);
    replicas.cluster.tasks.spawn(async move {
        loop {
            here.cluster.env.sleep((lag_max(&here) / 2).max(Duration::from_millis(1))).await;
            for partition in here.partitions.take(Work::Isr) {
                here.replication.check_isr(&partition);
            }
        }
    });
}

/// Whether the leader replication quota is exceeded; `None` if there is no quota.
pub fn leader_quota_exceeded(replicas: &Replicas) -> Option<bool> {
    let config = replicas.cluster.config.load();
    let limit = limit(&config.replication, config.replication.leader_rate_max)?;
    Some(replicas.replication.served.exceeded_for(limit, replicas.cluster.env.elapsed()).is_some())
}

/// Charges sent bytes to the leader replication quota.
pub fn count_served(replicas: &Replicas, bytes: u64) {
    let windows = replicas.cluster.config.load().replication.quota;
    replicas.replication.served.record(windows, replicas.cluster.env.elapsed(), bytes as f64);
}

/// Whether the partition counts against the leader replication quota.
pub fn is_throttled(replicas: &Replicas, partition: &Partition) -> bool {
    let list = &partition.settings().topic.leader_throttled_replicas;
    !list.is_empty() && is_listed(list, partition.name.partition, replicas.cluster.node_id())
}

fn limit(config: &ReplicationConfig, rate: Option<u64>) -> Option<Limit> {
    Some(Limit::of_bytes(rate?, config.quota))
}

/// `replica.lag.time.max.ms`.
pub fn lag_max(replicas: &Replicas) -> Duration {
    Duration::from_millis(replicas.cluster.config.load().replication.lag_max_ms)
}
