//! The planner's result: the difference between the model before and after its steps.

use std::sync::Arc;

use chronik_types::{NodeId, PartitionIndex, SortedSet};

use crate::model::{Cause, Model, Nodes, Role, Step};
use crate::{BrokerState, Disk, Figures, Reason, Replicas};

/// Moves, and what they gain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one move for each partition. Leadership moves come first, and then those that copy a replica, in order
    /// of urgency. Any subset of the moves keeps the planner's limits.
    pub moves: Vec<Move>,
    /// The partitions that should get another replica, or lose one, and cannot.
    pub blocked: Vec<Blocked>,
    /// The disks that should be relieved urgently, and cannot.
    pub full_disks: Vec<FullDisk>,
    /// The plan's effect on each broker, sorted by broker id.
    pub brokers: Vec<Outcome>,
}

/// A change of one partition's replica list. The first broker of the new list is to be elected leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub topic: Arc<str>,
    pub index: PartitionIndex,
    pub from: Replicas,
    pub to: Replicas,
    /// The bytes to copy, for all new replicas together.
    pub bytes: Option<u64>,
    pub reason: Reason,
}

/// A partition that cannot be moved as it should.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{topic}-{index} cannot move: {obstacle}")]
pub struct Blocked {
    pub topic: Arc<str>,
    pub index: PartitionIndex,
    pub replicas: Replicas,
    pub obstacle: Obstacle,
}

/// A disk that is nearly full, and that the plan cannot relieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a disk of broker {broker} is {used_percent}% full, and none of its replicas can move to another broker"
)]
pub struct FullDisk {
    pub broker: NodeId,
    pub used_percent: u8,
}

/// The reason why a partition cannot move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("it has no leader to copy from")]
    NoLeader,
    #[error("every broker that is up and not cordoned has a replica of it already")]
    NoBroker,
    #[error("it would be in fewer racks")]
    NoRack,
    #[error("no broker in a suitable rack has enough disk space")]
    NoRoom,
    #[error("too few of its replicas are in sync")]
    OutOfSync,
}

/// A broker's load before and after a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub id: NodeId,
    pub before: Load,
    pub after: Load,
}

/// A broker's load once the running reassignments have ended and the preferred leaders lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    pub replicas: u64,
    pub leaders: u64,
    /// See [`crate::Measure::Written`]; `None` if the broker is not measured.
    pub written: Option<u64>,
    /// See [`crate::Measure::Sent`].
    pub sent: Option<u64>,
    pub disk_used_percent: Option<u8>,
}

