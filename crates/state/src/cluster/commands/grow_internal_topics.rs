//! The topics of coordinators get more replicas as brokers join, up to Kafka's default of three.
//!
//! A small cluster creates them with as many replicas as it has brokers. Left so, groups and transactions of a cluster that
//! has grown would depend on its first node. A topic whose replication factor is in the controller's configuration is left alone.

use chronik_types::PartitionIndex;

use super::alter_partition_reassignments::reassign;
use super::assignment::Replicas;
use super::{Change, Context, Decision};
use crate::cluster::leadership::Rulebook;
use crate::cluster::{ClusterOptions, ClusterState, Partition, Topic};

const REPLICAS: usize = 3;

/// Each topic, and the key that sets its replication factor.
const TOPICS: [(&str, &str); 2] = [
    ("__consumer_offsets", "offsets.topic.replication.factor"),
    ("__transaction_state", "transaction.state.log.replication.factor"),
];

/// Start reassignments that add the missing replicas. The answer is the number of partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrowInternalTopics;

impl GrowInternalTopics {
    /// Whether asking would change something.
    pub fn is_due(state: &ClusterState, options: &ClusterOptions) -> bool {
        growing(state, options).next().is_some()
    }
}

pub(super) fn decide(context: &Context<'_>, _: GrowInternalTopics) -> Decision<Change, usize> {
    let rulebook = Rulebook::open(context);
    let changes: Vec<Change> = growing(context.state, context.options)
        .filter_map(|(topic, partition, wanted)| reassign(context, &rulebook, topic, partition, &wanted))
        .collect();
    Decision { reply: changes.len(), changes }
}

/// The partitions that can have more replicas, and those that they are to have.
fn growing<'a>(
    state: &'a ClusterState,
    options: &'a ClusterOptions,
) -> impl Iterator<Item = (&'a Topic, (PartitionIndex, &'a Partition), Replicas)> {
    let unset = TOPICS.into_iter().filter(|(_, key)| !options.file.contains_key(*key));
    unset.filter_map(|(name, _)| state.topic_named(name)).flat_map(move |topic| {
        topic.partitions.iter().filter_map(move |(index, partition)| {
            Some((&**topic, (*index, &**partition), more_replicas(state, *index, partition)?))
        })
    })
}

/// Other racks come first; among equals, partitions take turns.
fn more_replicas(state: &ClusterState, index: PartitionIndex, partition: &Partition) -> Option<Replicas> {
    if partition.replicas.len() >= REPLICAS || partition.is_reassigning() || !partition.has_leader() {
        return None;
    }
    let mut replicas: Replicas = partition.replicas.iter().copied().collect();
    let mut free: Vec<_> = state
        .brokers()
        .filter(|broker| broker.is_active() && !broker.is_cordoned() && !replicas.contains(&broker.id))
        .collect();
    let turn = (index.0 as usize).checked_rem(free.len())?;
    free.rotate_left(turn);
    while replicas.len() < REPLICAS && !free.is_empty() {
        let racks: Vec<_> =
            replicas.iter().filter_map(|id| state.broker(*id)).map(|broker| &broker.rack).collect();
        let next = free.iter().position(|broker| !racks.contains(&&broker.rack)).unwrap_or(0);
        replicas.push(free.remove(next).id);
    }
    Some(replicas)
}
