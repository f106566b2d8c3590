//! Moves replicas off the volumes that are filling, cordoned ones included.
//!
//! Each volume is judged by itself, since free space on another volume of the broker does not help it. The replicas on
//! a full volume are out of sync, so they may be moved even if their partition is not fully in sync.

use std::cmp::Reverse;

use crate::limits::{DISK_FILLING_PERCENT, DISK_FULL_PERCENT, DISK_TARGET_PERCENT, LITTLE_DIVISOR};
use crate::model::{Cause, Model, Role, Step};
use crate::repair::{best_step, burden};
use crate::{BrokerState, Disk, FullDisk};

/// A replica with less than this fraction (1/n) of the average size on a filling disk is not worth moving.
const SMALL_DIVISOR: u64 = 10;
/// A disk with less free space takes no writes.
const WRITABLE_BYTES_MIN: u64 = 1 << 20;

/// Moves replicas off the filling disks. Returns the disks that are nearly full, and from which no replica can move.
pub(crate) fn relieve_disks(model: &mut Model<'_>) -> Vec<FullDisk> {
    let mut disks = Vec::new();
    for (at, node) in model.nodes.iter().enumerate() {
        let broker = &node.broker;
        if matches!(broker.state, BrokerState::Open | BrokerState::Cordoned) {
            if broker.volumes.is_empty()
                && let Some(disk) = broker.disk
            {
                disks.push((at, None, disk));
            }
            disks
                .extend(broker.volumes.iter().zip(0..).map(|(volume, index)| (at, Some(index), volume.disk)));
        }
    }
    disks.retain(|(_, _, disk)| disk.is_filling());
    disks.sort_by_key(|(_, _, disk)| Reverse(disk.used_percent()));
    disks.into_iter().filter_map(|(from, volume, disk)| relieve(model, from, volume, disk)).collect()
}

/// Relieves one of a node's volumes or, without `volume`, its only one.
fn relieve(model: &mut Model<'_>, from: usize, volume: Option<usize>, disk: Disk) -> Option<FullDisk> {
    let node = &model.nodes[from];
    let broker = node.broker.id;
    let mut leaving = if volume.is_some() { 0 } else { node.leaving_bytes };
    let mut held = Vec::new();
    for (at, item) in model.items.iter().enumerate() {
        let is_on_volume = volume.map(|volume| node.broker.volumes[volume].replicas.contains(&model.key(at)));
        match (item.nodes.contains(&from), is_on_volume) {
            (true, None | Some(true)) => held.push((item.bytes, at)),
            (false, Some(true)) => leaving += item.bytes,
            _ => {}
        }
    }
    let held_bytes: u64 = held.iter().map(|(bytes, _)| bytes).sum();
    // If other files fill the disk, even an empty replica has to leave before it can be written to.
    let free_at_best = disk.free_bytes.saturating_add(leaving + held_bytes);
    let stays_full = free_at_best < WRITABLE_BYTES_MIN.min(disk.total_bytes / 100);
    // `Node::has_room` ignores the disk limits of a broker that holds little data, so balancing could move replicas
    // back to it. Move replicas off only if the broker holds twice that amount.
    let holds_enough = held_bytes > disk.free_bytes / LITTLE_DIVISOR * 2;
    if held.is_empty() || disk.excess(DISK_FILLING_PERCENT) <= leaving || !(stays_full || holds_enough) {
        return None;
    }
    let small = held_bytes / held.len() as u64 / SMALL_DIVISOR;
    held.retain(|(bytes, _)| stays_full || *bytes > small);
    held.sort_unstable();
    let steps = model.steps.len();
    while let needed @ 1.. = disk.excess(DISK_TARGET_PERCENT).saturating_sub(leaving)
        && !held.is_empty()
    {
        // Take the largest replica that is no larger than needed, or else the smallest.
        let (bytes, item) =
            held.remove(held.partition_point(|(bytes, _)| *bytes <= needed).saturating_sub(1));
        if let Some(step) = step_off(model, item, from, disk) {
            model.take(step, Cause::Disk(disk.used_percent()));
            leaving += bytes;
        }
    }
    let is_stuck = model.steps.len() == steps && disk.excess(DISK_FULL_PERCENT) > leaving;
    is_stuck.then(|| FullDisk { broker, used_percent: disk.used_percent() })
}

/// Chooses the step that moves a replica off a filling disk. If the disk is nearly full, fewer limits apply: only those
/// on racks and on space.
fn step_off(model: &Model<'_>, item: usize, from: usize, disk: Disk) -> Option<Step> {
    let has_space = |to: usize| {
        let taker = &model.nodes[to];
        taker.broker.disk.is_some_and(|disk| disk.excess(DISK_TARGET_PERCENT) <= taker.leaving_bytes)
    };
    let usual = best_step(model, item, Role::Replica, from, has_space);
    let partition = &model.items[item];
    let is_urgent = disk.excess(DISK_FULL_PERCENT) > 0 || !model.is_in_sync(item, from);
    let must_stay = partition.leader.is_none()
        || partition.source.is_moving
        || model.cluster.topics[partition.topic].is_excluded;
    if usual.is_some() || !is_urgent || must_stay {
        return usual;
    }
    let takers = model.open.iter().copied().filter(|&to| {
        has_space(to)
            && !partition.nodes.contains(&to)
            && !partition.source.replicas.contains(&model.nodes[to].broker.id)
            && model.keeps_spread(item, from, to)
            && !model.loses_rack(item, from, to)
            && model.nodes[to].has_ample_room(partition.bytes)
    });
    let to = takers.min_by_key(|to| burden(model, item, Role::Replica, *to))?;
    Some(Step { role: Role::Replica, item, from, to })
}
