//! The steps of automatic balancing (docs/design/balancer.md). The plan may be out of date, so each step is checked
//! against the current state, and is skipped if it is unsafe.
//!
//! An automatic reassignment swaps just one replica for another, so it completes in the record that adds the new
//! replica to the ISR. Neither that record nor a cancellation before it can make the ISR smaller.

use chronik_config::stored::RecalledTopics;
use chronik_config::{BalanceConfig, BalanceMode, TopicConfig};
use chronik_types::{NodeId, SortedMap, SortedSet, planted};

use super::alter_partition_reassignments::reassign;
use super::{Change, Context, Decision};
use crate::cluster::configuration::{layers_of, overrides};
use crate::cluster::leadership::{Rules, Target, TopicRules, may_lead};
use crate::cluster::{ClusterOptions, ClusterState, ConfigResource, Partition, PartitionKey, Topic};
use crate::records::{Name, Record};

/// Takes at most one step for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Balance(pub SortedMap<PartitionKey, BalanceStep>);

/// A change to one partition, and the reason to store in its metadata record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceStep {
    pub action: BalanceAction,
    pub reason: Name,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalanceAction {
    /// Makes an in-sync replica the preferred leader, and elects it.
    Lead(NodeId),
    Swap(Swap),
    /// Cancels an automatic swap that is in progress.
    Cancel,
}

/// The move of one replica to another broker, which takes its place in the list of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Swap {
    pub from: NodeId,
    pub to: NodeId,
}

/// The reason why a step must not start or continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    #[error("chronik.balance is not auto")]
    SwitchedOff,
    #[error("chronik.balance.exclude names the topic")]
    Excluded,
    #[error("the topic is being recalled from the object store")]
    Recalled,
    /// The partition has fewer replicas than `min.insync.replicas`. The effective minimum is capped at the number of
    /// replicas, so the added replica would raise it, and writes could stall during the move.
    #[error("min.insync.replicas exceeds the replication factor, so producers would wait for the copy")]
    RaisesMinIsr,
    #[error("broker {0} takes no replicas")]
    Closed(NodeId),
    #[error("the replicas, or those in sync, would be in fewer racks")]
    FewerRacks,
}

impl Partition {
    /// Returns the reassignment in progress, if automatic balancing has begun it.
    pub fn automatic_swap(&self) -> Option<Swap> {
        match (&self.rare.balancer_reason, &self.rare.removing_replicas[..], &self.rare.adding_replicas[..]) {
            (Some(_), &[from], &[to]) => Some(Swap { from, to }),
            _ => None,
        }
    }
}

impl Swap {
    /// Whether the swap would reduce the number of racks that `nodes` are in.
    pub(super) fn loses_rack(self, state: &ClusterState, nodes: &[NodeId]) -> bool {
        let racks_without = |left_out: NodeId| {
            let others = nodes.iter().chain([&self.to]).filter(|id| **id != left_out);
            others.filter_map(|id| state.broker(*id)?.rack.as_ref()).collect::<SortedSet<_>>().len()
        };
        racks_without(self.from) < racks_without(self.to)
    }
}

/// Checks which changes automatic balancing may make in a given cluster state.
pub struct BalanceRules<'a> {
    pub config: BalanceConfig,
    pub state: &'a ClusterState,
    options: &'a ClusterOptions,
    recalled: RecalledTopics,
}

impl<'a> BalanceRules<'a> {
    pub fn new(state: &'a ClusterState, options: &'a ClusterOptions) -> Self {
        let recalled = state.stored(&ConfigResource::all_brokers()).unwrap_or_default();
        BalanceRules { config: BalanceConfig::resolve(&layers_of(state, options)), state, options, recalled }
    }

