//! Runs the planner for the balancer, on a copy of the controller's state and outside the quorum's lock.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::balance::Load;
use chronik_metadata::cluster::{BalanceRules, Nodes, add_disk_health};
use chronik_metadata::planner::{self, BrokerState, Goal};
use chronik_types::{NodeId, SortedMap, SortedSet};

use super::disks::BrokerDisks;
use super::moves::{Backoffs, Planned};
use super::price::{Copies, Price};

/// The inputs of a plan, besides the cluster state and the load.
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
    /// Whether any of the moves only improves the balance, and is not a repair.
    pub(super) is_optional: bool,
    /// A description of the first repair that is not possible. It names no topic, because whoever reads it may not be
    /// authorized to see that topic.
    pub(super) blocked: Option<String>,
    /// The request's [`Price`], updated with the copies that this plan wanted.
    pub(super) price: Price,
    /// The replica copies in `moves` that balance load. `None` if the plan was not allowed to have any.
    pub(super) copies: Option<Copies>,
    /// Whether copies that balance load were left out, because the imbalance has not lasted long enough.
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
            // The reason covers only one pair of brokers, so add the target replicas if the move takes several steps.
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
        cluster.brokers.extend(unregistered.map(|id| planner::Broker::new(*id, None, BrokerState::GivenUp)));
        for broker in &mut cluster.brokers {
            let health = self.disks.get(&broker.id).map(|disks| &disks.health);
            if let Some(health) = health {
                add_disk_health(broker, health);
            }
            // Give no replicas to a broker that does not report, since neither its free space nor the progress of a
            // copy would be known. Give none to a broker with a failed log directory either. It could get a partition
            // that it still has in that directory, and would refuse to start once the directory is repaired.
            let may_take = broker.is_measured
                && !self.backoffs.targets.contains_key(&broker.id)
                && health.is_none_or(|it| !it.volumes.has_failed_dir);
            if self.given_up.contains(&broker.id) {
                broker.state = BrokerState::GivenUp;
            } else if broker.state == BrokerState::Open && !may_take {
                broker.state = BrokerState::Cordoned;
            }
        }
        // The planner accounts for a leaving replica only if it is in sync. Count the space of the other leaving
        // replicas as free here, so that a full disk is not relieved twice.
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
            // The change feed topic is excluded from balancing, but its lost replicas are still replaced.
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
                // The planner expects the first replica to lead. Without preferred elections the current leader stays,
                // so put it first.
                let leader = partition.replicas.iter().position(|id| Some(*id) == partition.leader);
                if !self.elects_preferred
                    && let Some(at) = leader
                {
                    partition.replicas[..=at].rotate_right(1);
                }
            }
        }
        cluster
    }
}
