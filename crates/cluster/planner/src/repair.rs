//! Repairs: the steps that are taken regardless of their effect on the balance. Each goes to the most suitable broker.

use std::cmp::Reverse;

use crate::limits::{BUSY_PERCENT, DISK_FULL_PERCENT};
use crate::model::{Cause, Model, Role, Step};
use crate::{BrokerState, Goal, Measure, Obstacle};

/// Replaces the replicas of brokers that are draining or given up, and lost ones if `goal` includes that. Returns the
/// partitions where that is impossible.
pub(crate) fn evacuate(model: &mut Model<'_>, goal: Goal) -> Vec<(usize, Obstacle)> {
    let mut leaving = Vec::new();
    for (at, item) in model.items.iter().enumerate() {
        let may_heal = !item.source.is_moving && !model.cluster.topics[item.topic].is_excluded;
        let leaves = |node: &&usize| match model.nodes[**node].broker.state {
            BrokerState::Draining => true,
            BrokerState::GivenUp => may_heal,
            BrokerState::Open | BrokerState::Cordoned => {
                may_heal
                    && goal != Goal::Evacuate
                    && model.nodes[**node].broker.lost.contains(&model.key(at))
                    && !model.is_in_sync(at, **node)
            }
            BrokerState::Down => false,
        };
        leaving.extend(item.nodes.iter().filter(leaves).map(|node| (at, *node)));
    }
    // Start with the partitions that have the fewest in-sync replicas, which are the most urgent. Among equals, place
    // the heavy ones first, so that the light ones can fill the gaps.
    leaving.sort_by_key(|(item, _)| {
        let item = &model.items[*item];
        (item.source.isr.len(), Reverse((item.written, item.bytes)))
    });
    let mut blocked = Vec::new();
    for (item, from) in leaving {
        match new_replica(model, item, Some(from)) {
            Ok(to) => {
                if model.items[item].leader == Some(from) {
                    let others = model.items[item].nodes.iter().copied();
                    let able =
                        others.filter(|node| model.open.contains(node) && model.is_in_sync(item, *node));
                    let key = |node: &usize| {
                        (!model.is_preferred(item, *node), burden(model, item, Role::Leader, *node))
                    };
                    if let Some(to) = able.min_by_key(key) {
                        model.take(Step { role: Role::Leader, item, from, to }, Cause::Evacuation);
                    }
                }
                model.take(Step { role: Role::Replica, item, from, to }, Cause::Evacuation);
            }
            Err(obstacle) => blocked.push((item, obstacle)),
        }
    }
    blocked
}

/// Chooses the broker for a new replica, which may replace another.
///
/// A partition ends up in fewer racks only if an operator drains the last open broker of a rack. Even then, an in-sync
/// replica does not leave the rack while a broker of that rack is down, since that broker may only be restarting.
fn new_replica(model: &Model<'_>, item: usize, replaced: Option<usize>) -> Result<usize, Obstacle> {
    let partition = &model.items[item];
    partition.leader.ok_or(Obstacle::NoLeader)?;
    let old = replaced.map(|node| &model.nodes[node]);
    let is_lost = old.is_some_and(|old| old.broker.state != BrokerState::Draining);
    let is_in_old_rack = |node: usize| old.is_some_and(|old| old.rack == model.nodes[node].rack);
    let mates = |node: usize| model.rack_mates(item, node, replaced.unwrap_or(node));
    let awaits_mate = replaced.is_some_and(|old| model.is_in_sync(item, old))
        && (0..model.nodes.len())
            .any(|node| is_in_old_rack(node) && model.nodes[node].broker.state == BrokerState::Down);
    let keeps_racks = is_lost || awaits_mate || model.open.iter().any(|node| is_in_old_rack(*node));
    let free = model.open.iter().copied().filter(|node| !partition.nodes.contains(node));
    free.clone().next().ok_or(Obstacle::NoBroker)?;
    let apart =
        free.filter(|node| !keeps_racks || replaced.is_none_or(|old| !model.loses_rack(item, old, *node)));
    apart.clone().next().ok_or(Obstacle::NoRack)?;
    let roomy = apart.filter(|node| model.nodes[*node].has_room(partition.bytes, DISK_FULL_PERCENT));
    let best = roomy.min_by_key(|node| {
        (
            mates(*node),
            is_lost && !is_in_old_rack(*node),
            !model.is_preferred(item, *node),
            !model.nodes[*node].has_ample_room(partition.bytes),
            burden(model, item, Role::Replica, *node),
        )
    });
    best.ok_or(Obstacle::NoRoom)
}

