//! Changes to a partition's leader, ISR and eligible leader replicas (ELR, KIP-966) when replicas fail, return or fall
//! behind.
//!
//! [`Target`] builds the change record for one partition. This file has the per-topic election rules, the check for
//! which brokers may lead, and the changes that one broker event causes across all partitions
//! (`ReplicationControlManager.generateLeaderAndIsrUpdates`), which `steps` divides into batches.
//! `comparison` finds a leader where no replica is known to be complete, from the logs in `reports`.

mod comparison;
mod reports;
mod steps;
mod target;

use std::cell::Cell;

use chronik_config::{Lookup, NoOverrides, TopicConfig};
use chronik_types::{NodeId, TopicId};
use uuid::Uuid;

use super::{
    ConfigResource, Context, ELIGIBLE_LEADER_REPLICAS_VERSION, Located, Partition, PartitionKey, Topic,
    configuration,
};
use crate::records::Change;

pub(crate) use comparison::{Winner, compare, most_complete};
pub use reports::{LogEnd, LogReport, LogReports};
pub use steps::STEP_PARTITIONS;
pub(crate) use steps::{Rest, Step, first_step, next_step};
pub(crate) use target::Target;

/// The settings that govern the elections of a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The ISR size at or above which Kafka clears the ELR: `min.insync.replicas`, capped at the number of replicas of
    /// the topic's *first* partition.
    pub(crate) min_isr: usize,
    /// The smallest ISR that can commit records: `min.insync.replicas`, capped at this partition's number of replicas.
    /// Without the ELR feature it is 1, because a broker's setting may differ from the controller's.
    pub(crate) commit_size: usize,
    /// `unclean.leader.election.enable` of the topic.
    pub(crate) unclean: bool,
    /// Whether the ELR feature is enabled.
    pub(crate) elr: bool,
    /// Whether elections compare the replicas' logs. They do if the partition has several replicas and one is on a
    /// Chronik broker, and always after a quorum recovery. Otherwise elections follow Kafka's rules.
    pub(crate) compares: bool,
    /// The version of the change record, which decides what it can hold.
    pub(crate) version: i16,
    /// Whether the log directory of each replica is recorded.
    pub(crate) has_directories: bool,
    /// Whether a shrinking ISR raises the leader epoch.
    pub(crate) raise_epoch_on_isr_shrink: bool,
}

impl Rules {
    fn resolve(context: &Context<'_>, overrides: &dyn Lookup) -> Rules {
        let (min_isr, unclean) = TopicConfig::resolve_elections(overrides, &configuration::layers(context));
        let metadata_version = context.state.metadata_version();
        let elr = context.state.feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0;
        Rules {
            min_isr: min_isr as usize,
            commit_size: if elr { min_isr as usize } else { 1 },
            unclean,
            elr,
            compares: false,
            version: metadata_version.partition_change_record(),
            has_directories: metadata_version.has_directories(),
            raise_epoch_on_isr_shrink: metadata_version.raises_epoch_on_isr_shrink(),
        }
    }

    /// Whether keeping only `replicas` would remove a replica that was last in sync while `isr` is too small to commit.
    pub(crate) fn removes_needed_replica(
        &self,
        partition: &Partition,
        replicas: &[NodeId],
        isr: &[NodeId],
    ) -> bool {
        self.compares
            && isr.len() < self.commit_size.min(replicas.len())
            && partition.replicas.iter().any(|id| !replicas.contains(id) && partition.was_in_sync(*id))
    }

    /// Caps `min_isr` at the topic's replication factor.
    fn within(mut self, topic: &Topic) -> Rules {
        let replicas = topic.partitions.values().next().map_or(1, |first| first.replicas.len());
        self.min_isr = self.min_isr.min(replicas);
        self
    }
}

/// Looks up the [`Rules`] of many topics, resolving the default rules only once.
pub(crate) struct TopicRules<'a> {
    context: &'a Context<'a>,
    /// The rules for a topic that overrides nothing.
    default: Rules,
    /// The last topic that was looked up, since the partitions of a topic come together.
    last: Cell<Option<(TopicId, Rules)>>,
}

impl<'a> TopicRules<'a> {
    /// Resolves the default rules from the current state.
    pub(crate) fn open(context: &'a Context<'a>) -> Self {
        TopicRules { context, default: Rules::resolve(context, &NoOverrides), last: Cell::new(None) }
    }

