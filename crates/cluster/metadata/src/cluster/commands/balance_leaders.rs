//! Automatic leader rebalancing: moves leadership back to a partition's preferred replica once that replica can lead
//! (`ReplicationControlManager.maybeBalancePartitionLeaders`).
//!
//! While `auto.leader.rebalance.enable` is on, the active controller submits this command every
//! `leader.imbalance.check.interval.seconds`, and sooner if elections remain or a restarted broker is back in sync.
//! As in Kafka's quorum controller, there is no per-broker imbalance threshold.

use super::elect_leaders::{Election, elect};
use super::{Change, Context, Decision};
use crate::cluster::leadership::TopicRules;

/// How many elections one batch of the metadata log holds (`MAX_ELECTIONS_PER_IMBALANCE`).
const ELECTIONS_MAX: usize = 1000;

/// Runs preferred leader elections for the partitions that are not led by their preferred replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceLeaders;

/// The outcome of one round of automatic elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elected {
    /// How many partitions got another leader.
    pub partitions: usize,
    /// Whether elections remain, in which case the caller should submit the command again without waiting for the
    /// interval.
    pub more: bool,
}

pub(super) fn decide(context: &Context<'_>, _: BalanceLeaders) -> Decision<Change, Elected> {
    let topic_rules = TopicRules::open(context);
    let elections = context.state.imbalanced().filter_map(|(topic, index, partition)| {
        elect(context, &topic_rules, Election::Preferred, topic, index, partition).ok()
    });
    let mut changes: Vec<Change> = elections.flatten().take(ELECTIONS_MAX + 1).collect();
    let more = changes.len() > ELECTIONS_MAX;
    changes.truncate(ELECTIONS_MAX);
    let elected = Elected { partitions: changes.len(), more };
    Decision { changes, reply: elected }
}
