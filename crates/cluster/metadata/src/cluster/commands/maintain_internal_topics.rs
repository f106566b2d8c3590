//! Keeps each internal topic in line with its [`InternalTopic`] definition as brokers join and leave.
//!
//! - A topic gets the pinned settings that it lacks, for example because Kafka created it.
//! - A small cluster creates the topics with as many replicas as it has brokers. They grow to Kafka's default of three
//!   as brokers join, or groups and transactions would still depend on the first node. A topic whose replication factor
//!   is set in the controller's configuration is left alone.
//! - `__meta` is hidden from topic listings, so no tool reassigns it. This command moves it off unregistered and
//!   cordoned brokers. If its records were lost with unregistered brokers, it is deleted and later created again.

use chronik_config::{Lookup, NoOverrides};
use chronik_planner::extend;
use chronik_types::{NodeId, PartitionIndex};

use super::alter_configs::record;
use super::alter_partition_reassignments::reassign;
use super::assignment::Replicas;
use super::{Change, Context, Decision};
use crate::cluster::leadership::TopicRules;
use crate::cluster::{
    ClusterOptions, ClusterState, ConfigResource, InternalTopic, META_TOPIC, Partition, Topic,
};
use crate::records::RemoveTopicRecord;

const REPLICAS: usize = 3;

/// Updates the internal topics' settings and replicas where needed. Replies with the number of records written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaintainInternalTopics {
    /// Whether the controller is a broker too. Otherwise it does not know the replication factors that the brokers
    /// configure, and only `__meta` grows.
    pub is_broker: bool,
}

/// One thing to do for a topic.
enum Step<'a> {
    Set { key: &'static str, value: &'static str },
    Reassign { index: PartitionIndex, partition: &'a Partition, replicas: Replicas },
    Delete,
}

impl MaintainInternalTopics {
    /// Whether the command would change anything.
    pub fn is_due(self, state: &ClusterState, options: &ClusterOptions) -> bool {
        !self.steps(state, options).is_empty()
    }

    fn steps<'a>(self, state: &'a ClusterState, options: &ClusterOptions) -> Vec<(&'a Topic, Step<'a>)> {
        let mut steps = Vec::new();
        for (name, row) in InternalTopic::all(&options.file) {
            let Some(topic) = state.topic_named(name).map(|topic| &**topic) else { continue };
            let overrides = state.config(&ConfigResource::topic(topic.name.clone()));
            let overrides: &dyn Lookup = overrides.map_or(&NoOverrides, |overrides| overrides);
            let missing = row.missing_settings(overrides).into_iter();
            let is_feed = name == META_TOPIC;
            if is_feed && missing.len() > 0 {
                // The controller always creates `__meta` with these settings, so a user created this one under Kafka.
                continue;
            }
            if is_feed && topic.partitions.values().all(|partition| is_lost(state, partition)) {
                steps.push((topic, Step::Delete));
                continue;
            }
            let is_exposed =
                chronik_types::planted!(ExposeCatalog) && name == crate::cluster::REMOTE_LOG_METADATA_TOPIC;
            if !is_exposed {
                steps.extend(missing.map(|(key, value)| (topic, Step::Set { key, value })));
            }
            if row.replication_factor_key.is_some_and(|key| !self.is_broker || options.file.contains_key(key))
            {
                continue;
            }
            for (&index, partition) in &topic.partitions {
                if let Some(replicas) = target(state, index, partition, is_feed) {
                    steps.push((topic, Step::Reassign { index, partition, replicas }));
                }
            }
        }
        steps
    }
}

pub(super) fn decide(context: &Context<'_>, command: MaintainInternalTopics) -> Decision<Change, usize> {
    let topic_rules = TopicRules::open(context);
    let change = |(topic, step): (&Topic, Step<'_>)| match step {
        Step::Set { key, value } => {
            Some(record(&ConfigResource::topic(topic.name.clone()), key, Some(value.into())))
        }
        Step::Reassign { index, partition, replicas } => {
            reassign(context, &topic_rules, topic, index, partition, &replicas)
        }
        Step::Delete => Some(Change::new(RemoveTopicRecord { topic_id: topic.id, ..Default::default() })),
    };
    let changes: Vec<Change> =
        command.steps(context.state, context.options).into_iter().filter_map(change).collect();
    Decision { reply: changes.len(), changes }
}

/// Whether some of the partition's brokers are unregistered, and none that could lead it is left.
fn is_lost(state: &ClusterState, partition: &Partition) -> bool {
    let is_gone = |id: &NodeId| state.broker(*id).is_none();
    let mut eligible = partition.replicas.iter().filter(|id| partition.was_in_sync(**id));
    !partition.has_leader() && partition.replicas.iter().any(is_gone) && eligible.all(is_gone)
}

/// Picks the replicas that a partition should have, or returns `None` if it needs no change. If `moves` is true,
/// replicas on unregistered brokers are dropped, and those on cordoned brokers are replaced where another broker is
/// available.
fn target(
    state: &ClusterState,
    index: PartitionIndex,
    partition: &Partition,
    moves: bool,
) -> Option<Replicas> {
    let is_registered = |id: &NodeId| state.broker(*id).is_some();
    let awaits_gone = moves && !partition.rare.adding_replicas.iter().all(is_registered);
    if !moves && partition.replicas.len() >= REPLICAS
        || partition.is_reassigning() && !awaits_gone
        || !partition.has_leader()
    {
        return None;
    }
    let stays = |id: &NodeId| !moves || state.broker(*id).is_some_and(|broker| !broker.is_cordoned());
    let mut replicas: Replicas = partition.replicas.iter().copied().filter(stays).collect();
    let wanted = REPLICAS.max(partition.replicas.len());
    if replicas.len() < wanted {
        replicas =
            extend(&replicas, wanted, &state.planned_brokers(), index.0 as usize).into_iter().collect();
    }
    for &cordoned in partition.replicas.iter().filter(|id| is_registered(id) && !stays(id)) {
        if replicas.len() < wanted {
            replicas.push(cordoned);
        }
    }
    let is_same = replicas.len() == partition.replicas.len()
        && replicas.iter().all(|id| partition.replicas.contains(id));
    (!is_same).then_some(replicas)
}
