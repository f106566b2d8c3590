//! Decides whether the replicas of a broker that is down should be replaced ("healed"). That excludes a broker that is
//! only restarting, and an outage that is too large to heal automatically.
//!
//! The downtimes are kept only in memory. A new controller counts them from its own start, so a change of controller
//! can delay healing but never hasten it.

use std::time::Duration;

use chronik_metadata::cluster::{BalanceRules, ClusterState};
use chronik_types::{Name, NodeId, SortedMap, SortedSet, planted};

/// The reason why the balancer starts no move that only improves the balance. Most obstacles stop repairs too.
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

/// For each broker, whether it is active, and the time at which that last changed.
#[derive(Default)]
pub(super) struct Outages(SortedMap<NodeId, (bool, Duration)>);

impl Outages {
    /// Records the brokers' current states. An unregistered broker counts as down for as long as it has replicas.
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

    /// Returns the brokers whose replicas are to be replaced, or the obstacle that stops even repairs. `offline_count`
    /// returns the number of offline replicas on a running broker.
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
        // Wait for a returning broker for `heal_delay` at most, so that a replica that never catches up cannot block
        // healing for ever.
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

/// Whether a broker that stays down counts toward the size of an outage. It stops counting once the operator has
/// unregistered it, or once all of its replicas that can be replaced have been. Otherwise an old loss would keep the
/// next one from being healed.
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
