//! The order in which waiting background requests are admitted: start-time fair queueing (Goyal, Vin and Cheng, 1996).
//!
//! Each kind of work gets a share of the device in proportion to its weight, however many threads it has. A kind that
//! was idle gets no credit for that time.

use chronik_types::SortedMap;

use super::Work;

/// The queue of waiting background requests.
#[derive(Debug, Default)]
pub(super) struct Turns<T> {
    /// The requests, by virtual start time and kind of work.
    waiting: SortedMap<(u64, usize), T>,
    /// The virtual time at which each kind's last request ends.
    ends: [u64; Work::ALL.len()],
    now: u64,
}

/// Returns the weight of a kind of work. The journal comes first, because producers stall if it is not emptied.
/// Reads and catching up come next, the latter because a replica that is out of sync lowers durability.
fn weight(work: Work) -> u64 {
    match work {
        Work::Journal => 8,
        Work::CatchUp | Work::Read => 2,
        _ => 1,
    }
}

impl<T> Turns<T> {
    pub(super) fn push(&mut self, work: Work, cost: u64, request: T) {
        let end = &mut self.ends[work as usize];
        let start = self.now.max(*end);
        *end = start + cost / weight(work) + 1;
        self.waiting.insert((start, work as usize), request);
    }

    pub(super) fn first(&self) -> Option<&T> {
        self.waiting.values().next()
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let ((start, _), request) = self.waiting.pop_first()?;
        self.now = start;
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_follow_the_weights_and_not_the_threads() {
        let mut turns = Turns::default();
        let kinds = [(Work::Read, 50), (Work::Journal, 2), (Work::Compaction, 1)];
        for (at, (work, threads)) in kinds.into_iter().enumerate() {
            (0..threads).for_each(|_| turns.push(work, 1 << 20, at));
        }
        let mut served = [0; 3];
        for _ in 0..1100 {
            let at = turns.pop().unwrap();
            served[at] += 1;
            turns.push(kinds[at].0, 1 << 20, at);
        }
        assert_eq!(served.map(|count| (count + 5) / 10), [20, 80, 10]);
    }
}
