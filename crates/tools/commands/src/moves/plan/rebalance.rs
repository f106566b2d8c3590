//! Plans how to spread replicas and leaderships evenly over the brokers, with few moves.
//!
//! The first step separates replicas that needlessly share a rack. The second evens out the replica counts, moving only
//! the surplus. The last evens out the preferred leaders, which copies no data because it only reorders replica lists.
//! A move is found in an index by broker, so that it costs the same with any number of partitions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::{Brokers, Move, Placed, changes};

/// Returns the moves that balance the cluster.
pub fn rebalance(brokers: &Brokers, partitions: &[Placed]) -> Vec<Move> {
    let mut after = partitions.to_vec();
    for partition in after.iter_mut().filter(|partition| !partition.is_moving) {
        partition.leader = None;
    }
    spread_over_racks(brokers, &mut after);
    even_replicas(brokers, &mut after);
    even_leaders(brokers, &mut after);
    changes(partitions, &after)
}

fn spread_over_racks(brokers: &Brokers, partitions: &mut [Placed]) {
    let mut load = brokers.load(partitions);
    for partition in partitions.iter_mut().filter(|partition| !partition.is_moving) {
        while let Some((at, next)) = wider(brokers, &load, &partition.replicas) {
            let before = std::mem::replace(&mut partition.replicas[at], next);
            shift(&mut load, before, next);
        }
    }
}

/// Finds a move that puts the partition in one more rack, preferably from the fullest broker to the emptiest. Returns
/// the replica's position and its new broker.
fn wider(brokers: &Brokers, load: &BTreeMap<i32, usize>, replicas: &[i32]) -> Option<(usize, i32)> {
    let is_shared = |id: i32| brokers.shares_rack(id, replicas.iter().copied());
    let crowded = replicas.iter().enumerate().filter(|(_, old)| is_shared(**old));
    let (at, _) = crowded.min_by_key(|(_, old)| Reverse(load[*old]))?;
    let apart = load.iter().filter(|(next, _)| !replicas.contains(next) && !is_shared(**next));
    Some((at, *apart.min_by_key(|(_, count)| **count)?.0))
}

fn even_replicas(brokers: &Brokers, partitions: &mut [Placed]) {
    // A move can make another one possible that its round has already passed over.
    while Round::new(brokers, partitions).run() > 0 {}
}

/// One pass over the replicas that could move. Brokers and topics are numbered from 0, and a partition is known by its
/// place in `partitions`.
struct Round<'a> {
    brokers: &'a Brokers,
    partitions: &'a mut [Placed],
    ids: Vec<i32>,
    topic_of: Vec<usize>,
    load: Vec<usize>,
    /// For each broker, its partitions by topic.
    held: Vec<BTreeMap<usize, BTreeSet<usize>>>,
    /// For each pair of brokers that was tried, by giver and taker, the topics that may still move.
    offers: Vec<Vec<Option<BinaryHeap<Offer>>>>,
}

/// How many more replicas of a topic the giver had than the taker, and the first of them that was not tried yet.
type Offer = (isize, Reverse<usize>);

