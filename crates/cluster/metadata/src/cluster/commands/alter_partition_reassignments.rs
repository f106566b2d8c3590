//! AlterPartitionReassignments (45): starts or cancels partition reassignments (KIP-455, KIP-860).
//!
//! During a reassignment, the replica list is the target replicas followed by those being removed. The leader adds the
//! new replicas to the ISR with AlterPartition, and when the last one joins, the old ones are removed (see [`Target`]).
//! Cancelling restores the original replicas; it is rejected if too few of them are in sync and the topic forbids
//! unclean elections.
//!
//! When a reassignment replaces one in progress, the adding and removing sets are computed from the new target alone.
//! Kafka keeps the earlier adding or removing set if the new one is empty, and then never completes the reassignment.

use chronik_config::TopicChange;
use chronik_types::{ErrorCode, NodeId, PartitionIndex};

use super::assignment::{Assigner, Replicas};
use super::policy::{Policy, Resize};
use super::{Change, CommandError, Context, Decision, repeated};
use super::{find_partition, named_twice};
use crate::cluster::leadership::{Rules, Target, TopicRules, may_lead};
use crate::cluster::{Partition, Topic};
use crate::records::Name;

/// Starts or cancels reassignments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterPartitionReassignments {
    /// The requesting principal, such as `User:alice`. `None` if this node makes the request itself.
    pub principal: Option<Name>,
    /// The reassignments, by topic.
    pub topics: Vec<(Name, Vec<Reassignment>)>,
    /// Whether a reassignment may change the replication factor.
    pub allow_replication_factor_change: bool,
}

/// A partition and its target replicas; `None` cancels the reassignment in progress.
pub type Reassignment = (PartitionIndex, Option<Vec<NodeId>>);

/// The result for each partition, by topic in request order.
pub type ReassignmentResults = Vec<(Name, Vec<(PartitionIndex, Result<(), CommandError>)>)>;

pub(super) fn decide(
    context: &Context<'_>,
    command: AlterPartitionReassignments,
) -> Decision<Change, ReassignmentResults> {
    let assigner = Assigner::new(context);
    let policy = Policy::new(context, command.principal);
    let twice = repeated(command.topics.iter().flat_map(|(name, partitions)| {
        partitions.iter().map(|(index, _)| (name.clone(), *index)).collect::<Vec<_>>()
    }));
    let topic_rules = TopicRules::open(context);
    let mut changes = Vec::new();
    let mut results = ReassignmentResults::new();
    for (name, partitions) in command.topics {
        let altered = partitions.into_iter().map(|(index, replicas)| {
            if twice.contains(&(name.clone(), index)) {
                return (index, Err(named_twice()));
            }
            let altered =
                find_partition(context, &name, index).and_then(|(topic, _, partition)| match replicas {
                    None => cancel(context, &topic_rules, topic, index, partition).inspect(|_| {
                        let original =
                            partition.replicas.len().saturating_sub(partition.rare.adding_replicas.len());
                        policy.count(&name, Resize::Replicas(partition, original));
                    }),
                    Some(replicas) => {
                        let wanted = assigner.check_replicas(&replicas, &partition.replicas, None)?;
                        if !command.allow_replication_factor_change {
                            check_factor_unchanged(partition, wanted.len())?;
                        }
                        let resize = Resize::Replicas(partition, wanted.len());
                        if is_new_factor(partition, wanted.len()) {
                            policy.check(&name, TopicChange::Replicas(wanted.len()))?;
                            policy.admit(&name, resize)?;
                        } else {
                            policy.count(&name, resize);
                        }
                        Ok(reassign(context, &topic_rules, topic, index, partition, &wanted))
                    }
                });
            (index, altered.map(|change| changes.extend(change)))
        });
        let altered = altered.collect();
        results.push((name, altered));
    }
    Decision { changes, reply: results }
}

