//! Automatic unclean elections: if a partition has no leader and its topic has `unclean.leader.election.enable`, any
//! live replica becomes leader, even if that loses records (`ReplicationControlManager.maybeElectUncleanLeaders`).
//!
//! A partition that loses its leader while the key is set gets a new one immediately, if a replica is live. This
//! command is for partitions that were already leaderless when the key was set. The shell submits it every
//! `unclean.leader.election.interval.ms`.

use super::balance_leaders::{Elected, bounded};
use super::elect_leaders::{Election, elect};
use super::{Change, Context, Decision};
use crate::cluster::leadership::TopicRules;

/// Runs unclean elections for the leaderless partitions whose topics allow them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectUncleanLeaders;

pub(super) fn decide(context: &Context<'_>, _: ElectUncleanLeaders) -> Decision<Change, Elected> {
    let topic_rules = TopicRules::open(context);
    let allowed = context
        .state
        .leaderless()
        .filter(|(topic, _, it)| topic_rules.of(topic).unclean && !it.rare.awaits_recovery);
    bounded(allowed.filter_map(|(topic, index, partition)| {
        elect(context, &topic_rules, Election::Unclean, topic, index, partition).ok()
    }))
}
