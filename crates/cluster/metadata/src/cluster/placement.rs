//! Replica placement for new partitions: across as many racks as possible, and evenly across brokers.
//!
//! The leader is the unfenced broker that leads the fewest partitions of the topic. Each other replica goes to the rack
//! with the fewest replicas of its partition, and within that rack to the broker with the fewest replicas of the topic.
//! So within a topic, brokers differ by at most one replica and one leadership, as far as uneven racks and fenced
//! brokers allow. Ties are broken at random, so that each broker shares partitions with many others and small topics do
//! not pile up on the same brokers.
//!
//! Kafka's `StripedReplicaPlacer` has the same rules for racks and fenced brokers (a fenced broker never leads, and is
//! used only if its rack has no other). But it slides a window over a ring of brokers, which leaves some with a few
//! more replicas than others.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use chronik_types::NodeId;

use super::{Nodes, Random};
use crate::records::Name;

/// How many random placements are tried in search of an even one.
const TRIES: usize = 4;

/// A broker that can hold replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The broker.
    pub id: NodeId,
    /// Its rack.
    pub rack: Option<Name>,
    /// Whether the broker is fenced. A fenced broker can hold a replica, but cannot be the preferred leader.
    pub fenced: bool,
}

/// What to place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// How many partitions.
    pub partitions: i32,
    /// How many replicas each.
    pub replication_factor: i16,
}

/// Why placement failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// The replication factor is zero or negative.
    #[error("a partition cannot have {0} replicas.")]
    NotPositive(i16),
    /// No broker can lead.
    #[error("every broker is down.")]
    AllFenced,
    /// More replicas than brokers.
    #[error(
        "{wanted} replicas need as many brokers, but those that are registered and not cordoned number {brokers}."
    )]
    TooFewBrokers {
        /// How many replicas were asked for.
        wanted: i16,
        /// How many brokers could hold one.
        brokers: usize,
    },
}

/// Returns the replicas of each partition, with the preferred leader first.
///
/// # Errors
/// If the replication factor is not positive, no broker is unfenced, or there are too few brokers.
pub fn place(
    placement: Placement,
    slots: &[Slot],
    random: &mut Random,
) -> Result<Vec<Nodes>, PlacementError> {
    let wanted = placement.replication_factor;
    if wanted <= 0 {
        return Err(PlacementError::NotPositive(wanted));
    }
    if slots.iter().all(|slot| slot.fenced) {
        return Err(PlacementError::AllFenced);
    }
    if slots.len() < wanted as usize {
        return Err(PlacementError::TooFewBrokers { wanted, brokers: slots.len() });
    }
    let even = Cluster::new(slots).can_be_even();
    let (mut cluster, mut placed) = attempt(placement, slots, random);
    for _ in 1..TRIES {
        // Rarely, alternating between racks leaves one broker with two more replicas than another. Another random order
        // fixes that.
        if !even || cluster.spread() <= 1 {
            break;
        }
        let another = attempt(placement, slots, random);
        if another.0.spread() < cluster.spread() {
            (cluster, placed) = another;
        }
    }
    Ok(placed)
}

fn attempt(placement: Placement, slots: &[Slot], random: &mut Random) -> (Cluster, Vec<Nodes>) {
    let mut cluster = Cluster::new(slots);
    let count = placement.replication_factor as usize;
    let placed = (0..placement.partitions.max(0)).map(|_| cluster.next(count, random)).collect();
    (cluster, placed)
}

/// A broker, with the replicas and leaderships of the topic assigned to it so far.
struct BrokerLoad {
    id: NodeId,
    rack: usize,
    fenced: bool,
    replicas: usize,
    led: usize,
}

/// A rack, with the replicas of the topic assigned to its brokers so far.
#[derive(Default)]
struct Rack {
    brokers: usize,
    replicas: usize,
    /// Number of replicas of the current partition.
    of_partition: usize,
}

impl Rack {
    /// Replicas per broker, in thousandths.
    fn load(&self) -> usize {
        self.replicas * 1000 / self.brokers
    }
}

struct Cluster {
    loads: Vec<BrokerLoad>,
    racks: Vec<Rack>,
}

impl Cluster {
    fn new(slots: &[Slot]) -> Self {
        let mut by_name: BTreeMap<&Option<Name>, usize> = BTreeMap::new();
        let mut cluster = Cluster { loads: Vec::with_capacity(slots.len()), racks: Vec::new() };
        for slot in slots {
            let rack = *by_name.entry(&slot.rack).or_insert(cluster.racks.len());
            if rack == cluster.racks.len() {
                cluster.racks.push(Rack::default());
            }
            cluster.racks[rack].brokers += 1;
            cluster.loads.push(BrokerLoad { id: slot.id, rack, fenced: slot.fenced, replicas: 0, led: 0 });
        }
        cluster
    }

    /// Places the replicas of the next partition. Requires at least `count` brokers, one of them unfenced.
    fn next(&mut self, count: usize, random: &mut Random) -> Nodes {
        random.shuffle(&mut self.loads);
        for rack in &mut self.racks {
            rack.of_partition = 0;
        }
        let racks = &self.racks;
        let unfenced = (0..self.loads.len()).filter(|at| !self.loads[*at].fenced);
        let leader = unfenced.min_by_key(|at| {
            let seat = &self.loads[*at];
            (seat.led, racks[seat.rack].load(), seat.replicas)
        });
        let leader = leader.expect("the caller found an unfenced broker");
        self.loads[leader].led += 1;
        let mut nodes = Nodes::new();
        self.seat(leader, &mut nodes);
        while nodes.len() < count {
            let racks = &self.racks;
            let free = (0..self.loads.len()).filter(|at| !nodes.contains(&self.loads[*at].id));
            // On a tie, use the broker with the most leaderships as a follower, so that the others remain free to lead.
            let follower = free.min_by_key(|at| {
                let seat = &self.loads[*at];
                let rack = &racks[seat.rack];
                (rack.of_partition, rack.load(), seat.fenced, seat.replicas, Reverse(seat.led))
            });
            self.seat(follower.expect("the caller counted the brokers"), &mut nodes);
        }
        assert!(!self.loads[leader].fenced, "a fenced broker is never the preferred leader");
        nodes
    }

