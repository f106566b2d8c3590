//! Raises the replication factor of the coordinators' internal topics as brokers join, up to Kafka's default of three.
//!
//! A small cluster creates these topics with as many replicas as it has brokers. Without this, groups and transactions
//! would still depend on the first node after the cluster has grown. A topic whose replication factor is set in the
//! controller's configuration is left alone.

use chronik_config::RegistryConfig;
use chronik_types::PartitionIndex;

use super::alter_partition_reassignments::reassign;
use super::assignment::Replicas;
use super::{Change, Context, Decision};
use crate::cluster::leadership::TopicRules;
use crate::cluster::{ClusterOptions, ClusterState, Partition, REMOTE_LOG_METADATA_TOPIC, Topic};

const REPLICAS: usize = 3;

/// Each topic, and the key that sets its replication factor. The registry's topic follows the first.
const TOPICS: [(&str, &str); 4] = [
    ("__consumer_offsets", "offsets.topic.replication.factor"),
    ("__transaction_state", "transaction.state.log.replication.factor"),
    ("__share_group_state", "share.coordinator.state.topic.replication.factor"),
    (REMOTE_LOG_METADATA_TOPIC, "rlmm.config.remote.log.metadata.topic.replication.factor"),
];

/// Starts reassignments that add the missing replicas. Replies with the number of partitions reassigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrowInternalTopics;

impl GrowInternalTopics {
    /// Whether the command would change anything.
    pub fn is_due(state: &ClusterState, options: &ClusterOptions) -> bool {
        growing(state, options).next().is_some()
    }
}

pub(super) fn decide(context: &Context<'_>, _: GrowInternalTopics) -> Decision<Change, usize> {
    let topic_rules = TopicRules::open(context);
    let changes: Vec<Change> = growing(context.state, context.options)
        .filter_map(|(topic, partition, wanted)| reassign(context, &topic_rules, topic, partition, &wanted))
        .collect();
    Decision { reply: changes.len(), changes }
}

/// Returns the partitions that can get more replicas, each with its target replicas.
fn growing<'a>(
    state: &'a ClusterState,
    options: &'a ClusterOptions,
) -> impl Iterator<Item = (&'a Topic, (PartitionIndex, &'a Partition), Replicas)> {
    let schemas = RegistryConfig::topic_in(&options.file).map(|topic| (topic, TOPICS[0].1));
    let unset = TOPICS.into_iter().chain(schemas).filter(|(_, key)| !options.file.contains_key(*key));
    unset.filter_map(|(name, _)| state.topic_named(name)).flat_map(move |topic| {
        topic.partitions.iter().filter_map(move |(index, partition)| {
            Some((&**topic, (*index, partition), more_replicas(state, *index, partition)?))
        })
    })
}

/// Picks the target replicas of a partition. Brokers in unused racks are preferred; ties rotate by partition index.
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
