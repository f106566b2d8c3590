//! Remembers the authenticators of recent logins, so that an eavesdropper cannot use one again (RFC 4120, 3.2.3).
//!
//! An entry is kept until its time is outside the clock skew. It is never dropped to make room; a full cache refuses
//! logins instead. Only logins with valid tickets reach the cache. Half of the room is reserved for principals with few
//! logins, so that one client in a loop does not lock out the others.

use aws_lc_rs::digest;
use chronik_types::lock::Mutex;
use chronik_types::sorted::Entry;
use chronik_types::{Millis, SortedMap};

use super::{Name, Refusal};

const ENTRIES_MAX: usize = 1_000_000;
/// A principal may use the reserved half while it has less than this fraction (1/n) of the cache.
const SHARE_DIVISOR: usize = 1000;
/// The most stale entries that one login removes.
const REMOVALS_MAX: usize = 256;

type Digest = [u8; 12];

/// The authenticators that a node has accepted and that are still fresh.
pub struct ReplayCache {
    entries_max: usize,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    /// The client of each authenticator, by the authenticator's time.
    clients: SortedMap<(Millis, Digest), Digest>,
    counts: SortedMap<Digest, usize>,
}

impl Default for ReplayCache {
    fn default() -> ReplayCache {
        ReplayCache { entries_max: ENTRIES_MAX, seen: Mutex::default() }
    }
}

impl ReplayCache {
    /// Remembers an encrypted authenticator and its time. Fails if it is a replay or there is no room. Entries from
    /// before `oldest` are removed, since their authenticators would no longer be accepted anyway.
    pub(super) fn insert(
        &self,
        client: &Name,
        at: Millis,
        authenticator: &[u8],
        oldest: Millis,
    ) -> Result<(), Refusal> {
        let key = (at, hash(authenticator));
        let owner = hash(client.to_string().as_bytes());
        let mut seen = self.seen.lock();
        if seen.clients.contains_key(&key) {
            return Err(Refusal::Replay(client.clone()));
        }
        seen.remove_stale(oldest);
        let has_few = seen.counts.get(&owner).is_none_or(|count| *count < self.entries_max / SHARE_DIVISOR);
        if seen.clients.len() >= if has_few { self.entries_max } else { self.entries_max / 2 } {
            return Err(Refusal::Full(client.clone()));
        }
        seen.clients.insert(key, owner);
        *seen.counts.entry(owner).or_default() += 1;
        Ok(())
    }
}

impl Seen {
    fn remove_stale(&mut self, before: Millis) {
        /// How long entries are kept beyond `before`. Another thread may still be checking a login against an earlier
        /// reading of the clock.
        const MARGIN_MS: i64 = 10_000;
        for _ in 0..REMOVALS_MAX {
            let Some(oldest) =
                self.clients.first_entry().filter(|oldest| oldest.key().0.0 + MARGIN_MS < before.0)
            else {
                return;
            };
            let Entry::Occupied(mut count) = self.counts.entry(oldest.remove()) else {
                unreachable!("every entry is counted");
            };
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

fn hash(bytes: &[u8]) -> Digest {
    let digest = digest::digest(&digest::SHA256, bytes);
    std::array::from_fn(|at| digest.as_ref()[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_refuses_the_greedy_first_and_forgets_nothing_fresh() {
        let cache = ReplayCache { entries_max: 2000, seen: Mutex::default() };
        let insert = |user: &str, number: u32, now: i64| {
            let client = Name::parse(user, Some("R")).unwrap();
            cache.insert(&client, Millis(now), &number.to_be_bytes(), Millis(now - 300_000))
        };
        assert_eq!((0..1500).filter(|number| insert("greedy", *number, 0).is_ok()).count(), 1000);
        let others = (2000..4000).filter(|number| insert(&format!("user{number}"), *number, 0).is_ok());
        assert_eq!(others.count(), 1000);
        assert!(matches!(insert("greedy", 0, 0), Err(Refusal::Replay(_))));
        assert!(matches!(insert("late", 5000, 300_000), Err(Refusal::Full(_))));
        for number in 6000..6010 {
            insert(&format!("late{number}"), number, 400_000).unwrap();
        }
        let seen = cache.seen.lock();
        assert_eq!((seen.clients.len(), seen.counts.len()), (10, 10));
    }
}
