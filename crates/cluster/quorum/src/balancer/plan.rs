//! Asks the planner, on a copy of the controller's state and outside the quorum's lock.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::balance::Load;
use chronik_metadata::cluster::{BalanceRules, Nodes, add_disk_health};
use chronik_metadata::planner::{self, Goal, State};
use chronik_types::{NodeId, SortedMap, SortedSet};

use super::disks::BrokerDisks;
use super::moves::{Backoffs, Planned};
use super::price::{Copies, Price};

/// What a plan is made for, besides the state and the load.
pub(super) struct Request {
    pub(super) given_up: SortedSet<NodeId>,
    pub(super) disks: SortedMap<NodeId, Arc<BrokerDisks>>,
    pub(super) only_repairs: bool,
    pub(super) price: Price,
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
    /// The request's price, which has noted this plan.
    pub(super) price: Price,
    /// The copies for the sake of load that `moves` has, if it may have any.
    pub(super) copies: Option<Copies>,
    /// Whether such copies were left out, because they are not yet worth their price.
    pub(super) defers_copies: bool,
}

impl Request {
    pub(super) fn plan(mut self, rules: &BalanceRules<'_>, load: &Load, now: Duration) -> Plan {
        let cluster = self.input(rules, load);
        let mut plan = planner::plan(&cluster, if self.only_repairs { Goal::Repair } else { Goal::Maintain });
        let takers = rules.state.brokers().filter(|broker| broker.is_active() && !broker.is_cordoned());
        self.price.set_brokers(takers.map(|broker| broker.id).collect());
        let mut copies = (!self.only_repairs).then(|| Copies::of(&plan.moves));
        let defers_copies = copies.take_if(|it| !self.price.admits(it, rules.config.window, now)).is_some();
        if defers_copies {
            plan = planner::plan(&cluster, Goal::MaintainCheaply);
        }
        let blocked =
            plan.blocked.first().map(|first| format!("a partition cannot move: {}", first.obstacle));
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
                cause: one.reason.clone(),
                reason: reason.into(),
            })
        });
        Plan {
            moves: moves.collect(),
            is_optional: plan.moves.iter().any(|one| !one.reason.is_repair()),
            blocked: plan.full_disks.first().map(ToString::to_string).or(blocked),
            price: self.price,
            copies,
            defers_copies,
        }
    }

    fn input(&self, rules: &BalanceRules<'_>, load: &Load) -> planner::Cluster {
        let state = rules.state;
        let mut cluster = state.planner_input(load);
        cluster.rate_min = rules.config.rate_min;
        let unregistered = self.given_up.iter().filter(|id| state.broker(**id).is_none());
        cluster.brokers.extend(unregistered.map(|id| planner::Broker::new(*id, None, State::GivenUp)));
        for broker in &mut cluster.brokers {
            let health = self.disks.get(&broker.id).map(|disks| &disks.health);
            if let Some(health) = health {
                add_disk_health(broker, health);
            }
            // Of a broker that does not report, neither the free space nor the progress of a copy is known. One with
            // a failed directory could get a partition that it still has there, and would not start after the repair.
            let may_take = broker.is_measured
                && !self.backoffs.targets.contains_key(&broker.id)
                && health.is_none_or(|it| !it.volumes.has_failed_dir);
            if self.given_up.contains(&broker.id) {
                broker.state = State::GivenUp;
            } else if broker.state == State::Open && !may_take {
                broker.state = State::Cordoned;
            }
        }
        // The planner sees that a replica is leaving only if it is in sync. A full disk must not be relieved twice.
        for (topic, index, partition) in state.reassigning() {
            let bytes = load.partitions.get(&(topic.id, index)).map_or(0, |load| load.size_bytes);
            for id in partition.rare.removing_replicas.iter().filter(|id| !partition.isr.contains(id)) {
                if let Some(disk) =
                    cluster.brokers.iter_mut().find(|it| it.id == *id).and_then(|it| it.disk.as_mut())
                {
                    disk.free_bytes = disk.free_bytes.saturating_add(bytes);
                }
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
                    || self.disks.values().flat_map(|disks| &disks.health.lost).any(|(id, _)| *id == topic.id)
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
