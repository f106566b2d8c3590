//! A broker's shards. The reconcile loop queues leadership changes and topic deletions here, and a separate task
//! applies them in order, so that reconcile never waits.

use std::any::Any;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use chronik_runtime::backoff::Backoff;
use chronik_runtime::suspensions::{Record, Suspect};
use chronik_types::lock::{Mutex, RwLock};
use chronik_types::{
    ErrorCode, LeaderEpoch, Millis, Name, PartitionIndex, SortedMap, TopicId, TopicPartition,
};
use futures_util::task::AtomicWaker;

use chronik_runtime::tasks::Tasks;

use super::{Coordinator, Host, Shard, load};

/// For how long [`Engine::too_small`] reports a change that was refused for its size. Clients retry much sooner, and
/// each refusal renews the report, so it lasts as long as the problem.
const RECENT_MS: u64 = 10_000;

/// The pause before a shard is reloaded after a failed load or append, or after a panic.
const BACKOFF: Backoff = Backoff::from_millis(100, 5000);

/// The panics in one shard that are blamed on one group, transactional id or user.
pub struct Incident {
    /// [`Coordinator::NAME`].
    pub coordinator: &'static str,
    /// [`Coordinator::SUBJECT`].
    pub subject: &'static str,
    pub suspect: Suspect,
    pub record: Record,
}

enum Order {
    /// This broker leads the partition in this epoch.
    Lead(TopicId, PartitionIndex, LeaderEpoch),
    /// This broker no longer leads the partition.
    Resign(PartitionIndex),
    /// The topic is gone.
    Deleted(TopicId, Name),
}

/// The queue of orders that have not been applied yet.
#[derive(Default)]
struct Orders {
    waiting: Mutex<VecDeque<Order>>,
    waker: AtomicWaker,
}

impl Orders {
    fn push(&self, order: Order) {
        self.waiting.lock().push_back(order);
        self.waker.wake();
    }

