//! The permits that limit how many expensive requests are handled at once. Like the processors, they are shared by all
//! nodes of the process.
//!
//! One party (a user or an anonymous address) may hold or wait for all permits but one. Its further connections first
//! wait for the party's own share, so they never queue ahead of other parties. A request that waits for a
//! disk that hangs uses no processor, and gives its permit back.

use std::cell::Cell;
use std::sync::{Arc, LazyLock, Weak};

use chronik_broker::Party;
use chronik_net::scheduler;
use chronik_types::SortedMap;
use chronik_types::waiting::Cause;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) static EXPENSIVE: LazyLock<Permits> =
    LazyLock::new(|| Permits::new(2 * std::thread::available_parallelism().map_or(1, usize::from).max(2)));

pub(crate) struct Permits {
    count: usize,
    all: Arc<Semaphore>,
    /// The shares of the parties that hold or wait for a permit.
    shares: Mutex<SortedMap<Party, Weak<Semaphore>>>,
}

pub(crate) struct Permit {
    _of_all: OwnedSemaphorePermit,
    _of_share: OwnedSemaphorePermit,
}

thread_local! {
    /// The permit of the request that this thread is handling.
    static IN_USE: Cell<Option<Permit>> = const { Cell::new(None) };
}

/// Runs an expensive request apart from the thread's other tasks. Afterwards `permit` is `None` if it was given back.
pub(crate) fn isolated<R>(permit: &mut Option<Permit>, work: impl FnOnce() -> R) -> R {
    /// Takes the permit back from the thread, also if the request panics.
    struct Lent<'a>(&'a mut Option<Permit>);

    impl Drop for Lent<'_> {
        fn drop(&mut self) {
            *self.0 = IN_USE.take();
        }
    }

    IN_USE.set(permit.take());
    let _lent = Lent(permit);
    scheduler::block_in_place(work)
}

/// The [hook](chronik_types::waiting::Hook) of the threads that serve connections.
pub(crate) fn wait(cause: Cause, work: &mut dyn FnMut()) {
    if cause == Cause::StuckLock {
        // A thread that is ending has no thread-local values any more.
        let _ = IN_USE.try_with(Cell::take);
    }
    scheduler::wait(cause, work);
}

impl Permits {
    fn new(count: usize) -> Permits {
        assert!(count > 1, "a share has a permit");
        Permits { count, all: Arc::new(Semaphore::new(count)), shares: Mutex::default() }
    }

    pub(crate) fn try_acquire(&self, party: Party) -> Option<Permit> {
        let of_share = self.share(party).try_acquire_owned().ok()?;
        Some(Permit { _of_all: Arc::clone(&self.all).try_acquire_owned().ok()?, _of_share: of_share })
    }

    pub(crate) async fn acquire(&self, party: Party) -> Permit {
        let of_share = self.share(party).acquire_owned().await.expect("nobody closes it");
        let of_all = Arc::clone(&self.all).acquire_owned().await.expect("nobody closes it");
        Permit { _of_all: of_all, _of_share: of_share }
    }

    fn share(&self, party: Party) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(&party).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Semaphore::new(self.count - 1));
        shares.insert(party, Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_waits_for_a_stuck_lock_gives_its_permit_back() {
        let permits = Permits::new(2);
        for (cause, is_free) in [(Cause::Lock, false), (Cause::StuckLock, true)] {
            let mut permit = permits.try_acquire(Party::Strangers);
            let mut other = None;
            isolated(&mut permit, || wait(cause, &mut || other = permits.try_acquire(Party::Strangers)));
            assert_eq!((other.is_some(), permit.is_none()), (is_free, is_free));
        }
    }

    #[test]
    fn one_party_leaves_a_permit_to_the_others() {
        let permits = Permits::new(4);
        let held: Vec<_> = std::iter::from_fn(|| permits.try_acquire(Party::Strangers)).collect();
        assert_eq!(held.len(), 3);
        let other = permits.try_acquire(Party::User("a".into()));
        assert!(other.is_some() && permits.try_acquire(Party::User("b".into())).is_none());
    }
}
