//! Decides whether a load imbalance has lasted long enough to be worth copying replicas.
//!
//! The first imbalance is corrected at once. Each further correction suggests that the load keeps shifting between
//! brokers, so the next imbalance must last longer, without a break. Workloads that run in turns therefore soon stop
//! causing moves. The wait is capped at the time in which the moved traffic adds up to several times the bytes to copy.
//! Repairs and leadership moves never wait.

use std::time::Duration;

use chronik_metadata::planner::Move;
use chronik_types::{NodeId, SortedMap, SortedSet};

/// The number of load windows for which an imbalance must last, indexed by the number of recent corrections.
const WAIT_WINDOWS: [u32; 5] = [0, 6, 36, 216, 1296];
/// One correction is forgotten after this many windows without an imbalance. By default that is over a week.
const FORGET_WINDOWS: u32 = 2304;
/// Copies count as repaid once the traffic that they move adds up to this many times their size.
const REPAY_FACTOR: u64 = 4;

/// The replica copies that a plan would make to balance load.
#[derive(Default)]
pub(super) struct Copies {
    /// The bytes to copy, by the overloaded broker that they are moved away from.
    bytes: SortedMap<NodeId, u64>,
    /// The traffic that the copies move to other brokers, in bytes per second.
    rate: u64,
}

impl Copies {
    pub(super) fn of(moves: &[Move]) -> Copies {
        let mut copies = Copies::default();
        for one in moves.iter().filter(|one| one.copies()) {
            if let Some((broker, rate)) = one.reason.shifted_load() {
                *copies.bytes.entry(broker).or_default() += one.bytes.unwrap_or(0);
                copies.rate += rate;
            }
        }
        copies
    }

    fn total_bytes(&self) -> u64 {
        self.bytes.values().sum()
    }
}

/// The balancer's record of recent load corrections, which determines how long the next one must wait.
#[derive(Clone, Default)]
pub(super) struct Price {
    /// The brokers that take replicas.
    brokers: SortedSet<NodeId>,
    /// The number of recent corrections, used as an index into [`WAIT_WINDOWS`].
    corrections: usize,
    /// For each overloaded broker, the time since which every plan has wanted to move load away from it.
    overloaded_since: SortedMap<NodeId, Duration>,
    calm_since: Duration,
    /// The bytes that the last correction had yet to copy when its plan was dropped.
    credit_bytes: u64,
}

impl Price {
    /// Sets the brokers that take replicas. If they have changed, forgets all corrections, because the next imbalance
    /// is caused by that change and not by shifting load.
    pub(super) fn set_brokers(&mut self, brokers: SortedSet<NodeId>) {
        if brokers != self.brokers {
            *self = Price { brokers, ..Price::default() };
        }
    }

    /// Records the copies that a plan proposes. Returns whether the imbalance has lasted long enough to make them now.
    pub(super) fn admits(&mut self, copies: &Copies, window: Duration, now: Duration) -> bool {
        let calm = now.saturating_sub(self.calm_since);
        let forgotten = calm.div_duration_f64(window.saturating_mul(FORGET_WINDOWS)) as usize;
        let since = |id: &NodeId| (*id, self.overloaded_since.get(id).copied().unwrap_or(now));
        self.overloaded_since = copies.bytes.keys().map(since).collect();
        if copies.bytes.is_empty() {
            self.credit_bytes = 0;
            return true;
        }
        self.corrections = self.corrections.saturating_sub(forgotten);
        self.calm_since = now;
        let repaid =
            Duration::from_secs(copies.total_bytes().saturating_mul(REPAY_FACTOR) / copies.rate.max(1));
        let wait = window.saturating_mul(WAIT_WINDOWS[self.corrections]).min(repaid);
        let lasting = self.overloaded_since.iter().filter(|(_, since)| now.saturating_sub(**since) >= wait);
        let lasting_bytes: u64 = lasting.map(|(id, _)| copies.bytes[id]).sum();
        self.has_credit(copies) || lasting_bytes >= copies.total_bytes().div_ceil(2)
    }

    /// Notes that a plan with these copies is carried out.
    pub(super) fn charge(&mut self, copies: &Copies) {
        if !self.has_credit(copies) {
            self.corrections = (self.corrections + 1).min(WAIT_WINDOWS.len() - 1);
        }
        self.credit_bytes = 0;
        self.overloaded_since.clear();
    }

    /// Lets the next plan finish a correction that was interrupted with `bytes` left.
    pub(super) fn refund(&mut self, bytes: u64) {
        self.credit_bytes += bytes;
    }

    /// Whether `copies` only finish an interrupted correction. They may be a quarter larger than the credit, since the
    /// partitions may have grown meanwhile.
    fn has_credit(&self, copies: &Copies) -> bool {
        copies.total_bytes() <= self.credit_bytes + self.credit_bytes / 4
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const WINDOW: Duration = Duration::from_mins(5);
    const LARGE: u64 = 1 << 40;

    /// Returns the windows in which copies begin, while two brokers are overloaded in turn.
    fn corrections(price: &mut Price, windows: Range<u32>, turn: u32, bytes: u64) -> Vec<u32> {
        let mut begun = Vec::new();
        for at in windows {
            let copies =
                Copies { bytes: [(NodeId((at / turn % 2).cast_signed()), bytes)].into(), rate: 1 << 20 };
            if price.admits(&copies, WINDOW, WINDOW * at) {
                price.charge(&copies);
                begun.push(at);
            }
        }
        begun
    }

    #[test]
    fn jobs_that_take_turns_come_to_rest() {
        for (turn, count) in [(4, 1), (12, 2), (144, 3), (1000, 4)] {
            assert_eq!(corrections(&mut Price::default(), 0..20_000, turn, LARGE).len(), count);
        }
    }

    #[test]
    fn small_copies_wait_only_until_they_are_repaid() {
        assert_eq!(corrections(&mut Price::default(), 0..10, 100, 150 << 20), [0, 3, 6, 9]);
    }

    #[test]
    fn nothing_waits_after_an_interruption_a_new_broker_or_a_calm_week() {
        let mut price = Price::default();
        assert_eq!(corrections(&mut price, 0..10, 4, LARGE), [0]);
        price.refund(LARGE);
        assert_eq!(corrections(&mut price, 10..20, 4, LARGE), [10]);
        price.set_brokers([NodeId(3)].into());
        assert_eq!(corrections(&mut price, 20..30, 4, LARGE), [20]);
        assert_eq!(corrections(&mut price, 3000..3010, 4, LARGE), [3000]);
    }
}
