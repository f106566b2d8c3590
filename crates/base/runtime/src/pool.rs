//! A fair semaphore: waiting owners are served in rotation.
//!
//! An [`Owner`] consists of a party (such as a user), an address and a client, and each level is served round-robin. A
//! party that holds half of the pool is skipped. The next request waits until it fits, and is never overtaken. A
//! request larger than the pool fits when no units are held. So every request is granted eventually, provided that no
//! holder waits for another permit.

use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use chronik_types::SortedMap;
use chronik_types::lock::Mutex;
use futures_channel::oneshot;

use crate::fair_queue::{FairQueue, Key};
use crate::owner::Owner;

/// A number of units, such as bytes or threads.
#[derive(Clone)]
pub struct Pool(Arc<Mutex<PoolState>>);

/// Units of a pool, which are given back when it is dropped.
#[must_use]
pub struct Permit {
    pool: Pool,
    party: Key,
    units: usize,
}

#[derive(Default)]
struct PoolState {
    capacity: usize,
    held: usize,
    /// The units that each party holds. A party that holds none has no entry.
    by_party: SortedMap<Key, usize>,
    /// The request whose turn it is. All other waiting requests are in `queue`.
    next: Option<Request>,
    queue: FairQueue<Request>,
    /// The number of callers that wait.
    waiting: usize,
}

struct Request {
    party: Key,
    units: usize,
    granted: oneshot::Sender<Permit>,
}

/// Passes the turn on when a caller stops waiting.
struct Waiting<'a>(&'a Pool);

impl Pool {
    pub fn new(capacity: usize) -> Pool {
        Pool(Arc::new(Mutex::new(PoolState { capacity, ..PoolState::default() })))
    }

    /// Waits for `owner`'s turn, and takes at least one unit.
    pub async fn acquire(&self, owner: &Owner, units: usize) -> Permit {
        if let Some(permit) = self.try_acquire(owner, units) {
            return permit;
        }
        let path = path(owner);
        let _waiting = Waiting(self);
        let (granted, permit) = oneshot::channel();
        self.change(|state| {
            state.waiting += 1;
            state.queue.push(&path, Request { party: path[0], units: units.max(1), granted });
        });
        permit.await.expect("a request is kept while its caller waits")
    }

    /// Like [`Pool::acquire`], but returns `None` instead of waiting.
    pub fn try_acquire(&self, owner: &Owner, units: usize) -> Option<Permit> {
        let [party, ..] = path(owner);
        let units = units.max(1);
        let mut state = self.0.lock();
        let has_turn = state.next.is_none() && has_share(&state.by_party, party, state.capacity);
        (has_turn && state.fits(units)).then(|| self.grant(&mut state, party, units))
    }

    /// Returns the units that are held.
    pub fn held(&self) -> usize {
        self.0.lock().held
    }

    /// Returns the number of callers that wait.
    pub fn waiting(&self) -> usize {
        self.0.lock().waiting
    }

    fn grant(&self, state: &mut PoolState, party: Key, units: usize) -> Permit {
        assert!(state.fits(units), "only a single permit exceeds the pool");
        state.held += units;
        *state.by_party.entry(party).or_default() += units;
        Permit { pool: self.clone(), party, units }
    }

    /// Makes a change, and grants the requests that fit after it.
    fn change(&self, change: impl FnOnce(&mut PoolState)) {
        let mut state = self.0.lock();
        change(&mut state);
        let mut grants = Vec::new();
        while let Some(Request { party, units, granted }) = state.take_next() {
            grants.push((granted, self.grant(&mut state, party, units)));
        }
        // Unlock first. If a caller has just stopped waiting, its permit is dropped below, and that takes the lock.
        drop(state);
        for (granted, permit) in grants {
            let _ = granted.send(permit);
        }
    }
}

impl PoolState {
    fn fits(&self, units: usize) -> bool {
        self.held == 0 || self.held.saturating_add(units) <= self.capacity
    }

    /// Removes the request whose turn it is, if it fits.
    fn take_next(&mut self) -> Option<Request> {
        while self.next.as_ref().is_none_or(|next| next.granted.is_canceled()) {
            self.next = self.queue.pop(&|party| has_share(&self.by_party, party, self.capacity));
            self.next.as_ref()?;
        }
        if self.fits(self.next.as_ref()?.units) { self.next.take() } else { None }
    }
}

impl Permit {
    pub fn units(&self) -> usize {
        self.units
    }

    /// Whether others wait for this permit's pool.
    pub fn is_wanted(&self) -> bool {
        self.pool.waiting() > 0
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.pool.change(|state| {
            state.held -= self.units;
            let held = state.by_party.remove(&self.party).expect("the party holds this permit");
            if held > self.units {
                state.by_party.insert(self.party, held - self.units);
            }
        });
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.change(|state| state.waiting -= 1);
    }
}

fn path(owner: &Owner) -> [Key; 3] {
    owner.path(&BuildHasherDefault::<DefaultHasher>::default())
}

fn has_share(by_party: &SortedMap<Key, usize>, party: Key, capacity: usize) -> bool {
    by_party.get(&party).is_none_or(|held| *held < capacity / 2)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;

    use super::*;

    fn owner(party: &'static str, client: &str) -> Owner {
        Owner::service(party, &client.into())
    }

    fn wait(pool: &Pool, owner: Owner, units: usize) -> BoxFuture<'_, Permit> {
        let mut waiting = async move { pool.acquire(&owner, units).await }.boxed();
        assert!((&mut waiting).now_or_never().is_none());
        waiting
    }

    #[test]
    fn a_party_leaves_half_to_others_and_its_clients_take_turns() {
        let pool = Pool::new(8);
        let mut held: Vec<_> = std::iter::from_fn(|| pool.try_acquire(&owner("a", "busy"), 1)).collect();
        assert_eq!(held.len(), 4);
        let backlog: Vec<_> = (0..100).map(|_| wait(&pool, owner("a", "busy"), 1)).collect();
        let quiet = wait(&pool, owner("a", "quiet"), 1);
        assert!(pool.try_acquire(&owner("b", ""), 4).is_some());
        held.truncate(2);
        assert!(quiet.now_or_never().is_some());
        drop((held, backlog));
        assert_eq!((pool.held(), pool.waiting()), (0, 0));
    }

    #[test]
    fn a_request_beyond_the_capacity_runs_alone_and_is_not_overtaken() {
        let pool = Pool::new(8);
        let first = pool.try_acquire(&owner("a", ""), 1);
        let huge = wait(&pool, owner("b", ""), 100);
        let mut small = wait(&pool, owner("c", ""), 1);
        drop(first);
        let huge = huge.now_or_never().unwrap();
        assert!(huge.is_wanted() && (&mut small).now_or_never().is_none());
        drop(huge);
        assert!(small.now_or_never().is_some());
    }

    #[test]
    fn a_caller_that_leaves_passes_its_turn_on() {
        let pool = Pool::new(8);
        let _first = pool.try_acquire(&owner("a", ""), 1);
        let huge = wait(&pool, owner("b", ""), 100);
        let small = wait(&pool, owner("c", ""), 1);
        drop(huge);
        assert!(small.now_or_never().is_some());
    }
}