    /// Whether every broker can get an equal share.
    fn can_be_even(&self) -> bool {
        let size = self.racks.first().map(|rack| rack.brokers);
        self.racks.iter().all(|rack| Some(rack.brokers) == size) && !self.loads.iter().any(|seat| seat.fenced)
    }

    /// Returns the difference between the highest and the lowest replica count of any broker.
    fn spread(&self) -> usize {
        let replicas = || self.loads.iter().map(|seat| seat.replicas);
        replicas().max().unwrap_or(0) - replicas().min().unwrap_or(0)
    }

    fn seat(&mut self, at: usize, nodes: &mut Nodes) {
        let seat = &mut self.loads[at];
        assert!(!nodes.contains(&seat.id), "a broker has at most one replica of a partition");
        seat.replicas += 1;
        self.racks[seat.rack].replicas += 1;
        self.racks[seat.rack].of_partition += 1;
        nodes.push(seat.id);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;
    use crate::cluster::Seed;

    fn slot(id: i32, rack: Option<&str>, fenced: bool) -> Slot {
        Slot { id: NodeId(id), rack: rack.map(Name::from), fenced }
    }

    fn placed(partitions: i32, replication_factor: i16, slots: &[Slot], seed: u128) -> Vec<Nodes> {
        let placement = Placement { partitions, replication_factor };
        place(placement, slots, &mut Random::new(Seed(seed))).expect("there are enough brokers")
    }

    #[test]
    fn refusals_say_why() {
        let one = [slot(1, None, false)];
        let refused = |slots: &[Slot], rf| {
            let placement = Placement { partitions: 1, replication_factor: rf };
            place(placement, slots, &mut Random::new(Seed(1))).expect_err("it cannot be placed").to_string()
        };
        assert_eq!(refused(&one, 0), "a partition cannot have 0 replicas.");
        assert_eq!(refused(&[slot(1, None, true)], 1), "every broker is down.");
        assert!(refused(&one, 3).starts_with("3 replicas need as many brokers"));
        assert_eq!(refused(&[], 1), "every broker is down.");
    }

    /// Returns the difference between the highest and the lowest count of any broker in `taken`.
    fn spread(slots: &[Slot], taken: impl Iterator<Item = NodeId>) -> usize {
        let mut counts: BTreeMap<NodeId, usize> = slots.iter().map(|slot| (slot.id, 0)).collect();
        for id in taken {
            *counts.get_mut(&id).expect("a broker of the cluster") += 1;
        }
        counts.values().max().copied().unwrap_or(0) - counts.values().min().copied().unwrap_or(0)
    }

    proptest! {
        #[test]
        fn replicas_are_distinct_spread_over_racks_and_led_by_the_unfenced(
            brokers in prop::collection::vec((0..4u8, prop::bool::weighted(0.2)), 1..12),
            partitions in 1..40i32, rf in 1..6i16, seed: u128,
        ) {
            let slots: Vec<Slot> =
                brokers.iter().enumerate().map(|(id, (rack, fenced))| slot(id as i32, Some(&rack.to_string()), *fenced)).collect();
            prop_assume!(slots.iter().any(|slot| !slot.fenced) && slots.len() >= rf as usize);
            let rack_of = |id: NodeId| slots[id.0 as usize].rack.clone();
            let racks: BTreeSet<_> = slots.iter().map(|slot| slot.rack.clone()).collect();
            for nodes in placed(partitions, rf, &slots, seed) {
                prop_assert_eq!(nodes.len(), rf as usize);
                prop_assert!(!slots[nodes[0].0 as usize].fenced);
                let distinct: BTreeSet<_> = nodes.iter().collect();
                prop_assert_eq!(distinct.len(), nodes.len());
                let used: BTreeSet<_> = nodes.iter().map(|id| rack_of(*id)).collect();
                prop_assert_eq!(used.len(), racks.len().min(nodes.len()));
            }
        }

        #[test]
        fn no_broker_gets_two_more_than_another(
            racks in 1..6i32, in_each in 1..6i32, partitions in 1..60i32, rf in 1..6i16, seed: u128,
        ) {
            prop_assume!(racks * in_each >= i32::from(rf));
            let slots: Vec<Slot> =
                (0..racks * in_each).map(|id| slot(id, Some(&(id % racks).to_string()), false)).collect();
            let placed = placed(partitions, rf, &slots, seed);
            prop_assert!(spread(&slots, placed.iter().flatten().copied()) <= 1, "replicas {:?}", placed);
            prop_assert!(spread(&slots, placed.iter().map(|nodes| nodes[0])) <= 1, "leaders {:?}", placed);
            for nodes in &placed {
                let mut in_rack = vec![0; racks as usize];
                nodes.iter().for_each(|id| in_rack[(id.0 % racks) as usize] += 1);
                prop_assert!(in_rack.iter().max().unwrap() - in_rack.iter().min().unwrap() <= 1);
            }
        }
    }
}
