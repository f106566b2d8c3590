//! The leader's side of share groups (KIP-932): share sessions, and the share partitions that they fetch from.
//!
//! A [`queue::Queue`] does the I/O for one [`chronik_replica::share::SharePartition`] state machine. It is created by
//! the first fetch, has one [`task`], and ends with this broker's leadership or some time after its last session. A
//! broker without share consumers has no queues and no tasks.
//!
//! Locks are taken in the order session, registry of queues, queue, inbox. No partition's lock is taken under a queue's.

mod calls;
mod dead_letters;
mod deferred;
mod inbox;
mod load;
mod memory;
pub mod queue;
mod read;
pub mod session;
mod task;
mod waiters;
pub mod write;

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::calls::Handlers;
use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::{SchemaValidator, Service};
use chronik_replica::share::{Counts, Refusal, Rules};
use chronik_runtime::metrics::Page;
use chronik_runtime::shares::SharePartitionUsage;
use chronik_types::lock::Mutex;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, Name, PartitionIndex, SortedMap, TopicId};

use dead_letters::DeadLetters;
use queue::Queue;
use session::Sessions;

/// The most share partitions on a broker.
const QUEUES_MAX: usize = 100_000;
/// The most share partitions on the metrics page. While there are more, share partitions without sessions are closed
/// early.
const NAMED_MAX: usize = 10_000;
/// How long [`Shares::counts`] waits for the share coordinator.
const CHECK_WAIT: Duration = Duration::from_secs(1);

/// A partition of a share session.
pub type PartitionId = (TopicId, PartitionIndex);

/// The share sessions and share partitions of this broker.
pub struct Shares {
    coordinators: Arc<Coordinators>,
    pub sessions: Sessions,
    queues: Mutex<SortedMap<SharePartitionKey, Arc<Queue>>>,
    dead_letters: DeadLetters,
}

/// Returns a refusal with this code and no message.
pub fn refusal(code: ErrorCode) -> Refusal {
    Refusal { code, message: "" }
}

/// Returns the settings that a group's share partitions follow.
pub fn rules(cluster: &Cluster, group: &str) -> Rules {
    let config = cluster.share_group_config(group);
    Rules {
        lock_duration: Duration::from_millis(config.record_lock_duration_ms.unsigned_abs().into()),
        delivery_count_limit: config.delivery_count_limit,
        window: config.record_locks_max,
        read_committed: config.read_committed,
        renew_enabled: config.renew_enabled,
        has_dead_letters: config.dead_letter_topic.is_some(),
        backoff: config.backoff,
        is_ordered_by_key: config.is_ordered_by_key,
        lookahead_max: config.lookahead_records_max,
    }
}

impl Shares {
    pub fn new(coordinators: &Arc<Coordinators>, registry: Option<Arc<dyn SchemaValidator>>) -> Arc<Shares> {
        Arc::new(Shares {
            coordinators: Arc::clone(coordinators),
            sessions: Sessions::default(),
            queues: Mutex::default(),
            dead_letters: DeadLetters::new(&coordinators.replicas, registry),
        })
    }

    /// Returns a share partition, if it is in memory.
    pub fn queue(&self, key: &SharePartitionKey) -> Option<Arc<Queue>> {
        self.queues.lock().get(key).cloned()
    }

    /// Returns the counts of a share partition that is loaded here. Loads nothing. If it has no sessions, an
    /// administrator may have altered its offsets, so its stored state is checked first.
    pub async fn counts(&self, key: &SharePartitionKey) -> Option<Counts> {
        let queue = self.queue(key)?;
        if let Some(wait) = queue.check_if_unused() {
            (self.cluster().wait_for(&wait, CHECK_WAIT).await == ErrorCode::None).then_some(())?;
        }
        queue.counts()
    }