/// Whether `wanted` differs from the replication factor both before and after any reassignment in progress.
fn is_new_factor(partition: &Partition, wanted: usize) -> bool {
    let without = |some: &[NodeId]| partition.replicas.iter().filter(|node| !some.contains(node)).count();
    wanted != without(&partition.rare.adding_replicas) && wanted != without(&partition.rare.removing_replicas)
}

/// Checks that `wanted` equals the replication factor that the partition has once any reassignment in progress
/// completes.
fn check_factor_unchanged(partition: &Partition, wanted: usize) -> Result<(), CommandError> {
    let stays = |node: &&NodeId| !partition.rare.removing_replicas.contains(node);
    let present = partition.replicas.iter().filter(stays).count();
    if present == wanted {
        return Ok(());
    }
    let message = format!(
        "The partition has {present} replicas. The request lists {wanted}, but does not allow a \
        new replication factor."
    );
    Err(CommandError::new(ErrorCode::InvalidReplicationFactor, message))
}

pub(super) fn reassign(
    context: &Context<'_>,
    topic_rules: &TopicRules<'_>,
    topic: &Topic,
    index: PartitionIndex,
    partition: &Partition,
    wanted: &Replicas,
) -> Option<Change> {
    let present = &partition.replicas;
    let mut removing: Vec<NodeId> = present.iter().copied().filter(|node| !wanted.contains(node)).collect();
    // Drop the replica that automatic balancing is still copying, instead of listing it as being removed. Otherwise
    // cancelling this reassignment would restore it as if it were an original replica.
    removing.retain(|node| Some(*node) != partition.unfinished_copy());
    let is_added = |node: &NodeId| !present.contains(node) || partition.rare.adding_replicas.contains(node);
    let mut adding: Vec<NodeId> = wanted.iter().copied().filter(is_added).collect();
    removing.sort_unstable();
    adding.sort_unstable();
    let replicas = wanted.iter().chain(&removing).copied().collect();
    let mut target = Target::of(partition);
    for node in wanted.iter().filter(|node| !present.contains(node)) {
        if let Some(broker) = context.state.broker(*node) {
            target = target.directory(*node, broker.default_directory());
        }
    }
    let rules = Rules { unclean: false, ..topic_rules.of(topic, partition) };
    let acceptable = |node| may_lead(context, partition, node);
    target.replicas(replicas, adding, removing).change(topic.id, index, &rules, &acceptable)
}

fn cancel(
    context: &Context<'_>,
    topic_rules: &TopicRules<'_>,
    topic: &Topic,
    index: PartitionIndex,
    partition: &Partition,
) -> Result<Option<Change>, CommandError> {
    if !partition.is_reassigning() {
        let message = "The partition is not being moved, so there is nothing to cancel.";
        return Err(CommandError::new(ErrorCode::NoReassignmentInProgress, message));
    }
    let refused = |message| Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, message));
    let is_original = |node: &NodeId| !partition.rare.adding_replicas.contains(node);
    let replicas: Vec<NodeId> = partition.replicas.iter().copied().filter(is_original).collect();
    let mut isr: Vec<NodeId> = partition.isr.iter().copied().filter(is_original).collect();
    let rules = topic_rules.of(topic, partition);
    let mut target = Target::of(partition);
    if !rules.unclean && (isr.is_empty() || rules.removes_needed_replica(partition, &replicas, &isr)) {
        return refused(format!(
            "Cancelling could lose records: too few of the former replicas of {}-{index} are in sync.",
            topic.name
        ));
    }
    if isr.is_empty() {
        let Some(&first) = replicas.first() else {
            return refused("The partition has none of its former replicas to go back to.".to_owned());
        };
        isr.push(first);
        target = target.unverified(first);
    }
    let acceptable = |node| may_lead(context, partition, node);
    Ok(target.isr(isr).replicas(replicas, Vec::new(), Vec::new()).change(
        topic.id,
        index,
        &rules,
        &acceptable,
    ))
}