/// Returns a sort key that ranks `node` as the receiver of a replica or leadership; lower is better. It compares the
/// node's load first (unless the partition is idle), then its counts.
pub(crate) fn burden(
    model: &Model<'_>,
    item: usize,
    role: Role,
    node: usize,
) -> (Option<(bool, u64)>, u64, u64) {
    let partition = &model.items[item];
    let measure = if role == Role::Leader { Measure::Sent } else { Measure::Written };
    let weight = partition.weight(role, partition.leader.unwrap_or(node)).of(measure);
    let is_loaded = model.matters(measure) && weight > model.idle.of(measure);
    (
        is_loaded.then(|| (model.nodes[node].busy_percent() >= BUSY_PERCENT, model.level(measure, node))),
        model.topic_count(partition.topic, role, node),
        model.level(role.count(), node),
    )
}

/// Returns the best allowed step that moves a role from `from` to one of the open nodes that are `wanted`.
pub(crate) fn best_step(
    model: &Model<'_>,
    item: usize,
    role: Role,
    from: usize,
    wanted: impl Fn(usize) -> bool,
) -> Option<Step> {
    let takers: &[usize] = if role == Role::Leader { &model.items[item].nodes } else { &model.open };
    let steps = takers.iter().filter(|to| wanted(**to)).map(|&to| Step { role, item, from, to });
    steps.filter(|step| model.allows(*step)).min_by_key(|step| (burden(model, item, role, step.to), step.to))
}

/// Separates replicas that needlessly share a rack. Does nothing if an open broker has no rack, since it is then
/// unknown which brokers share one.
pub(crate) fn spread_over_racks(model: &mut Model<'_>) {
    if model.open.iter().any(|node| model.nodes[*node].broker.rack.is_none()) {
        return;
    }
    let wider = |model: &Model<'_>, item: usize| {
        let crowded =
            model.items[item].nodes.iter().copied().filter(|node| model.rack_mates(item, *node, *node) > 0);
        let follows = |node: usize| model.items[item].leader != Some(node);
        let from = crowded.max_by_key(|node| (follows(*node), burden(model, item, Role::Replica, *node)))?;
        best_step(model, item, Role::Replica, from, |to| model.rack_mates(item, to, from) == 0)
    };
    for item in 0..model.items.len() {
        while let Some(step) = wider(model, item) {
            model.take(step, Cause::Racks);
        }
    }
}

/// Brings leaders to the racks that their topics prefer. A replica is moved for that only if the rack has none.
pub(crate) fn prefer_racks(model: &mut Model<'_>) {
    for item in 0..model.items.len() {
        let partition = &model.items[item];
        let is_preferred = |node: usize| model.is_preferred(item, node);
        if model.topics[partition.topic].leader_rack.is_some()
            && let Some(from) = partition.leader.filter(|leader| !is_preferred(*leader))
        {
            let role =
                if partition.nodes.iter().copied().any(is_preferred) { Role::Leader } else { Role::Replica };
            if let Some(step) = best_step(model, item, role, from, is_preferred) {
                model.take(step, Cause::LeaderRack);
            }
        }
    }
}

/// Changes a topic's replication factor. Returns the partitions where that is impossible.
pub(crate) fn replicate(model: &mut Model<'_>, topic: &str, factor: usize) -> Vec<(usize, Obstacle)> {
    let topic = model.cluster.topics.iter().position(|known| &*known.name == topic);
    let items = topic.map_or(0..0, |topic| model.topics[topic].items.clone());
    items.filter_map(|item| Some((item, resize(model, item, factor).err()?))).collect()
}

/// Adds or removes replicas of a partition until it has `factor`. It removes out-of-sync replicas first, then those on
/// brokers that are not open, then those that share a rack.
fn resize(model: &mut Model<'_>, item: usize, factor: usize) -> Result<(), Obstacle> {
    while model.items[item].nodes.len() != factor {
        let partition = &model.items[item];
        let node;
        if partition.nodes.len() < factor {
            node = new_replica(model, item, None)?;
            model.add_replica(item, node);
        } else {
            // The controller would not end the move before the replicas that stay are in sync.
            if partition.nodes.iter().filter(|node| model.is_in_sync(item, **node)).count() < factor {
                return Err(Obstacle::OutOfSync);
            }
            let leader = partition.leader.ok_or(Obstacle::NoLeader)?;
            let mut ranked = partition.nodes.clone();
            ranked.sort_by_key(|node| {
                (
                    partition.source.leader != Some(model.nodes[*node].broker.id),
                    !model.is_in_sync(item, *node),
                    !model.open.contains(node),
                    model.rack_mates(item, *node, *node),
                    burden(model, item, Role::Replica, *node),
                )
            });
            node = ranked[ranked.len() - 1];
            if node == leader {
                model.take(Step { role: Role::Leader, item, from: leader, to: ranked[0] }, Cause::Factor);
            }
            model.remove_replica(item, node);
        }
        model.steps.push((Step { role: Role::Replica, item, from: node, to: node }, Cause::Factor));
    }
    Ok(())
}
