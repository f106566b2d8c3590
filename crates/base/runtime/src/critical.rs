//! Locks for state that a panic must not leave half updated.
//!
//! A panic while handling a connection only closes that connection. A panic under one of these locks (a partition's
//! log, the quorum) means that the state can no longer be trusted and the process must exit. The lock cannot exit by
//! itself, since the simulation must survive to report the failure. It marks the thread instead, and the panic hook
//! checks that mark.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use chronik_types::lock::{Mutex, MutexGuard};

thread_local! {
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// Whether this thread holds a [`Critical`] lock.
pub(crate) fn is_inside() -> bool {
    DEPTH.with(Cell::get) > 0
}

/// A mutex whose state cannot be trusted after a panic.
pub struct Critical<T> {
    state: Mutex<T>,
}

/// The guard of a [`Critical`] lock.
pub struct Locked<'a, T> {
    state: MutexGuard<'a, T>,
}

impl<T> Critical<T> {
    pub fn new(state: T) -> Self {
        Critical { state: Mutex::new(state) }
    }

    pub fn lock(&self) -> Locked<'_, T> {
        Locked::new(self.state.lock())
    }

    /// Returns `None` if the lock is held for longer than `timeout`.
    pub fn try_lock_for(&self, timeout: Duration) -> Option<Locked<'_, T>> {
        self.state.try_lock_for(timeout).map(Locked::new)
    }
}

impl<'a, T> Locked<'a, T> {
    fn new(state: MutexGuard<'a, T>) -> Self {
        DEPTH.with(|depth| depth.set(depth.get() + 1));
        Locked { state }
    }
}

impl<T> Drop for Locked<'_, T> {
    fn drop(&mut self) {
        DEPTH.with(|depth| depth.set(depth.get() - 1));
    }
}

impl<T> Deref for Locked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.state
    }
}

impl<T> DerefMut for Locked<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_inside_while_it_holds_a_lock() {
        let one = Critical::new(1);
        let other = Critical::new(2);
        assert!(!is_inside());
        let first = one.lock();
        let second = other.lock();
        drop(first);
        assert!(is_inside());
        drop(second);
        assert!(!is_inside());
    }
}
