//! Replica placement: pure functions from the current cluster state to a list of reassignments.
//!
//! No plan puts two replicas on one broker, or moves one to a broker that is down. All but `replicate` keep each
//! partition's replication factor, and the number of racks that it spans, unless the drained node was the last in its
//! rack. Plans are deterministic, so a new run continues an interrupted one.

pub mod disks;
mod drain;
mod rebalance;
mod replicate;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::options::partition_name::PartitionName;

pub use drain::{drain, hand_over};
pub use rebalance::rebalance;
pub use replicate::replicate;

/// The live brokers and their racks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Brokers {
    pub rack_of: BTreeMap<i32, Option<String>>,
}

/// A partition's current placement, or its target placement if it is being reassigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    pub name: PartitionName,
    /// The first replica is the preferred leader.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub leader: Option<i32>,
    /// Whether a reassignment is in progress and not stuck.
    pub is_moving: bool,
}

/// A change to one partition's replica list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub name: PartitionName,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

impl Move {
    /// Returns the brokers that gain a replica and so must copy the data.
    pub fn added(&self) -> impl Iterator<Item = i32> + '_ {
        self.to.iter().copied().filter(|to| !self.from.contains(to))
    }
}

impl Brokers {
    fn rack(&self, id: i32) -> Option<&str> {
        self.rack_of.get(&id).and_then(Option::as_deref)
    }

    pub fn is_live(&self, id: i32) -> bool {
        self.rack_of.contains_key(&id)
    }

    /// Returns whether another one of `replicas` is in the rack of `id`.
    fn shares_rack(&self, id: i32, mut replicas: impl Iterator<Item = i32>) -> bool {
        self.rack(id).is_some_and(|rack| replicas.any(|other| other != id && self.rack(other) == Some(rack)))
    }

    /// Returns how many racks `replicas` span. A broker without a rack counts as a rack of its own.
    fn racks(&self, replicas: &[i32]) -> usize {
        let racks: BTreeSet<(Option<&str>, i32)> = replicas
            .iter()
            .map(|id| match self.rack(*id) {
                Some(rack) => (Some(rack), 0),
                None => (None, *id),
            })
            .collect();
        racks.len()
    }

    /// Returns the best broker of `among` for one more replica: the least loaded of those that add most racks.
    fn addition(
        &self,
        replicas: &[i32],
        among: impl Iterator<Item = i32>,
        load: &BTreeMap<i32, usize>,
    ) -> Option<i32> {
        let free = among.filter(|id| !replicas.contains(id));
        free.min_by_key(|id| (Reverse(self.racks(&[replicas, &[*id]].concat())), load.get(id), *id))
    }

    /// Returns the number of replicas on each live broker.
    fn load(&self, partitions: &[Placed]) -> BTreeMap<i32, usize> {
        self.count(partitions.iter().flat_map(|partition| partition.replicas.iter().copied()))
    }

    /// Returns the number of partitions for which each live broker is the preferred leader.
    fn preferred(&self, partitions: &[Placed]) -> BTreeMap<i32, usize> {
        self.count(partitions.iter().filter_map(|partition| partition.replicas.first().copied()))
    }

    fn count(&self, ids: impl Iterator<Item = i32>) -> BTreeMap<i32, usize> {
        let mut counts: BTreeMap<i32, usize> = self.rack_of.keys().map(|id| (*id, 0)).collect();
        for id in ids {
            if let Some(count) = counts.get_mut(&id) {
                *count += 1;
            }
        }
        counts
    }
}

/// Returns a move for each partition whose replica list differs between `before` and `after`.
fn changes(before: &[Placed], after: &[Placed]) -> Vec<Move> {
    let pairs = before.iter().zip(after).filter(|(before, after)| before.replicas != after.replicas);
    pairs
        .map(|(before, after)| Move {
            name: before.name.clone(),
            from: before.replicas.clone(),
            to: after.replicas.clone(),
        })
        .collect()
}
