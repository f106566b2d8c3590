//! Secondary indexes and counts of partitions: by broker, and by condition (leaderless, imbalanced, reassigning).
//!
//! The indexes are derived from the partitions and maintained by [`ClusterState::apply`], so states with equal topics
//! have equal indexes. They make the cost of a broker failure proportional to that broker's replicas rather than to the
//! whole cluster, and a count costs nothing to read.

use std::sync::Arc;

use chronik_types::{NodeId, PartitionIndex};
use imbl::OrdMap;

use super::{ClusterState, FIRST_KEY, Partition, PartitionKey, PartitionSet, Topic};

/// A partition, with its topic and index.
pub type Located<'a> = (&'a Arc<Topic>, PartitionIndex, &'a Partition);

/// A broker's share of the cluster's partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerLoad {
    /// The partitions that it has a replica of.
    pub replicas: usize,
    /// The partitions that it leads.
    pub led: usize,
    /// The partitions that it leads and whose ISR lacks a replica.
    pub under_replicated: usize,
}

/// The secondary indexes of partitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Index {
    count: usize,
    /// Brokers without partitions have no entry.
    by_broker: OrdMap<NodeId, OfBroker>,
    leaderless: PartitionSet,
    /// The partitions that are not led by their preferred replica.
    imbalanced: PartitionSet,
    reassigning: PartitionSet,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct OfBroker {
    replicas: PartitionSet,
    led: usize,
    under_replicated: usize,
}

impl Index {
    /// Updates the indexes for a partition that was created, changed or removed.
    pub(super) fn note(&mut self, key: PartitionKey, before: Option<&Partition>, after: Option<&Partition>) {
        self.count = self.count + usize::from(after.is_some()) - usize::from(before.is_some());
        let [old, new] = [before, after].map(|partition| partition.map_or(&[][..], |it| &it.replicas));
        if old != new {
            for gone in old.iter().filter(|node| !new.contains(node)) {
                self.update(*gone, |broker| broker.replicas.remove(key));
            }
            for come in new.iter().filter(|node| !old.contains(node)) {
                self.update(*come, |broker| broker.replicas.insert(key));
            }
        }
        let [old, new] = [before, after].map(|partition| {
            let led = partition.filter(|partition| partition.has_leader())?;
            Some((led.leader, usize::from(led.isr.len() < led.replicas.len())))
        });
        if let Some((leader, under_replicated)) = old.filter(|_| old != new) {
            self.update(leader, |broker| {
                broker.led -= 1;
                broker.under_replicated -= under_replicated;
            });
        }
        if let Some((leader, under_replicated)) = new.filter(|_| old != new) {
            self.update(leader, |broker| {
                broker.led += 1;
                broker.under_replicated += under_replicated;
            });
        }
        let put = |set: &mut PartitionSet, belongs: fn(&Partition) -> bool| match (
            before.is_some_and(belongs),
            after.is_some_and(belongs),
        ) {
            (false, true) => set.insert(key),
            (true, false) => set.remove(key),
            _ => {}
        };
        put(&mut self.leaderless, |partition| !partition.has_leader());
        put(&mut self.imbalanced, |partition| !partition.is_led_by_preferred());
        put(&mut self.reassigning, Partition::is_reassigning);
    }

    fn update(&mut self, id: NodeId, change: impl FnOnce(&mut OfBroker)) {
        let broker = match self.by_broker.get_mut(&id) {
            Some(broker) => broker,
            None => self.by_broker.entry(id).or_default(),
        };
        change(broker);
        if broker.replicas.is_empty() && broker.led == 0 {
            self.by_broker.remove(&id);
        }
    }
}

impl ClusterState {
    /// The number of partitions in the cluster.
    pub fn partition_count(&self) -> usize {
        self.index.count
    }

    /// The number of partitions without a leader.
    pub fn leaderless_count(&self) -> usize {
        self.index.leaderless.len()
    }

    /// The number of partitions that are not led by their preferred replica.
    pub fn imbalanced_count(&self) -> usize {
        self.index.imbalanced.len()
    }

    /// Counts a broker's partitions.
    pub fn load_of(&self, broker: NodeId) -> BrokerLoad {
        self.index.by_broker.get(&broker).map_or_else(BrokerLoad::default, |broker| BrokerLoad {
            replicas: broker.replicas.len(),
            led: broker.led,
            under_replicated: broker.under_replicated,
        })
    }

    /// Whether the broker leads any partition.
    pub fn leads(&self, broker: NodeId) -> bool {
        self.load_of(broker).led > 0
    }

    /// The partitions that a broker has a replica of, sorted by topic id and index.
    pub fn partitions_of(&self, broker: NodeId) -> impl Iterator<Item = Located<'_>> {
        self.partitions_of_any(&[broker], FIRST_KEY)
    }

    /// The partitions from `first` on that any of the brokers has a replica of, sorted by topic id and index.
    pub(crate) fn partitions_of_any<'a>(
        &'a self,
        brokers: &[NodeId],
        first: PartitionKey,
    ) -> impl Iterator<Item = Located<'a>> + use<'a> {
        let brokers = brokers.iter().filter_map(|id| self.index.by_broker.get(id));
        let mut sets: Vec<_> = brokers.map(|broker| broker.replicas.from(first).peekable()).collect();
        self.locate(std::iter::from_fn(move || {
            let least = sets.iter_mut().filter_map(|set| set.peek().copied()).min()?;
            for set in &mut sets {
                set.next_if_eq(&least);
            }
            Some(least)
        }))
    }

    /// The partitions without a leader, sorted by topic id and index.
    pub fn leaderless(&self) -> impl Iterator<Item = Located<'_>> {
        self.leaderless_from(FIRST_KEY)
    }

    pub(crate) fn leaderless_from(&self, first: PartitionKey) -> impl Iterator<Item = Located<'_>> {
        self.locate(self.index.leaderless.from(first))
    }

    /// The partitions that are not led by their preferred replica (the first one), sorted by topic id and index.
    pub fn imbalanced(&self) -> impl Iterator<Item = Located<'_>> {
        self.locate(self.index.imbalanced.iter())
    }

    /// The partitions that are being reassigned, sorted by topic id and index.
    pub fn reassigning(&self) -> impl Iterator<Item = Located<'_>> {
        self.locate(self.index.reassigning.iter())
    }

    fn locate(&self, keys: impl Iterator<Item = PartitionKey>) -> impl Iterator<Item = Located<'_>> {
        let mut last: Option<&Arc<Topic>> = None;
        keys.map(move |(id, index)| {
            last = last.filter(|topic| topic.id == id).or_else(|| self.topics.get(&id));
            let topic = last.expect("the index knows topics that exist");
            (topic, index, topic.partition(index).expect("the index knows partitions that exist"))
        })
    }

    /// For tests: whether the incrementally maintained indexes equal those rebuilt from all partitions.
    #[doc(hidden)]
    pub fn index_is_consistent(&self) -> bool {
        let mut index = Index::default();
        for topic in self.topics() {
            for (at, partition) in &topic.partitions {
                index.note((topic.id, *at), None, Some(partition));
            }
        }
        index == self.index
    }
}
