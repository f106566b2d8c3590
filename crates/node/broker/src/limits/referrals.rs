//! Tracks, per connection, the partitions for which the leader has *referred* the consumer to a follower by returning
//! a preferred read replica (KIP-392), so that the leader serves the consumer itself if the referral fails.
//!
//! A consumer that returns with the same offset ignores referrals, cannot reach the follower, or was sent back by it.
//! Referring it again would keep it from ever reading. A consumer that returns with another offset has read from the
//! follower, and is only asking again as clients periodically do, so it is referred again.

use std::time::Duration;

use chronik_broker_core::replicas::replication::Key;
use chronik_types::{Offset, SortedMap};

/// After a failed referral, the leader serves the consumer for this many times as long as the referral delayed it, but
/// for at least `SERVED_MIN` and at most `SERVED_MAX`.
const SERVED_DELAY_FACTOR: u32 = 10;
const SERVED_MIN: Duration = Duration::from_secs(5);
const SERVED_MAX: Duration = Duration::from_mins(10);
/// The most partitions that a connection remembers. The leader serves further partitions itself until there is room.
const PARTITIONS_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct Referrals {
    partitions: SortedMap<Key, Last>,
    /// The number of the present fetch, which may examine a partition several times.
    fetch: u32,
    next_eviction: Duration,
}

#[derive(Clone, Copy)]
enum Last {
    Referred { fetch: u32, offset: Offset, at: Duration },
    Served { until: Duration },
}

impl Referrals {
    pub(crate) fn begin_fetch(&mut self) {
        self.fetch = self.fetch.wrapping_add(1);
    }

    /// Decides whether to refer the consumer of a partition to a follower, and remembers that. `delay_max` is the most
    /// that an earlier referral can have delayed its records.
    pub(crate) fn refer(&mut self, key: Key, from: Offset, delay_max: Duration, now: Duration) -> bool {
        match self.partitions.get(&key).copied() {
            Some(Last::Served { until }) if now < until => return false,
            Some(Last::Referred { fetch, offset, at }) if fetch != self.fetch && offset == from => {
                let away = now.saturating_sub(at).min(delay_max);
                let until = now + (away * SERVED_DELAY_FACTOR).clamp(SERVED_MIN, SERVED_MAX);
                self.partitions.insert(key, Last::Served { until });
                return false;
            }
            None if !self.make_room(now) => return false,
            _ => {}
        }
        self.partitions.insert(key, Last::Referred { fetch: self.fetch, offset: from, at: now });
        true
    }

    fn make_room(&mut self, now: Duration) -> bool {
        if self.partitions.len() >= PARTITIONS_MAX && now >= self.next_eviction {
            self.next_eviction = now + SERVED_MIN;
            self.partitions.retain(|_, last| match *last {
                Last::Referred { at, .. } => now < at + SERVED_MIN,
                Last::Served { until } => now < until,
            });
        }
        self.partitions.len() < PARTITIONS_MAX
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::{PartitionIndex, TopicId};

    use super::*;

    fn refer(referrals: &mut Referrals, index: i32, offset: i64, second: u64) -> bool {
        let key = (TopicId::METADATA, PartitionIndex(index));
        referrals.refer(key, Offset(offset), Duration::MAX, Duration::from_secs(second))
    }

    #[test]
    fn a_consumer_that_comes_back_without_progress_is_served_for_a_while() {
        let mut referrals = Referrals::default();
        for (second, offset, is_referred, why) in [
            (0, 0, true, "its first fetch"),
            (0, 0, false, "it has ignored the referral"),
            (4, 7, false, "it is still served"),
            (5, 9, true, "another attempt"),
            (300, 50, true, "it has read from the follower"),
            (330, 50, false, "it could not connect"),
            (629, 80, false, "that has cost it 30 seconds"),
            (630, 90, true, "another attempt"),
        ] {
            referrals.begin_fetch();
            for _pass in 0..2 {
                assert_eq!(refer(&mut referrals, 0, offset, second), is_referred, "{why}");
            }
        }
    }

    #[test]
    fn very_many_partitions_are_referred_in_turns() {
        let mut referrals = Referrals::default();
        assert_eq!((0..5000).filter(|index| refer(&mut referrals, *index, 0, 0)).count(), PARTITIONS_MAX);
        assert!(refer(&mut referrals, 4999, 0, 5));
    }
}