    /// Has the group's share partitions check their stored state before they deliver another record.
    fn check_states(&self, group: &str) {
        let first =
            SharePartitionKey { group: group.into(), topic: TopicId::ZERO, partition: PartitionIndex(0) };
        let queues: Vec<Arc<Queue>> = {
            let all = self.queues.lock();
            let of_group = all.range(first..).take_while(|(key, _)| *key.group == *group);
            of_group.map(|(_, queue)| Arc::clone(queue)).collect()
        };
        for queue in queues {
            queue.change(|state, _| state.wants_check = true);
        }
    }

    /// Lets the locks of a group, or of all groups, time out now. Returns the number of records that were held.
    pub fn expire_locks(&self, group: Option<&str>) -> u64 {
        let queues: Vec<Arc<Queue>> = self.queues.lock().values().cloned().collect();
        let expire =
            |queue: &Arc<Queue>| queue.change(|state, now| Some(state.machine.as_mut()?.time_out(now)));
        let of_group = queues.iter().filter(|queue| group.is_none_or(|group| *queue.key.group == *group));
        of_group.filter_map(expire).sum()
    }

    fn cluster(&self) -> &Arc<Cluster> {
        &self.coordinators.cluster
    }

    /// Returns a share partition, and begins to load it if it is not in memory.
    ///
    /// Errors: this broker does not lead the partition, or has too many share partitions.
    fn open(self: &Arc<Self>, key: SharePartitionKey, principal: &Name) -> Result<Arc<Queue>, Refusal> {
        let replicas = &self.coordinators.replicas;
        let source = replicas
            .led_partition_by_id(&self.cluster().image(), key.topic, key.partition)
            .map_err(refusal)?;
        let epoch = source.leader_epoch();
        source.check_leads(epoch).map_err(refusal)?;
        let mut queues = self.queues.lock();
        if let Some(queue) = queues.get(&key).filter(|queue| !queue.is_closed()) {
            return Ok(Arc::clone(queue));
        }
        if queues.len() >= QUEUES_MAX {
            let message = "This broker has too many share partitions. Spread the groups over more brokers.";
            return Err(Refusal { code: ErrorCode::UnknownServerError, message });
        }
        let memory = memory::Memory::new(&self.cluster().budget, principal);
        let queue = Queue::new(key.clone(), source, epoch, &self.coordinators, memory);
        queues.insert(key, Arc::clone(&queue));
        drop(queues);
        self.cluster().tasks.spawn(task::run(Arc::clone(self), Arc::clone(&queue), principal.clone()));
        Ok(queue)
    }

    /// Forgets a share partition that has closed, unless its successor has taken its place.
    fn remove(&self, queue: &Arc<Queue>) {
        let mut queues = self.queues.lock();
        if queues.get(&queue.key).is_some_and(|known| Arc::ptr_eq(known, queue)) {
            queues.remove(&queue.key);
        }
    }

    fn is_crowded(&self) -> bool {
        self.queues.lock().len() > NAMED_MAX
    }
}

/// A fetch starts the task of a share partition, so there is nothing to plan.
impl Service for Shares {
    fn calls(self: Arc<Self>, handlers: &mut Handlers) {
        calls::add_handlers(&self, handlers);
    }

    fn metrics(&self) -> Page {
        let metrics = &self.coordinators.replicas.metrics.shares;
        let (count, named): (usize, Vec<Arc<Queue>>) = {
            let queues = self.queues.lock();
            (queues.len(), queues.values().take(NAMED_MAX).cloned().collect())
        };
        metrics.sessions.set(self.sessions.count() as i64);
        metrics.partitions.set(count as i64);
        let usage = named.iter().filter_map(|queue| {
            let Counts { waiting, acquired, redelivered, archiving, dead, .. } = queue.counts()?;
            let status = queue.status().unwrap_or_default();
            Some(SharePartitionUsage {
                group: queue.key.group.clone(),
                partition: queue.source.name.clone(),
                waiting,
                paused: status.paused,
                blocked: status.blocked,
                blocked_keys: status.blocked_keys,
                failing_keys: status.failing_keys,
                lookahead_max: status.lookahead_max,
                in_flight: acquired,
                redelivered,
                archiving,
                dead,
            })
        });
        *metrics.usage.lock() = usage.collect();
        Page::default()
    }
}