    /// Checks that automatic balancing may change the topic's partitions.
    ///
    /// # Errors
    /// Balancing is off, the topic is excluded, or its tiered segments are being recalled.
    pub fn check_topic(&self, topic: &Topic) -> Result<(), Objection> {
        if self.config.mode != BalanceMode::Auto {
            Err(Objection::SwitchedOff)
        } else if self.config.excludes(&topic.name) && !planted!(MoveExcludedTopics) {
            Err(Objection::Excluded)
        } else if self.recalled.0.contains(&topic.id) {
            Err(Objection::Recalled)
        } else {
            Ok(())
        }
    }

    /// Returns the lowest replication factor with which a partition of the topic may move.
    pub fn factor_min(&self, topic: &Topic) -> usize {
        let overrides = overrides(self.state, &ConfigResource::topic(topic.name.clone()));
        TopicConfig::resolve(overrides, &layers_of(self.state, self.options)).min_insync_replicas as usize
    }

    /// Checks the rules that must hold both before a swap starts and while it is in progress.
    ///
    /// # Errors
    /// The first rule that the swap breaks.
    pub fn check_swap(&self, topic: &Topic, partition: &Partition, swap: Swap) -> Result<(), Objection> {
        self.check_topic(topic)?;
        if partition.replicas.iter().filter(|id| **id != swap.to).count() < self.factor_min(topic) {
            Err(Objection::RaisesMinIsr)
        } else if self.state.broker(swap.to).is_none_or(|broker| broker.is_cordoned()) {
            Err(Objection::Closed(swap.to))
        } else if [&partition.replicas, &partition.isr].iter().any(|nodes| swap.loses_rack(self.state, nodes))
        {
            Err(Objection::FewerRacks)
        } else {
            Ok(())
        }
    }
}

pub(super) fn decide(context: &Context<'_>, command: Balance) -> Decision<Change, ()> {
    let rules = BalanceRules::new(context.state, context.options);
    let topic_rules = TopicRules::open(context);
    let changes = command.0.into_iter().filter_map(|(key, step)| {
        let mut change = change(context, &rules, &topic_rules, key, step.action)?;
        if let Record::PartitionChange(record) = &mut change.record {
            record.balancer_reason = Some(step.reason);
        }
        Some(change)
    });
    Decision { changes: changes.collect(), reply: () }
}

fn change(
    context: &Context<'_>,
    rules: &BalanceRules<'_>,
    topic_rules: &TopicRules<'_>,
    (topic, index): PartitionKey,
    action: BalanceAction,
) -> Option<Change> {
    let topic = context.state.topic(topic)?;
    let partition = topic.partition(index)?;
    let present = partition.replicas.iter().copied();
    let is_settled = partition.has_leader() && !partition.recovering && !partition.is_reassigning();
    let acceptable = |node| may_lead(context, partition, node);
    let target = match action {
        BalanceAction::Lead(leader) => {
            rules.check_topic(topic).ok()?;
            if !(is_settled && partition.isr.contains(&leader) && acceptable(leader)) {
                return None;
            }
            let replicas = [leader].into_iter().chain(present.filter(|id| *id != leader)).collect();
            Target::of(partition).replicas(replicas, Vec::new(), Vec::new()).preferred_first()
        }
        BalanceAction::Swap(swap @ Swap { from, to }) => {
            rules.check_swap(topic, partition, swap).ok()?;
            let fits = partition.replicas.contains(&from) && !partition.replicas.contains(&to);
            if !(is_settled && fits && context.state.broker(to)?.is_active()) {
                return None;
            }
            let wanted = present.map(|id| if id == from { to } else { id }).collect();
            return reassign(context, topic_rules, topic, index, partition, &wanted);
        }
        BalanceAction::Cancel => {
            let Swap { from, to } = partition.automatic_swap()?;
            partition.unfinished_copy()?;
            let former = present.filter(|id| *id != from).map(|id| if id == to { from } else { id });
            Target::of(partition).replicas(former.collect(), Vec::new(), Vec::new())
        }
    };
    target.change(topic.id, index, &Rules { unclean: false, ..topic_rules.of(topic, partition) }, &acceptable)
}