    /// The rules for a partition of a topic.
    pub(crate) fn of(&self, topic: &Topic, partition: &Partition) -> Rules {
        let is_chronik =
            |id: &NodeId| self.context.state.broker(*id).is_some_and(|broker| broker.is_chronik());
        let replicas = &partition.replicas;
        let rules = self.of_topic(topic);
        Rules {
            commit_size: rules.commit_size.min(replicas.len()),
            compares: partition.rare.awaits_recovery
                || (replicas.len() > 1 && replicas.iter().any(is_chronik)),
            ..rules
        }
    }

    fn of_topic(&self, topic: &Topic) -> Rules {
        if let Some((_, rules)) = self.last.get().filter(|(id, _)| *id == topic.id) {
            return rules;
        }
        let overrides = self.context.state.config(&ConfigResource::topic(topic.name.clone()));
        let rules = overrides.map_or(self.default, |it| Rules::resolve(self.context, it)).within(topic);
        self.last.set(Some((topic.id, rules)));
        rules
    }
}

/// Whether `node` may lead the partition: the broker is active and the replica's log directory is online
/// (`ReplicationControlManager.LeaderAcceptor`).
pub(crate) fn may_lead(context: &Context<'_>, partition: &Partition, node: NodeId) -> bool {
    has_replica_online(context, partition, node)
        && context.state.broker(node).is_some_and(|broker| broker.is_active())
}

fn has_replica_online(context: &Context<'_>, partition: &Partition, node: NodeId) -> bool {
    let Some(directory) = partition.directory(node) else { return false };
    context.state.broker(node).is_some_and(|broker| broker.has_online_directory(directory))
}

/// A broker event that can change many partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// These brokers lose their leaderships and leave the ISRs, in this order but in one change for each partition.
    /// Without ELR, the last member of an ISR stays.
    Gone(Vec<NodeId>),
    /// As `Gone`, for a broker in controlled shutdown.
    ShuttingDown(NodeId),
    /// As `Gone`, for the broker's replicas in these log directories.
    DirectoriesFailed(NodeId, Vec<Uuid>),
    /// As `Gone`, for a broker that shut down uncleanly. It also leaves the ELR of each partition that has other
    /// replicas.
    Killed(NodeId),
    /// As `Killed`, but the broker may have lost records. It leaves every ELR, and its replicas become unverified.
    Crashed(NodeId),
    /// This broker is being unfenced and may lead again.
    Back(NodeId),
}

impl Event {
    /// The brokers that lose their leaderships and leave the ISRs.
    fn leaving(&self) -> &[NodeId] {
        match self {
            Event::Gone(nodes) => nodes,
            Event::ShuttingDown(node)
            | Event::DirectoriesFailed(node, _)
            | Event::Crashed(node)
            | Event::Killed(node) => std::slice::from_ref(node),
            Event::Back(_) => &[],
        }
    }
}

/// Returns the changes that `event` causes in `partitions`, which should be sorted by topic.
pub(crate) fn changes_of<'a>(
    context: &'a Context<'a>,
    event: &'a Event,
    partitions: impl Iterator<Item = Located<'a>>,
) -> impl Iterator<Item = (PartitionKey, Change)> {
    let topic_rules = TopicRules::open(context);
    let leaving = event.leaving();
    partitions.filter_map(move |(topic, index, partition)| {
        // Unfencing one broker must not elect another that the partition waits for. If a controller failed between the
        // steps of fencing, that other broker may be dead although it is still marked active. Only its own heartbeat
        // elects it.
        let is_awaited = |node: &NodeId| partition.awaits(*node) && may_lead(context, partition, *node);
        if matches!(*event, Event::Back(back) if !partition.awaits(back))
            && partition.replicas.iter().any(is_awaited)
        {
            return None;
        }
        let acceptable = |node: NodeId| match event {
            Event::Back(back) if node == *back => has_replica_online(context, partition, node),
            Event::Back(back) if partition.awaits(*back) => false,
            _ => !leaving.contains(&node) && may_lead(context, partition, node),
        };
        let target = Target::of(partition).without(leaving);
        let target = match *event {
            // Leave a partition's only replica in the ELR. Kafka would remove it and then elect it anyway, with one
            // more record.
            Event::Killed(_) if partition.replicas.len() == 1 => target,
            Event::Killed(node) => target.unclean_shutdown(node),
            Event::Crashed(node) => target.unclean_shutdown(node).unverified(node),
            _ => target,
        };
        let change = target.change(topic.id, index, &topic_rules.of(topic, partition), &acceptable)?;
        Some(((topic.id, index), change))
    })
}
