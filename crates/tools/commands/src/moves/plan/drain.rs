//! Plans how to drain a node: first its leaderships, then its replicas.

use std::collections::BTreeMap;

use chronik_admin::text::counted;

use super::{Brokers, Move, Placed, changes};

/// Moves `node` to the end of the replica list of each partition that it leads or is the preferred leader of, which
/// copies no data. The leaderships are spread over the other live in-sync replicas; a partition without one, or that is
/// being reassigned, is skipped.
pub fn hand_over(node: i32, brokers: &Brokers, partitions: &[Placed]) -> Vec<Move> {
    let mut leads = brokers.preferred(partitions);
    let mut after = partitions.to_vec();
    for partition in &mut after {
        let concerned = partition.replicas.first() == Some(&node) || partition.leader == Some(node);
        let in_sync = |id: &i32| *id != node && brokers.is_live(*id) && partition.isr.contains(id);
        if !concerned || !partition.replicas.contains(&node) || partition.is_moving {
            continue;
        }
        let Some(next) = least(&leads, partition.replicas.iter().copied().filter(in_sync)) else { continue };
        if let Some(before) = partition.replicas.first().and_then(|id| leads.get_mut(id)) {
            *before -= 1;
        }
        *leads.entry(next).or_default() += 1;
        partition.replicas.retain(|id| *id != node && *id != next);
        partition.replicas.insert(0, next);
        partition.replicas.push(node);
    }
    changes(partitions, &after)
}

/// Replaces `node` in every replica list with the least loaded broker, preferring racks that the partition is not yet
/// in.
///
/// # Errors
/// A message about the partitions that no other broker can take.
pub fn drain(node: i32, brokers: &Brokers, partitions: &[Placed]) -> Result<Vec<Move>, String> {
    let mut load = brokers.load(partitions);
    let mut after = partitions.to_vec();
    let mut stuck: Vec<&Placed> = Vec::new();
    for (partition, before) in after.iter_mut().zip(partitions) {
        if !partition.replicas.contains(&node) {
            continue;
        }
        let left: Vec<i32> = partition.replicas.iter().copied().filter(|id| *id != node).collect();
        match brokers.addition(&left, brokers.rack_of.keys().copied().filter(|id| *id != node), &load) {
            Some(next) => {
                *load.entry(next).or_default() += 1;
                partition.replicas = left;
                partition.replicas.push(next);
            }
            None => stuck.push(before),
        }
    }
    match stuck.first() {
        None => Ok(changes(partitions, &after)),
        Some(first) => Err(format!(
            "node {node} cannot be drained: {}, such as {} with {} replicas, would have fewer; other live brokers: {}. \
             Start or uncordon another broker first",
            counted(stuck.len(), "partition"),
            first.name,
            first.replicas.len(),
            brokers.rack_of.keys().filter(|id| **id != node).count(),
        )),
    }
}

/// Returns the broker with the lowest count. Ties go to the lowest id.
fn least(counts: &BTreeMap<i32, usize>, among: impl Iterator<Item = i32>) -> Option<i32> {
    among.min_by_key(|id| (counts.get(id).copied().unwrap_or_default(), *id))
}
