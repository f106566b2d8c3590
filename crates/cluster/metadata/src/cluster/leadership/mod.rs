//! Changes to a partition's leader, ISR and eligible leader replicas (ELR, KIP-966) when replicas fail, return or fall
//! behind.
//!
//! [`Target`] builds the change record for one partition. This file has the per-topic election rules, the check for
//! which brokers may lead, and the changes that one broker event causes across all partitions
//! (`ReplicationControlManager.generateLeaderAndIsrUpdates`), which `steps` divides into batches.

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

pub use steps::STEP_PARTITIONS;
pub(crate) use steps::{Rest, Step, first_step, next_step};
pub(crate) use target::Target;

/// The settings that govern leader elections for the partitions of one topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The topic's `min.insync.replicas`, capped at its replication factor.
    pub(crate) min_isr: usize,
    /// `unclean.leader.election.enable` of the topic.
    pub(crate) unclean: bool,
    /// Whether the ELR feature is enabled.
    pub(crate) elr: bool,
    /// Whether brokers that die together are fenced together, so that the ELR can have more than `min_isr` members. It
    /// must then be cleared when an election from it leaves the ISR at `min_isr`. Kafka fences one at a time.
    pub(crate) fences_together: bool,
    /// The version of the change record, which decides what it can hold.
    pub(crate) version: i16,
    /// Whether the log directory of each replica is recorded.
    pub(crate) has_directories: bool,
    /// Whether a shrinking ISR raises the leader epoch.
    pub(crate) raise_epoch_on_isr_shrink: bool,
}

impl Rules {
    fn resolve(context: &Context<'_>, overrides: &dyn Lookup) -> Rules {
        let config = TopicConfig::resolve(overrides, &configuration::layers(context));
        let metadata_version = context.state.metadata_version();
        Rules {
            min_isr: config.min_insync_replicas as usize,
            unclean: config.unclean_leader_election,
            elr: context.state.feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0,
            fences_together: true,
            version: metadata_version.partition_change_record(),
            has_directories: metadata_version.has_directories(),
            raise_epoch_on_isr_shrink: metadata_version.raises_epoch_on_isr_shrink(),
        }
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

    /// The rules for a topic.
    pub(crate) fn of(&self, topic: &Topic) -> Rules {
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

/// Whether a leaderless partition would elect this replica without resorting to an unclean election.
fn is_awaited(partition: &Partition, node: NodeId) -> bool {
    if !partition.isr.is_empty() {
        partition.isr.contains(&node)
    } else if !partition.rare.elr.is_empty() {
        partition.rare.elr.contains(&node)
    } else {
        partition.rare.last_known_elr[..] == [node]
    }
}

/// A broker event that can change many partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// These brokers lose their leaderships and leave the ISRs, all at once. Without ELR, an ISR that would become
    /// empty stays as it is.
    Gone(Vec<NodeId>),
    /// As `Gone`, for a broker in controlled shutdown.
    ShuttingDown(NodeId),
    /// As `Gone`, for a broker whose registration is removed.
    Unregistered(NodeId),
    /// As `Gone`, for the broker's replicas in these log directories.
    DirectoriesFailed(NodeId, Vec<Uuid>),
    /// This broker shut down uncleanly and may have lost data, so it also leaves every ELR.
    Crashed(NodeId),
    /// This broker shut down uncleanly, but its disks show no loss. It stays in the ELRs, as unverified.
    Killed(NodeId),
    /// As `Gone`, for a broker that now runs Kafka. It cannot report its logs, so its unverified replicas leave the ELR.
    BackToKafka(NodeId),
    /// This broker is being unfenced and may lead again.
    Back(NodeId),
}

impl Event {
    /// The brokers that lose their leaderships and leave the ISRs.
    fn leaving(&self) -> &[NodeId] {
        match self {
            Event::Gone(nodes) => nodes,
            Event::ShuttingDown(node)
            | Event::Unregistered(node)
            | Event::DirectoriesFailed(node, _)
            | Event::Crashed(node)
            | Event::Killed(node)
            | Event::BackToKafka(node) => std::slice::from_ref(node),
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
        // If a controller has failed while fencing brokers, a partition may be waiting for one that is still active and
        // yet dead. Electing it could drop the other complete replicas from the ELR, so only its own heartbeat does.
        let mut awaited = None;
        if let Event::Back(back) = *event {
            if is_awaited(partition, back) && has_replica_online(context, partition, back) {
                awaited = Some(back);
            } else if partition
                .replicas
                .iter()
                .any(|node| is_awaited(partition, *node) && may_lead(context, partition, *node))
            {
                return None;
            }
        }
        let acceptable = |node: NodeId| match event {
            _ if awaited.is_some() => awaited == Some(node),
            Event::Back(back) if node == *back => has_replica_online(context, partition, node),
            _ => !leaving.contains(&node) && may_lead(context, partition, node),
        };
        let mut isr = partition.isr.clone();
        isr.retain(|node| !leaving.contains(node));
        let target = Target::of(partition).isr(isr);
        let target = match *event {
            Event::Crashed(node) => target.unclean_shutdown(node),
            Event::BackToKafka(node) if partition.rare.unverified.contains(&node) => {
                target.unclean_shutdown(node)
            }
            // The others are not to wait for a comparison with it.
            Event::Unregistered(node) if partition.rare.unverified.iter().any(|other| *other != node) => {
                target.unclean_shutdown(node)
            }
            Event::Killed(node) => target.killed(node, |id| context.state.broker(id).is_some()),
            _ => target,
        };
        let change = target.change(topic.id, index, &topic_rules.of(topic), &acceptable)?;
        Some(((topic.id, index), change))
    })
}
