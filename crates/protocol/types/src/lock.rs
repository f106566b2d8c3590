//! The locks of all code that can reach a log: those of `parking_lot`, with long waits passed to [`waiting`].
//!
//! Batches are written under their partition's lock, and other locks are held while that one is taken. So the wait for
//! any lock can last as long as a disk hangs.

use std::time::Duration;

pub use parking_lot::MutexGuard;
use parking_lot::{RwLockReadGuard, RwLockWriteGuard};

use crate::waiting::{self, Cause};

/// How long a thread that serves connections waits for a lock before it hands its other tasks over. Handing over takes
/// about a tenth of this time.
const PATIENCE: Duration = Duration::from_micros(200);
/// After this long, a lock counts as stuck.
const STUCK_AFTER: Duration = Duration::from_millis(50);

/// A mutual exclusion lock.
#[derive(Debug, Default)]
pub struct Mutex<T>(parking_lot::Mutex<T>);

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Self {
        Mutex(parking_lot::Mutex::new(value))
    }

    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        match self.0.try_lock() {
            Some(guard) => guard,
            None => contended(&|most| self.0.try_lock_for(most), &|| self.0.lock()),
        }
    }

    /// Returns `None` if the lock is held.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock()
    }

    /// Returns `None` if the lock is held for longer than `timeout`.
    pub fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock().or_else(|| waiting::run(Cause::Lock, || self.0.try_lock_for(timeout)))
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner()
    }
}

/// A lock for many readers or one writer.
#[derive(Debug, Default)]
pub struct RwLock<T>(parking_lot::RwLock<T>);

impl<T> RwLock<T> {
    pub const fn new(value: T) -> Self {
        RwLock(parking_lot::RwLock::new(value))
    }

    #[inline]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        match self.0.try_read() {
            Some(guard) => guard,
            None => contended(&|most| self.0.try_read_for(most), &|| self.0.read()),
        }
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        match self.0.try_write() {
            Some(guard) => guard,
            None => contended(&|most| self.0.try_write_for(most), &|| self.0.write()),
        }
    }
}

#[cold]
fn contended<Guard>(try_for: &dyn Fn(Duration) -> Option<Guard>, wait: &dyn Fn() -> Guard) -> Guard {
    if !waiting::has_hook() {
        return wait();
    }
    try_for(PATIENCE)
        .or_else(|| waiting::run(Cause::Lock, || try_for(STUCK_AFTER)))
        .unwrap_or_else(|| waiting::run(Cause::StuckLock, wait))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    static LOCK: Mutex<()> = Mutex::new(());

    thread_local! {
        static HELD: RefCell<Option<MutexGuard<'static, ()>>> = const { RefCell::new(None) };
    }

    #[test]
    fn a_long_wait_goes_through_the_hook() {
        // Only the hook releases the lock, so without the hook the second `lock` would wait for ever.
        waiting::set_hook(|cause, work| {
            assert_eq!(cause, Cause::Lock);
            assert!(HELD.take().is_some(), "a free lock needs no hook");
            work();
        });
        HELD.set(Some(LOCK.lock()));
        drop(LOCK.lock());
        assert!(HELD.take().is_none());
    }
}