impl<'a> Round<'a> {
    fn new(brokers: &'a Brokers, partitions: &'a mut [Placed]) -> Round<'a> {
        let (ids, load): (Vec<i32>, Vec<usize>) = brokers.load(partitions).into_iter().unzip();
        let mut held = vec![BTreeMap::<usize, BTreeSet<usize>>::new(); ids.len()];
        let mut topics = BTreeMap::new();
        let mut topic_of = Vec::new();
        for (found, partition) in partitions.iter().enumerate() {
            let unused = topics.len();
            let topic = *topics.entry(partition.name.topic.as_str()).or_insert(unused);
            topic_of.push(topic);
            for broker in partition.replicas.iter().filter_map(|id| ids.binary_search(id).ok()) {
                held[broker].entry(topic).or_default().insert(found);
            }
        }
        let offers = vec![vec![None; ids.len()]; ids.len()];
        Round { brokers, partitions, ids, topic_of, load, held, offers }
    }

    /// Returns the number of moves.
    fn run(mut self) -> usize {
        let mut emptiest_first: Vec<usize> = (0..self.ids.len()).collect();
        let mut moves: usize = 0;
        loop {
            emptiest_first.sort_by_key(|broker| (self.load[*broker], *broker));
            let Some((from, to)) = self.widest_gap(&emptiest_first) else { return moves };
            let Some(found) = self.take_offer(from, to) else { continue };
            for id in self.partitions[found].replicas.iter_mut().filter(|id| **id == self.ids[from]) {
                *id = self.ids[to];
            }
            self.held[from].entry(self.topic_of[found]).or_default().remove(&found);
            self.held[to].entry(self.topic_of[found]).or_default().insert(found);
            self.load[from] -= 1;
            self.load[to] += 1;
            moves += 1;
        }
    }

    /// Returns the giver and the taker whose replica counts differ most, and by at least two, among those with offers.
    fn widest_gap(&self, emptiest_first: &[usize]) -> Option<(usize, usize)> {
        let mut best = None;
        let mut gap = 2;
        for &from in emptiest_first.iter().rev() {
            let mut takers = emptiest_first.iter().take_while(|to| self.load[**to] + gap <= self.load[from]);
            if let Some(&to) =
                takers.find(|to| self.offers[from][**to].as_ref().is_none_or(|left| !left.is_empty()))
            {
                (best, gap) = (Some((from, to)), self.load[from] - self.load[to] + 1);
            }
        }
        best
    }

    /// Finds a replica that can move, of the topic that is spread most unevenly between the two brokers.
    fn take_offer(&mut self, from: usize, to: usize) -> Option<usize> {
        let mut offers = self.offers[from][to].take().unwrap_or_else(|| {
            let firsts = self.held[from].values().filter_map(BTreeSet::first);
            firsts.map(|first| (self.excess(*first, from, to), Reverse(*first))).collect()
        });
        let mut taken = None;
        while taken.is_none()
            && let Some((before, Reverse(first))) = offers.pop()
        {
            let excess = self.excess(first, from, to);
            if excess < before {
                offers.push((excess, Reverse(first)));
                continue;
            }
            let mut untried = self.held[from][&self.topic_of[first]].range(first..).copied();
            taken = untried.find(|found| self.fits(&self.partitions[*found], self.ids[from], self.ids[to]));
            offers.extend(taken.map(|found| (excess, Reverse(found))));
        }
        self.offers[from][to] = Some(offers);
        taken
    }

    fn excess(&self, found: usize, from: usize, to: usize) -> isize {
        let count =
            |broker: usize| self.held[broker].get(&self.topic_of[found]).map_or(0, BTreeSet::len) as isize;
        count(from) - count(to)
    }

    /// Returns whether the replica on `from` can move to `to`, without the partition losing a rack.
    fn fits(&self, partition: &Placed, from: i32, to: i32) -> bool {
        let others = partition.replicas.iter().copied().filter(|id| *id != from);
        !partition.is_moving
            && !partition.replicas.contains(&to)
            && (!self.brokers.shares_rack(to, others.clone()) || self.brokers.shares_rack(from, others))
    }
}

/// For each preferred leader and each live follower, the partitions that the follower could take over.
type Handovers = BTreeMap<i32, BTreeMap<i32, BTreeSet<usize>>>;

fn even_leaders(brokers: &Brokers, partitions: &mut [Placed]) {
    let mut leads = brokers.preferred(partitions);
    let mut handovers = Handovers::new();
    let index = |handovers: &mut Handovers, found: usize, replicas: &[i32], is_present: bool| {
        for next in replicas.iter().skip(1).filter(|next| brokers.is_live(**next)) {
            let possible = handovers.entry(replicas[0]).or_default().entry(*next).or_default();
            if is_present {
                possible.insert(found)
            } else {
                possible.remove(&found)
            };
        }
    };
    for (found, partition) in partitions.iter().enumerate().filter(|(_, partition)| !partition.is_moving) {
        index(&mut handovers, found, &partition.replicas, true);
    }
    while let Some(path) = path(&leads, &handovers) {
        for (found, next) in path {
            let replicas = &mut partitions[found].replicas;
            let at = replicas.iter().position(|id| *id == next).expect("the way leads over its replicas");
            index(&mut handovers, found, replicas, false);
            shift(&mut leads, replicas[0], next);
            replicas.swap(0, at);
            index(&mut handovers, found, replicas, true);
        }
    }
}

/// Finds a shortest chain of leader changes that shifts one leadership from a broker to another with at least two
/// fewer. Returns the partitions on the chain and their new leaders, last first, so that each broker gives up a
/// leadership before it gains one.
fn path(leads: &BTreeMap<i32, usize>, handovers: &Handovers) -> Option<Vec<(usize, i32)>> {
    let mut fullest: Vec<i32> = leads.keys().copied().collect();
    fullest.sort_by_key(|id| Reverse(leads[id]));
    // What a fuller broker has reached in vain is of no use to the next one either.
    let mut seen = BTreeSet::new();
    let mut came = BTreeMap::new();
    for from in fullest {
        let mut reached: Vec<i32> = seen.insert(from).then_some(from).into_iter().collect();
        while let Some(&emptiest) = reached.iter().min_by_key(|id| leads[*id]) {
            if leads[&emptiest] + 2 <= leads[&from] {
                let mut way = Vec::new();
                let mut here = emptiest;
                while let Some(&(found, before)) = came.get(&here) {
                    way.push((found, here));
                    here = before;
                }
                return Some(way);
            }
            for here in std::mem::take(&mut reached) {
                for (next, possible) in handovers.get(&here).into_iter().flatten() {
                    if let Some(found) = possible.first()
                        && seen.insert(*next)
                    {
                        came.insert(*next, (*found, here));
                        reached.push(*next);
                    }
                }
            }
        }
    }
    None
}

fn shift(counts: &mut BTreeMap<i32, usize>, from: i32, to: i32) {
    if let Some(count) = counts.get_mut(&from) {
        *count -= 1;
    }
    if let Some(count) = counts.get_mut(&to) {
        *count += 1;
    }
}
