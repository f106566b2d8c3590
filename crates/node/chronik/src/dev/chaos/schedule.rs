//! Decides from the seed which requests trigger which faults.
//!
//! Faults depend on the number of requests and not on time, so even a test that takes a second gets some. Each type of
//! request has a *stream* of random choices for each topic, group or transactional id. A stream is seeded by the seed
//! and by how many streams of its type began before it. It depends neither on the topic's or group's name, which may be
//! random, nor on how the requests of different streams interleave.
//!
//! A stream takes its faults from a shuffled list (its *deck*), so that each kind occurs early. The gaps between faults
//! grow, so that a long test still ends. The request after a fault never gets one, so that a retry succeeds.

use chronik_types::SortedMap;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::fault::{Kind, Trigger};

/// The first fault comes within this many requests.
const FIRST_MAX: u64 = 3;
/// The maximum gap between faults, in requests, starts at `GAP_START` and grows by `GAP_GROWTH` up to `GAP_MAX`.
const GAP_START: u64 = 6;
const GAP_GROWTH: u64 = 2;
const GAP_MAX: u64 = 64;
/// In a stream of fetches, the gaps between faults are this many times as long, since idle consumers fetch too.
const FETCH_FACTOR: u64 = 3;

pub struct Schedule {
    seed: u32,
    /// Whether the cluster has a single node, so that no leader or coordinator can move.
    is_alone: bool,
    streams: SortedMap<Trigger, SortedMap<String, Stream>>,
}

struct Stream {
    rng: StdRng,
    requests: u64,
    /// The number of the request that triggers the next fault.
    due: u64,
    gap_max: u64,
    deck: Vec<Kind>,
}

impl Schedule {
    pub fn new(seed: u32, nodes: u16) -> Schedule {
        Schedule { seed, is_alone: nodes == 1, streams: SortedMap::new() }
    }

    /// Counts a request. If it triggers a fault, returns the request's number within its stream, and the fault.
    pub fn count(&mut self, trigger: Trigger, subject: String) -> Option<(u64, Kind)> {
        let factor = if trigger == Trigger::Fetch { FETCH_FACTOR } else { 1 };
        let streams = self.streams.entry(trigger).or_default();
        let seed = u64::from(self.seed) << 32 | (trigger as u64) << 28 | streams.len() as u64;
        let stream = streams.entry(subject).or_insert_with(|| {
            let mut rng = StdRng::seed_from_u64(seed);
            let due = rng.random_range(1..=FIRST_MAX * factor);
            Stream { rng, requests: 0, due, gap_max: GAP_START, deck: Vec::new() }
        });
        stream.requests += 1;
        if stream.requests < stream.due {
            return None;
        }
        stream.due += stream.rng.random_range(2 * factor..=stream.gap_max * factor);
        stream.gap_max = (stream.gap_max + GAP_GROWTH).min(GAP_MAX);
        if stream.deck.is_empty() {
            stream.deck = deck(trigger);
            stream
                .deck
                .retain(|kind| !self.is_alone || !matches!(kind, Kind::MoveLeader | Kind::MoveCoordinator));
            stream.deck.shuffle(&mut stream.rng);
        }
        stream.deck.pop().map(|kind| (stream.requests, kind))
    }
}

/// Returns the faults that a type of request can trigger. Those that find the most bugs are listed twice.
fn deck(trigger: Trigger) -> Vec<Kind> {
    use Kind::{
        Crash, Disconnect, ExpireLocks, LoseResponse, MoveCoordinator, MoveLeader, Rebalance, Restart,
    };
    let own: &[Kind] = match trigger {
        Trigger::Produce => &[LoseResponse, LoseResponse, MoveLeader],
        Trigger::Fetch => &[Rebalance, Rebalance, MoveLeader],
        Trigger::OffsetCommit => &[Rebalance, Rebalance, LoseResponse, MoveCoordinator],
        Trigger::EndTxn => &[LoseResponse, LoseResponse, MoveCoordinator],
        Trigger::ShareAcknowledge => &[ExpireLocks, ExpireLocks, LoseResponse, MoveLeader],
    };
    [own, &[Disconnect, Restart, Crash]].concat()
}

#[cfg(test)]
mod tests {

    use chronik_types::SortedSet;

    use super::*;

    fn faults(
        schedule: &mut Schedule,
        topic: &str,
        mut between: impl FnMut(&mut Schedule),
    ) -> Vec<(u64, Kind)> {
        let produce = |_| {
            let fault = schedule.count(Trigger::Produce, topic.to_owned());
            between(schedule);
            fault
        };
        (0..60).filter_map(produce).collect()
    }

    #[test]
    fn a_seed_makes_the_same_choices_whatever_the_names_and_the_other_traffic() {
        let alone = faults(&mut Schedule::new(7, 3), "orders", |_| {});
        let among_others = faults(&mut Schedule::new(7, 3), "orders-4f2a", |schedule| {
            schedule.count(Trigger::Fetch, "orders-4f2a".to_owned());
            schedule.count(Trigger::Produce, "audit".to_owned());
        });
        assert_eq!(alone, among_others);
        assert_ne!(alone, faults(&mut Schedule::new(8, 3), "orders", |_| {}));
    }

    #[test]
    fn every_seed_begins_early_deals_every_kind_and_spares_retries() {
        for (seed, nodes) in (0..200).zip([1, 3].into_iter().cycle()) {
            let faults = faults(&mut Schedule::new(seed, nodes), "orders", |_| {});
            assert!(faults[0].0 <= FIRST_MAX);
            assert!(faults.windows(2).all(|pair| pair[1].0 > pair[0].0 + 1));
            let kinds: SortedSet<Kind> = faults.iter().map(|(_, kind)| *kind).collect();
            assert_eq!(kinds.len(), if nodes == 1 { 4 } else { 5 }, "{faults:?}");
        }
    }
}