    async fn next(&self) -> Order {
        poll_fn(|cx| {
            self.waker.register(cx.waker());
            self.waiting.lock().pop_front().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// The shards of all coordinators of this broker.
pub struct Engine {
    tasks: Arc<Tasks>,
    /// Each coordinator's shards, with the name of its topic.
    coordinators: Vec<(&'static str, Box<dyn AnyShards>)>,
}

/// The operations on [`Shards`] that do not depend on the type of their coordinator.
trait AnyShards: Any + Send + Sync {
    fn order(&self, order: Order);
    fn resign_all(&self);
    fn unloadable(&self) -> Vec<TopicPartition>;
    fn too_small(&self, now: Millis) -> Vec<TopicPartition>;
    fn incidents(&self) -> Vec<Incident>;
}

impl Engine {
    /// Creates an engine without coordinators. Its tasks are children of `owner`.
    pub fn new(owner: &Arc<Tasks>) -> Engine {
        Engine { tasks: owner.child(), coordinators: Vec::new() }
    }

    /// Registers the coordinator for an internal topic. The coordinator does nothing until [`start`] is called.
    pub fn add<C: Coordinator>(&mut self, topic: &'static str) {
        let tasks = Arc::clone(&self.tasks);
        let shards = Shards::<C> { shards: RwLock::default(), orders: Orders::default(), tasks };
        self.coordinators.push((topic, Box::new(shards)));
    }

    /// The shards of a coordinator that was added.
    pub fn shards<C: Coordinator>(&self) -> &Shards<C> {
        let mut all = self.coordinators.iter().map(|(_, shards)| &**shards as &dyn Any);
        all.find_map(|shards| shards.downcast_ref()).expect("every coordinator is added when the node boots")
    }

    /// Queues the loading of a shard for a partition that this broker leads. Does nothing if the shard exists in this
    /// epoch, or if the topic has no coordinator.
    pub fn leads(&self, topic: &str, id: TopicId, index: PartitionIndex, epoch: LeaderEpoch) {
        self.order(topic, Order::Lead(id, index, epoch));
    }

    /// Queues the closing of the shard of a partition that this broker does not lead. Does nothing if the topic has no
    /// coordinator.
    pub fn resigns(&self, topic: &str, index: PartitionIndex) {
        self.order(topic, Order::Resign(index));
    }

    /// Notifies all coordinators that a topic was deleted.
    pub fn topic_deleted(&self, id: TopicId, name: &Name) {
        for (_, shards) in &self.coordinators {
            shards.order(Order::Deleted(id, name.clone()));
        }
    }

    /// Returns the partitions that this broker leads and whose logs their coordinator fails to load.
    pub fn unloadable(&self) -> Vec<TopicPartition> {
        self.coordinators.iter().flat_map(|(_, shards)| shards.unloadable()).collect()
    }

    /// Returns the partitions whose coordinator has recently refused a change, because the topic's `max.message.bytes`
    /// is too small for its batch.
    pub fn too_small(&self, now: Millis) -> Vec<TopicPartition> {
        self.coordinators.iter().flat_map(|(_, shards)| shards.too_small(now)).collect()
    }

    /// Returns the panics that the shards remember.
    pub fn incidents(&self) -> Vec<Incident> {
        self.coordinators.iter().flat_map(|(_, shards)| shards.incidents()).collect()
    }

    /// Ends the tasks of all shards, then refuses the requests that still wait.
    pub async fn stop(&self) {
        self.tasks.end().await;
        self.coordinators.iter().for_each(|(_, shards)| shards.resign_all());
    }

    fn order(&self, topic: &str, order: Order) {
        if let Some((_, shards)) = self.coordinators.iter().find(|(name, _)| *name == topic) {
            shards.order(order);
        }
    }
}

/// The shards of one coordinator on this broker.
pub struct Shards<C: Coordinator> {
    shards: RwLock<SortedMap<PartitionIndex, Arc<Shard<C>>>>,
    orders: Orders,
    tasks: Arc<Tasks>,
}

impl<C: Coordinator> AnyShards for Shards<C> {
    fn order(&self, order: Order) {
        self.orders.push(order);
    }

    fn resign_all(&self) {
        let shards = std::mem::take(&mut *self.shards.write());
        for shard in shards.values() {
            shard.resign(ErrorCode::NotCoordinator);
        }
    }

    fn unloadable(&self) -> Vec<TopicPartition> {
        let failed = self.all().into_iter().filter(|shard| shard.is_unloadable.load(Ordering::Relaxed));
        failed.map(|shard| shard.partition().name.clone()).collect()
    }

    fn too_small(&self, now: Millis) -> Vec<TopicPartition> {
        let is_recent = |at: Millis| at.0.abs_diff(now.0) < RECENT_MS;
        let refusing =
            self.all().into_iter().filter(|shard| shard.too_large_at.lock().is_some_and(is_recent));
        refusing.map(|shard| shard.partition().name.clone()).collect()
    }

    fn incidents(&self) -> Vec<Incident> {
        let records = self.all().into_iter().flat_map(|shard| shard.containment.records());
        records
            .map(|(suspect, record)| Incident { coordinator: C::NAME, subject: C::SUBJECT, suspect, record })
            .collect()
    }
}

impl<C: Coordinator> Shards<C> {
    /// The shard of a partition, if this broker leads it and has begun to load it.
    pub fn get(&self, index: PartitionIndex) -> Option<Arc<Shard<C>>> {
        self.shards.read().get(&index).cloned()
    }

    /// Every shard, in the order of their partitions.
    pub fn all(&self) -> Vec<Arc<Shard<C>>> {
        self.shards.read().values().cloned().collect()
    }

    fn resign(&self, index: PartitionIndex) {
        if let Some(shard) = self.shards.write().remove(&index) {
            shard.resign(ErrorCode::NotCoordinator);
        }
    }

    fn is_current(&self, index: PartitionIndex, shard: &Arc<Shard<C>>) -> bool {
        self.shards.read().get(&index).is_some_and(|current| Arc::ptr_eq(current, shard))
    }
}

/// Spawns the task that applies the queued leadership changes and topic deletions, until [`Engine::stop`].
pub fn start<C: Coordinator, B: Host<C>>(broker: &Arc<B>) {
    let owner = Arc::clone(&broker.shards().tasks);
    let broker = Arc::clone(broker);
    owner.spawn(async move {
        loop {
            match broker.shards().orders.next().await {
                Order::Lead(topic, index, epoch) => begin(&broker, topic, index, epoch),
                Order::Resign(index) => broker.shards().resign(index),
                Order::Deleted(id, name) => {
                    for shard in broker.shards().all() {
                        shard.topic_deleted(id, name.clone());
                    }
                }
            }
        }
    });
}

fn begin<C: Coordinator, B: Host<C>>(
    broker: &Arc<B>,
    topic: TopicId,
    index: PartitionIndex,
    epoch: LeaderEpoch,
) {
    let shards = broker.shards();
    let former = shards.get(index);
    if former.as_ref().is_some_and(|shard| shard.epoch() == epoch) {
        return;
    }
    let Some(partition) = broker.partition(topic, index) else { return };
    shards.resign(index);
    let shard = Shard::new(broker.env(), &partition, epoch, &shards.tasks, former.as_deref());
    if let Some(former) = former {
        shard.inherit_from(&former);
    }
    shards.shards.write().insert(index, Arc::clone(&shard));
    let running = Arc::clone(broker);
    shards.tasks.spawn(async move { lead(&running, index, shard).await });
}

/// Runs a partition's shard for as long as this broker leads it. If the shard closes meanwhile (appended records were
/// lost, another broker wrote to the log, or it has panicked), the log is loaded again. A repeated load error is logged
/// only once.
async fn lead<C: Coordinator, B: Host<C>>(broker: &Arc<B>, index: PartitionIndex, mut shard: Arc<Shard<C>>) {
    let mut backoff = BACKOFF;
    let mut last_error = String::new();
    loop {
        match load::load(broker, &shard).await {
            Ok(()) => {
                last_error.clear();
                shard.is_unloadable.store(false, Ordering::Relaxed);
                shard.drive(broker).await;
                if shard.has_unattributed_panic.load(Ordering::Relaxed) {
                    backoff.fail();
                } else {
                    backoff.reset();
                }
            }
            Err(load::LoadError::Partition(code)) => {
                tracing::debug!(partition = %shard.partition().name, %code, "the coordinator stopped loading the \
                    partition: this broker no longer leads it");
                shard.resign(ErrorCode::NotCoordinator);
            }
            Err(error) => {
                let error = error.to_string();
                if error != last_error {
                    tracing::error!(partition = %shard.partition().name, error, "{} cannot be loaded", C::WHAT);
                }
                backoff.fail();
                last_error = error;
                shard.is_unloadable.store(true, Ordering::Relaxed);
                shard.resign(ErrorCode::NotCoordinator);
            }
        }
        if !broker.shards().is_current(index, &shard) {
            return;
        }
        broker.env().sleep(backoff.pause()).await;
        let next =
            Shard::new(broker.env(), shard.partition(), shard.epoch(), &broker.shards().tasks, Some(&shard));
        next.is_unloadable.store(shard.is_unloadable.load(Ordering::Relaxed), Ordering::Relaxed);
        let mut shards = broker.shards().shards.write();
        if !shards.get(&index).is_some_and(|current| Arc::ptr_eq(current, &shard)) {
            return;
        }
        shards.insert(index, Arc::clone(&next));
        drop(shards);
        next.inherit_from(&shard);
        shard = next;
    }
}
