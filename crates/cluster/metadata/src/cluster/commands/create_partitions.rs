//! CreatePartitions (37): more partitions for topics that exist (KIP-195).
//!
//! New partitions get as many replicas as the topic's partition 0 has, not counting those that a reassignment is
//! adding.

use chronik_config::TopicChange;
use chronik_types::{ErrorCode, NodeId, PartitionIndex};

use super::assignment::Assigner;
use super::create_topics::{PARTITIONS_MAX, excessive};
use super::policy::{Policy, Resize};
use super::{Change, CommandError, Context, Decision, each_once, guard_internal_topics};
use crate::cluster::{ConfigResource, Random, Seed, Topic};
use crate::records::Name;

/// Add partitions to topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatePartitions {
    /// The requesting principal, such as `User:alice`. `None` if this node makes the request itself.
    pub principal: Option<Name>,
    /// The topics to extend.
    pub topics: Vec<MorePartitions>,
    /// Validate the request without changing anything.
    pub validate_only: bool,
    /// Randomness for replica placement.
    pub seed: Seed,
}

/// More partitions for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MorePartitions {
    /// The topic.
    pub name: Name,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition, if the client places them itself.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

type Results = Vec<(Name, Result<(), CommandError>)>;

pub(super) fn decide(context: &Context<'_>, command: CreatePartitions) -> Decision<Change, Results> {
    let mut random = Random::new(command.seed);
    let assigner = Assigner::new(context);
    let policy = Policy::new(context, command.principal);
    each_once(
        command.topics,
        |topic| topic.name.clone(),
        command.validate_only,
        |topic, changes| extend(context, &assigner, &policy, topic, &mut random, changes),
    )
}

fn extend(
    context: &Context<'_>,
    assigner: &Assigner<'_>,
    policy: &Policy<'_>,
    more: &MorePartitions,
    random: &mut Random,
    changes: &mut Vec<Change>,
) -> Result<(), CommandError> {
    guard_internal_topics::check_extension(context, &more.name)?;
    super::guard_mirrors::check_extension(context, &more.name)?;
    super::guard_schedules::check_extension(context, &more.name)?;
    let topic = context
        .state
        .topic_named(&more.name)
        .ok_or(CommandError::code(ErrorCode::UnknownTopicOrPartition))?;
    let existing = topic.partitions.len() as i32;
    if more.count <= existing {
        // Scripts treat "Topic already has" as success, so the message for a lower count must avoid that phrase.
        let message = if more.count == existing {
            format!("Topic already has {existing} partitions, so there are none to add to {}.", more.name)
        } else {
            format!("Topic {} has {existing} partitions, and their number can only grow.", more.name)
        };
        return Err(CommandError::new(ErrorCode::InvalidPartitions, message));
    }
    super::guard_tables::check_extension(context, &more.name)?;
    let tiering = context
        .state
        .config(&ConfigResource::topic(more.name.clone()))
        .and_then(|own| own.get("remote.storage.enable"));
    if context.state.is_recovering() && tiering.is_some_and(|on| on.trim().eq_ignore_ascii_case("true")) {
        let message = format!(
            "The bucket may have partitions of {} that the recovered metadata does not know, and new ones would replace \
             them. Add partitions after `chronik cluster review-recovery --confirm`.",
            more.name
        );
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    policy.check(&more.name, TopicChange::Partitions(more.count as usize))?;
    let additional = more.count - existing;
    if i64::from(additional) + changes.len() as i64 > PARTITIONS_MAX {
        return Err(excessive());
    }
    let factor = replication_factor(topic);
    let assigned = match &more.assignments {
        None => assigner.place(additional, factor as i16, context.state.leader_rack(&topic.name), random)?,
        Some(assignments) => {
            if assignments.len() != additional as usize {
                let given = assignments.len();
                let message =
                    format!("The request adds {additional} partitions, but lists replicas for {given}.");
                return Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, message));
            }
            let check = |(at, replicas): (usize, &Vec<NodeId>)| {
                assigner.check(replicas, PartitionIndex(existing + at as i32), Some(factor))
            };
            assignments.iter().enumerate().map(check).collect::<Result<_, _>>()?
        }
    };
    policy
        .admit(&more.name, Resize::Add { partitions: assigned.len(), replicas: factor, overrides: None })?;
    let version = context.state.metadata_version();
    assert_eq!(assigned.len(), additional as usize, "a topic's partitions are numbered without gaps");
    // In a topic that was mirrored, leader epochs below `first_own_epoch` mark the source's records, so a new partition
    // must not start below it.
    let first_own_epoch = context.state.mirrored(&more.name).map(|of| of.first_own_epoch);
    // After a quorum recovery, a partition of this number may have existed in the lost metadata and left remote
    // segments. Start at the topic's highest leader epoch, which is above the epochs of those segments.
    let epochs = topic.partitions.values().map(|one| one.leader_epoch);
    let recovered_epoch = if context.state.recovery().is_some() { epochs.max() } else { None };
    let first_epoch = first_own_epoch.max(recovered_epoch);
    for (at, replicas) in assigned.into_iter().enumerate() {
        let index = PartitionIndex(existing + at as i32);
        let mut partition = assigner.partition(replicas);
        partition.leader_epoch = first_epoch.unwrap_or(partition.leader_epoch);
        changes.push(partition.to_change(topic.id, index, version));
    }
    Ok(())
}

/// Returns the replication factor for new partitions: that of the first partition, not counting replicas being added.
pub(super) fn replication_factor(topic: &Topic) -> usize {
    topic.partitions.values().next().map_or(1, |first| {
        first.replicas.len() - first.rare.adding_replicas.len().min(first.replicas.len() - 1)
    })
}
