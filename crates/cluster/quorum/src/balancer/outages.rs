//! Tells a broker that stays away from a restart, and both from an outage that is too large to heal.
//!
//! The times are only in memory. A new controller counts them from its own start, so it acts later and never sooner.

use std::time::Duration;

use chronik_metadata::cluster::{BalanceRules, ClusterState};
use chronik_types::{Name, NodeId, SortedMap, SortedSet, planted};

/// Why no move begins.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("all brokers of rack {0} are down, which is left to the operator")]
    RackDown(Name),
    #[error("{down} of {all} brokers are down, which is left to the operator")]
    ManyDown { down: usize, all: usize },
    #[error("broker {0} is down, and may return within chronik.balance.heal.delay.ms")]
    Down(NodeId),
    #[error("broker {0} is catching up")]
    CatchingUp(NodeId),
    #[error("a broker or the controller has just started, as in a rolling restart")]
    Restart,
    #[error("other reassignments are in progress")]
    Reassignments,
    #[error("the load has not been measured for chronik.balance.window.ms yet")]
    Measuring,
}

/// Whether each broker is active, and since when that is so.
#[derive(Default)]
pub(super) struct Outages(SortedMap<NodeId, (bool, Duration)>);

impl Outages {
    /// Notes the brokers' states. An unregistered broker is down for as long as it has replicas.
    pub(super) fn observe(&mut self, state: &ClusterState, now: Duration) {
        let ids = state.brokers().map(|broker| broker.id).chain(state.replica_holders());
        let observed = ids.map(|id| {
            let is_active = state.broker(id).is_some_and(|broker| broker.is_active());
            (id, self.0.get(&id).copied().filter(|(was, _)| *was == is_active).unwrap_or((is_active, now)))
        });
        self.0 = observed.collect();
    }

    fn ages(&self, is_active: bool, now: Duration) -> impl Iterator<Item = (NodeId, Duration)> {
        let matching = self.0.iter().filter(move |(_, (is, _))| *is == is_active);
        matching.map(move |(id, (_, since))| (*id, now.saturating_sub(*since)))
    }

    /// Whether a broker has become active within `time`.
    pub(super) fn has_start_within(&self, time: Duration, now: Duration) -> bool {
        self.ages(true, now).any(|(_, age)| age < time)
    }

    /// Returns the brokers whose replicas are to be made again, or why not even that may begin. `offline_count` gives
    /// the replicas that a running broker cannot use.
    pub(super) fn given_up(
        &self,
        rules: &BalanceRules<'_>,
        offline_count: impl Fn(NodeId) -> usize,
        now: Duration,
    ) -> Result<SortedSet<NodeId>, Obstacle> {
        let BalanceRules { state, config, .. } = rules;
        let rack = |id: NodeId| state.broker(id)?.rack.as_ref();
        let live_racks: SortedSet<_> = self.ages(true, now).filter_map(|(id, _)| rack(id)).collect();
        let down: SortedMap<_, _> =
            self.ages(false, now).filter(|(id, _)| state.load_of(*id).replicas > 0).collect();
        if let Some((id, _)) = down.iter().find(|(_, age)| **age < config.heal_delay)
            && !planted!(HealAtOnce)
        {
            return Err(Obstacle::Down(*id));
        }
        let outage: Vec<NodeId> = down.keys().copied().filter(|id| adds_to_outage(rules, *id)).collect();
        let all = outage.len() + self.ages(true, now).count();
        if let Some(lost) = outage.iter().filter_map(|id| rack(*id)).find(|rack| !live_racks.contains(rack)) {
            return Err(Obstacle::RackDown(lost.clone()));
        }
        if outage.len() > (all / 4).max(1) {
            return Err(Obstacle::ManyDown { down: outage.len(), all });
        }
        // A replica that never catches up must not hold up the others for ever.
        let is_catching_up = |(id, age): &(NodeId, Duration)| {
            *age < config.heal_delay && state.load_of(*id).lagging > offline_count(*id)
        };
        if let Some((id, _)) = self.ages(true, now).find(is_catching_up) {
            return Err(Obstacle::CatchingUp(id));
        }
        if self.has_start_within(config.window.min(config.heal_delay), now) {
            return Err(Obstacle::Restart);
        }
        Ok(down.into_keys().collect())
    }
}

/// Whether a broker that stays down counts for the size of an outage. It does not once the operator has unregistered it,
/// or all that can be healed of it is: an old loss must not keep the next one from being healed.
fn adds_to_outage(rules: &BalanceRules<'_>, id: NodeId) -> bool {
    let state = rules.state;
    let mut factors_min = SortedMap::new();
    state.broker(id).is_some()
        && state.load_of(id).lagging > 0
        && state.partitions_of(id).any(|(topic, _, partition)| {
            let factor_min = || (!rules.config.excludes(&topic.name)).then(|| rules.factor_min(topic));
            partition.has_leader()
                && factors_min
                    .entry(topic.id)
                    .or_insert_with(factor_min)
                    .is_some_and(|min| partition.replicas.len() >= min)
        })
}
