//! The one budget of memory for a node's services, its console and its HTTP API (docs/design/budget.md).
//!
//! Half is *working memory*, which is reserved for one step, such as decompressing a batch. Owners wait for it in turn.
//! The other half is *kept* memory, which is held between steps, as buffers and unsent responses are. Nobody ever waits
//! for kept memory. There is no deadlock as long as a task releases its working memory before it waits for more.

use std::sync::Arc;

use bytes::Bytes;
use chronik_types::SortedMap;
use chronik_types::lock::Mutex;

use crate::metrics::Metrics;
use crate::owner::{Owner, Party};
use crate::pool::{Permit, Pool};

/// Steps up to this size have a pool of their own, so that they never wait for a large one.
const SMALL_STEP_BYTES: usize = 2 << 20;
/// A batch that needs at most this much memory to be validated or searched reserves none. The number of threads already
/// bounds the total for such batches.
pub const UNRESERVED_BATCH_BYTES: usize = 32 << 20;

/// A node's budget. Clones share it.
#[derive(Clone)]
pub struct Budget(Arc<Shared>);

struct Shared {
    bytes_max: usize,
    small_steps: Pool,
    large_steps: Pool,
    kept: Mutex<Ledger>,
}

#[derive(Default)]
struct Ledger {
    all: usize,
    /// The bytes that each party keeps. A party that keeps none has no entry.
    by_party: SortedMap<Party, usize>,
}

/// Memory that a party keeps. It is given back when this is dropped.
pub struct Kept {
    budget: Budget,
    party: Party,
    bytes: usize,
}

/// A buffer that counts as kept memory until its last reference is dropped.
struct KeptBytes {
    bytes: Bytes,
    _kept: Kept,
}

impl Budget {
    pub fn new(bytes_max: usize) -> Budget {
        Budget(Arc::new(Shared {
            bytes_max,
            small_steps: Pool::new(bytes_max / 8),
            large_steps: Pool::new(bytes_max / 8 * 3),
            kept: Mutex::default(),
        }))
    }

    /// Waits for working memory. The caller must hold none.
    pub async fn reserve(&self, owner: &Owner, bytes: usize) -> Permit {
        self.pool(bytes).acquire(owner, bytes).await
    }

    /// Like [`Budget::reserve`], for validating and recompressing a batch. A batch of ordinary size reserves nothing,
    /// so it never waits for memory that a service holds.
    pub async fn reserve_for_batch(&self, owner: &Owner, bytes: usize) -> Option<Permit> {
        if bytes <= UNRESERVED_BATCH_BYTES { None } else { Some(self.reserve(owner, bytes).await) }
    }

    /// Returns working memory if that needs no wait. The caller may hold some.
    pub fn try_reserve(&self, owner: &Owner, bytes: usize) -> Option<Permit> {
        self.pool(bytes).try_acquire(owner, bytes)
    }

    /// Counts `bytes` as kept by `party`, even beyond its share.
    pub fn keep(&self, party: Party, bytes: usize) -> Kept {
        let mut kept = Kept { budget: self.clone(), party, bytes: 0 };
        kept.resize(bytes);
        kept
    }

    /// Like [`Budget::keep`], for as long as a buffer lives.
    pub fn keep_bytes(&self, party: Party, bytes: impl Into<Bytes>) -> Bytes {
        let bytes = bytes.into();
        Bytes::from_owner(KeptBytes { _kept: self.keep(party, bytes.len()), bytes })
    }

    /// Whether a party keeps less than its share, which is a quarter of the unused kept memory. A single party can thus
    /// take a fifth of the total, and each further party a fifth of the rest.
    pub fn has_room(&self, party: &Party) -> bool {
        self.room(&self.0.kept.lock(), party, 0) > 0
    }

    /// Returns the size of a service's buffer or cache: what its setting says, but at most an eighth of the budget.
    pub fn buffer_bytes(&self, configured: u64) -> usize {
        configured.min(self.0.bytes_max as u64 / 8) as usize
    }

    /// Sets the budget's gauges.
    pub fn measure(&self, metrics: &Metrics) {
        let Shared { bytes_max, small_steps, large_steps, kept } = &*self.0;
        metrics.budget_bytes.set(*bytes_max as i64);
        metrics.budget_kept_bytes.set(kept.lock().all as i64);
        metrics.budget_working_bytes.set((small_steps.held() + large_steps.held()) as i64);
        metrics.budget_waiting.set((small_steps.waiting() + large_steps.waiting()) as i64);
    }

    fn pool(&self, bytes: usize) -> &Pool {
        if bytes <= SMALL_STEP_BYTES { &self.0.small_steps } else { &self.0.large_steps }
    }

    /// Returns the size to which a party's reservation, which now has `own` bytes, may grow.
    fn room(&self, ledger: &Ledger, party: &Party, own: usize) -> usize {
        let free = (self.0.bytes_max / 2).saturating_sub(ledger.all - own);
        if ledger.by_party.get(party).map_or(0, |bytes| bytes - own) < free / 4 { free } else { 0 }
    }
}

impl Ledger {
    fn replace(&mut self, party: &Party, before: usize, after: usize) {
        self.all = self.all - before + after;
        let bytes = self.by_party.remove(party).unwrap_or(0) - before + after;
        if bytes > 0 {
            self.by_party.insert(party.clone(), bytes);
        }
    }
}

impl Kept {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether this reservation's party keeps less than its share ([`Budget::has_room`]).
    pub fn has_room(&self) -> bool {
        self.budget.has_room(&self.party)
    }

    /// Sets the size, even beyond the party's share.
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.budget.0.kept.lock().replace(&self.party, std::mem::replace(&mut self.bytes, bytes), bytes);
        }
    }

    /// Sets the size, and returns whether that succeeded. Growing fails if not enough memory is free, or if the party's
    /// other reservations already use up its share.
    #[must_use]
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        if bytes == self.bytes {
            return true;
        }
        let mut ledger = self.budget.0.kept.lock();
        let fits = bytes < self.bytes || bytes <= self.budget.room(&ledger, &self.party, self.bytes);
        if fits {
            ledger.replace(&self.party, std::mem::replace(&mut self.bytes, bytes), bytes);
        }
        fits
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl AsRef<[u8]> for KeptBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_who_take_all_they_can_leave_room_for_others() {
        let budget = Budget::new(512 << 20);
        let user = |number: usize| Party::User(number.to_string().into());
        let take = |number, bytes| {
            let mut kept = budget.keep(user(number), 0);
            kept.try_resize(bytes).then_some(kept)
        };
        let take_all = |number| std::iter::from_fn(|| take(number, 4 << 20)).collect::<Vec<_>>();
        let held: Vec<_> = (0..8).map(take_all).collect();
        assert_eq!(held[0].len(), 13);
        assert!(!budget.has_room(&user(0)) && take(8, 16 << 20).is_some());
        let response = budget.keep_bytes(user(0), " ".repeat(100_000));
        drop(held);
        assert_eq!(budget.0.kept.lock().all, 100_000);
        drop(response);
        assert!(budget.0.kept.lock().by_party.is_empty());
    }

    #[test]
    fn a_small_step_waits_neither_for_large_ones_nor_for_what_is_kept() {
        let budget = Budget::new(512 << 20);
        let owner = Owner::node("");
        let _kept = budget.keep(Party::Node, 1 << 30);
        let _large = budget.try_reserve(&owner, 1 << 30).unwrap();
        assert!(budget.try_reserve(&owner, SMALL_STEP_BYTES + 1).is_none());
        assert!(budget.try_reserve(&owner, SMALL_STEP_BYTES).is_some());
    }
}