impl Move {
    /// Returns the brokers that gain a replica.
    pub fn added(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// Whether a broker has to copy the partition.
    pub fn copies(&self) -> bool {
        self.added().next().is_some()
    }
}

impl Plan {
    pub(crate) fn between(
        before: &Model<'_>,
        after: &Model<'_>,
        mut blocked: Vec<(usize, Obstacle)>,
    ) -> Plan {
        let mut is_listed = vec![false; after.items.len()];
        let mut moves = Vec::new();
        let mut copies = Vec::new();
        for &(step, cause) in &after.steps {
            if !is_listed[step.item]
                && let Some(step) = lasting(before, after, step, cause)
            {
                is_listed[step.item] = true;
                let list = if step.role == Role::Leader { &mut moves } else { &mut copies };
                list.push(move_of(after, step.item, reason(before, after, step, cause)));
            }
        }
        moves.append(&mut copies);
        blocked.sort_by_key(|(item, _)| *item);
        blocked.dedup_by_key(|(item, _)| *item);
        let blocked = blocked.into_iter().map(|(item, obstacle)| {
            let item = &after.items[item];
            let topic = Arc::clone(&after.cluster.topics[item.topic].name);
            Blocked { topic, index: item.source.index, replicas: item.source.replicas.clone(), obstacle }
        });
        let outcome = |node: usize| Outcome {
            id: after.nodes[node].broker.id,
            before: load(before, node),
            after: load(after, node),
        };
        Plan {
            moves,
            blocked: blocked.collect(),
            full_disks: Vec::new(),
            brokers: (0..after.nodes.len()).map(outcome).collect(),
        }
    }
}

/// Returns `step` if it still explains its partition's move in the finished plan, with the destination replaced by the
/// final one. Returns `None` if later steps have undone it.
fn lasting(before: &Model<'_>, after: &Model<'_>, step: Step, cause: Cause) -> Option<Step> {
    if cause == Cause::Factor {
        return (step.role == Role::Replica).then_some(step);
    }
    let [old, new] = [before, after].map(|model| &model.items[step.item]);
    let added: Nodes = new.nodes.iter().copied().filter(|node| !old.nodes.contains(node)).collect();
    if added.is_empty() {
        let from = old.leader.filter(|from| *from == step.from && old.leader != new.leader)?;
        return Some(Step { role: Role::Leader, from, to: new.leader?, ..step });
    }
    let is_in_rack = |node: usize| after.nodes[node].rack == after.nodes[step.to].rack;
    let to = added.into_iter().max_by_key(|node| (*node == step.to, is_in_rack(*node)))?;
    let has_left = old.nodes.contains(&step.from) && !new.nodes.contains(&step.from);
    (step.role == Role::Replica && has_left).then_some(Step { to, ..step })
}

fn move_of(after: &Model<'_>, item: usize, reason: Reason) -> Move {
    let item = &after.items[item];
    let from = item.source.replicas.clone();
    let id = |node: &usize| after.nodes[*node].broker.id;
    let mut to: Replicas = item.nodes.iter().map(id).collect();
    let leader = item.leader.as_ref().map(id);
    to.sort_by_key(|id| (Some(*id) != leader, from.iter().position(|old| old == id).unwrap_or(usize::MAX)));
    let added = to.iter().filter(|id| !from.contains(id)).count() as u64;
    let bytes = (added == 0 || item.source.bytes.is_some()).then_some(item.bytes * added);
    let topic = Arc::clone(&after.cluster.topics[item.topic].name);
    Move { topic, index: item.source.index, from, to, bytes, reason }
}

fn reason(before: &Model<'_>, after: &Model<'_>, step: Step, cause: Cause) -> Reason {
    let item = &before.items[step.item];
    let giver = &before.nodes[step.from];
    let broker = giver.broker.id;
    let figures = |of: &dyn Fn(&Model<'_>, usize) -> u64| {
        [step.from, step.to].map(|node| Figures {
            broker: after.nodes[node].broker.id,
            before: of(before, node),
            after: of(after, node),
        })
    };
    let racks = |model: &Model<'_>| {
        model.items[step.item]
            .nodes
            .iter()
            .map(|node| model.nodes[*node].rack)
            .collect::<SortedSet<_>>()
            .len()
    };
    match cause {
        Cause::Evacuation if giver.broker.state == BrokerState::Draining => Reason::Drained { broker },
        Cause::Evacuation if giver.broker.state != BrokerState::GivenUp => Reason::Offline { broker },
        Cause::Evacuation => {
            Reason::GivenUp { broker, in_sync: item.source.isr.len(), replicas: item.nodes.len() }
        }
        Cause::Factor => {
            Reason::ReplicationFactor { before: item.nodes.len(), after: after.items[step.item].nodes.len() }
        }
        Cause::Racks => Reason::Racks { before: racks(before), after: racks(after) },
        Cause::Disk(used_percent) => Reason::FillingDisk { broker, used_percent, bytes: item.bytes },
        Cause::LeaderRack => Reason::LeaderRack {
            rack: before.cluster.topics[item.topic].leader_rack.clone().unwrap_or_default(),
        },
        Cause::Device => {
            Reason::BusyDevice { broker, busy_percent: giver.busy_percent(), rate: item.written }
        }
        Cause::Uneven(measure) => {
            let [from, to] = figures(&|model, node| model.level(measure, node));
            let given = item.weight(step.role, step.from).of(measure);
            let taken = after.items[step.item].weight(step.role, step.to).of(measure);
            Reason::Uneven { measure, amount: given.max(taken), from, to }
        }
        Cause::UnevenTopic => {
            let [from, to] = figures(&|model, node| model.topic_count(item.topic, step.role, node));
            Reason::UnevenTopic { measure: step.role.count(), from, to }
        }
    }
}

fn load(model: &Model<'_>, node: usize) -> Load {
    let node = &model.nodes[node];
    let later = |disk: Disk| Disk {
        free_bytes: disk.free_bytes.saturating_add(node.leaving_bytes).saturating_sub(node.arriving_bytes),
        ..disk
    };
    Load {
        replicas: node.sums.replicas,
        leaders: node.sums.leaders,
        written: node.broker.is_measured.then_some(node.sums.written),
        sent: node.broker.is_measured.then_some(node.sums.sent),
        disk_used_percent: node.broker.disk.map(|disk| later(disk).used_percent()),
    }
}
