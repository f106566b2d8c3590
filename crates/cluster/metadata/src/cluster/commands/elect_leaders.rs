//! ElectLeaders (43): preferred and unclean leader elections on request (KIP-183, KIP-460).
//!
//! If the request names partitions, each gets a result, even if it needs no election. If it asks for all partitions,
//! only those that needed an election are listed.

use std::sync::Arc;

use chronik_types::{ErrorCode, PartitionIndex, SortedSet};

use super::{Change, CommandError, Context, Decision};
use super::{elect_most_complete, find_partition};
use crate::cluster::leadership::{Rules, Target, TopicRules, may_lead};
use crate::cluster::{Partition, Topic};
use crate::records::Name;

/// Elect leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectLeaders {
    /// Which leader to elect.
    pub election: Election,
    /// The partitions by topic; `None` means all.
    pub partitions: Option<Vec<(Name, Vec<PartitionIndex>)>>,
}

/// Which leader to elect (`org.apache.kafka.common.ElectionType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The first replica, if it is in sync.
    Preferred,
    /// If there is no leader: the most complete live replica, in sync or not.
    Unclean,
}

/// The result for each partition, by topic in request order.
pub type ElectionResults = Vec<(Name, Vec<(PartitionIndex, Result<(), CommandError>)>)>;

pub(super) fn decide(context: &Context<'_>, command: ElectLeaders) -> Decision<Change, ElectionResults> {
    match command.partitions {
        Some(partitions) => named(context, command.election, partitions),
        None => all(context, command.election),
    }
}

fn named(
    context: &Context<'_>,
    election: Election,
    partitions: Vec<(Name, Vec<PartitionIndex>)>,
) -> Decision<Change, ElectionResults> {
    let topic_rules = TopicRules::open(context);
    let mut changes = Vec::new();
    let mut decided = SortedSet::new();
    let mut results = ElectionResults::new();
    for (name, indexes) in partitions {
        let elected = indexes.into_iter().map(|index| {
            let result = find_partition(context, &name, index).and_then(|(topic, _, partition)| {
                if !decided.insert((topic.id, index)) {
                    return Err(not_needed());
                }
                elect(context, &topic_rules, election, topic, index, partition)
            });
            (index, result.map(|change| changes.extend(change)))
        });
        let elected = elected.collect();
        results.push((name, elected));
    }
    Decision { changes, reply: results }
}

fn all(context: &Context<'_>, election: Election) -> Decision<Change, ElectionResults> {
    let topic_rules = TopicRules::open(context);
    let mut changes = Vec::new();
    let mut results = ElectionResults::new();
    // The imbalanced index also covers leaderless partitions, so no partition outside it needs an election.
    for (topic, index, partition) in context.state.imbalanced() {
        let result = match elect(context, &topic_rules, election, topic, index, partition) {
            Err(refused) if refused.code == ErrorCode::ElectionNotNeeded => continue,
            result => result.map(|change| changes.extend(change)),
        };
        match results.last_mut() {
            Some((name, elected)) if *name == topic.name => elected.push((index, result)),
            _ => results.push((topic.name.clone(), vec![(index, result)])),
        }
    }
    Decision { changes, reply: results }
}

/// The changes that give one partition a leader (`ReplicationControlManager.electLeader`).
pub(super) fn elect(
    context: &Context<'_>,
    topic_rules: &TopicRules<'_>,
    election: Election,
    topic: &Arc<Topic>,
    index: PartitionIndex,
    partition: &Partition,
) -> Result<Vec<Change>, CommandError> {
    let needed = match election {
        Election::Preferred => !partition.is_led_by_preferred(),
        Election::Unclean => !partition.has_leader(),
    };
    if !needed {
        return Err(not_needed());
    }
    let rules = Rules { unclean: election == Election::Unclean, ..topic_rules.of(topic, partition) };
    let changes = match election {
        Election::Preferred => {
            let acceptable = |node| may_lead(context, partition, node);
            Vec::from_iter(Target::of(partition).preferred_first().change(
                topic.id,
                index,
                &rules,
                &acceptable,
            ))
        }
        Election::Unclean => elect_most_complete::elect(context, &rules, (topic, index, partition), true),
    };
    if changes.is_empty() { Err(none(election)) } else { Ok(changes) }
}

// Each refusal needs a message: without one, Kafka's tools print the same exception several times.
fn not_needed() -> CommandError {
    CommandError::new(ErrorCode::ElectionNotNeeded, "This election would not change the leader.")
}

fn none(election: Election) -> CommandError {
    let (code, why) = match election {
        Election::Preferred => {
            (ErrorCode::PreferredLeaderNotAvailable, "The first replica is down or not in sync.")
        }
        Election::Unclean => {
            (ErrorCode::EligibleLeadersNotAvailable, "Every replica of the partition is down.")
        }
    };
    CommandError::new(code, why)
}
