//! Asks the planner, on a copy of the controller's state and outside the quorum's lock.

use std::collections::BTreeSet;

use chronik_calls::balance::Load;
use chronik_metadata::cluster::{BalanceRules, Nodes};
use chronik_metadata::planner::{self, Goal, State};
use chronik_types::NodeId;

use super::moves::{Backoffs, Planned};

/// What a plan is made for, besides the state and the load.
pub(super) struct Request {
    pub(super) given_up: BTreeSet<NodeId>,
    pub(super) only_heals: bool,
    /// `auto.leader.rebalance.enable`.
    pub(super) elects_preferred: bool,
    pub(super) backoffs: Backoffs,
}

pub(super) struct Plan {
    pub(super) moves: Vec<Planned>,
    /// Whether a move is made only for the sake of balance.
    pub(super) is_optional: bool,
    /// Describes the first of the repairs that are not possible. It names no topic, which a reader may not know of.
    pub(super) blocked: Option<String>,
}

impl Request {
    pub(super) fn plan(&self, rules: &BalanceRules<'_>, load: &Load) -> Plan {
        let goal = if self.only_heals { Goal::Evacuate } else { Goal::Maintain };
        let plan = planner::plan(&self.input(rules, load), goal);
        let moves = plan.moves.iter().filter_map(|one| {
            let key = (rules.state.topic_id(&one.topic)?, one.index);
            // The reason is about one pair of brokers, so a move of several steps also names its goal.
            let is_one_step = one.added().count() + usize::from(one.from[1..].contains(&one.to[0])) <= 1;
            let reason = if is_one_step {
                one.reason.to_string()
            } else {
                format!("{}; the goal is {:?}", one.reason, one.to)
            };
            Some(Planned {
                key,
                from: rules.state.find(key)?.2.replicas.clone(),
                to: Nodes::from_slice(&one.to),
                bytes: load.partitions.get(&key).map_or(0, |load| load.size_bytes),
                reason: reason.into(),
            })
        });
        Plan {
            moves: moves.collect(),
            is_optional: plan.moves.iter().any(|one| !one.reason.is_repair()),
            blocked: plan.blocked.first().map(|first| format!("a partition cannot move: {}", first.obstacle)),
        }
    }

    fn input(&self, rules: &BalanceRules<'_>, load: &Load) -> planner::Cluster {
        let state = rules.state;
        let mut cluster = state.planner_input(load);
        cluster.rate_min = rules.config.rate_min;
        let unregistered = self.given_up.iter().filter(|id| state.broker(**id).is_none());
        cluster.brokers.extend(unregistered.map(|id| planner::Broker::new(*id, None, State::GivenUp)));
        for broker in &mut cluster.brokers {
            // Of a broker that does not report, neither the free space nor the progress of a copy is known.
            let may_take = broker.is_measured && !self.backoffs.targets.contains_key(&broker.id);
            if self.given_up.contains(&broker.id) {
                broker.state = State::GivenUp;
            } else if broker.state == State::Open && !may_take {
                broker.state = State::Cordoned;
            }
        }
        for planned in &mut cluster.topics {
            let Some(topic) = state.topic_named(&planned.name) else { continue };
            // The change feed is not balanced, but it is healed.
            let needs_healing = || {
                topic
                    .partitions
                    .values()
                    .flat_map(|it| it.replicas.iter())
                    .any(|id| self.given_up.contains(id))
            };
            planned.is_excluded =
                planned.is_excluded && !needs_healing() || rules.check_topic(topic).is_err();
            let factor_min = rules.factor_min(topic);
            for partition in &mut planned.partitions {
                partition.is_moving |= partition.replicas.len() < factor_min
                    || self.backoffs.partitions.contains_key(&(topic.id, partition.index));
                // The planner expects the first replica to lead.
                let leader = partition.replicas.iter().position(|id| Some(*id) == partition.leader);
                if let Some(at) = leader.filter(|_| !self.elects_preferred) {
                    partition.replicas[..=at].rotate_right(1);
                }
            }
        }
        cluster
    }
}
