//! Back-pressure: limits the request bytes in memory across the node (`queued.max.request.bytes`), including partially
//! received requests.
//!
//! At the limit, large requests and pipelined ones wait to be read; nothing is rejected. A large request reserves its
//! whole size before it is read, or two half-read ones could deadlock. Unusually large requests are only admitted while
//! less than half of the limit is in use. If such requests never finish arriving, they delay only each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use chronik_runtime::wait::{Changes, Wait};

/// Requests above this size count as unusually large. The clients' usual `max.request.size` is 1 MiB.
const UNUSUAL_BYTES: usize = 2 << 20;

/// Bytes of requests in memory, and their limit.
pub(crate) struct InFlight {
    bytes: AtomicUsize,
    bytes_max: usize,
    /// Wakes the connections that wait for memory in the middle of a request.
    waiting: Changes,
}

impl InFlight {
    pub(crate) fn new(bytes_max: usize) -> Self {
        InFlight { bytes: AtomicUsize::new(0), bytes_max, waiting: Changes::default() }
    }

    /// Adds a request's bytes, regardless of the limit.
    pub(crate) fn take(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    /// Releases a request's bytes, and wakes waiting connections if usage drops below a limit.
    pub(crate) fn release(&self, bytes: usize) {
        let before = self.bytes.fetch_sub(bytes, Ordering::AcqRel);
        assert!(before >= bytes, "a request gives back only the memory that was counted for it");
        let is_over = |limit: usize| before >= limit && before - bytes < limit;
        if is_over(self.bytes_max) || is_over(self.bytes_max / 2) {
            self.waiting.notify();
        }
    }

    /// Whether connections that have requests in progress may read more.
    pub(crate) fn has_room(&self) -> bool {
        self.bytes.load(Ordering::Acquire) < self.bytes_max
    }

    /// Adds a request's bytes if usage is below the limit, or below half of it for an unusually large request.
    /// Otherwise returns a wait that completes when a retry may succeed.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Arc<Wait>> {
        let limit = if bytes > UNUSUAL_BYTES { self.bytes_max / 2 } else { self.bytes_max };
        let has_room = || self.bytes.load(Ordering::Acquire) < limit;
        // Subscribe before checking again, so that a concurrent release is not missed.
        let change = (!has_room()).then(|| self.waiting.next());
        match change {
            Some(change) if !has_room() => Err(change),
            _ => {
                self.take(bytes);
                Ok(())
            }
        }
    }

    /// Whether any connection is waiting for memory.
    pub(crate) fn has_waiters(&self) -> bool {
        self.waiting.is_awaited()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusually_large_requests_leave_room_for_others() {
        let in_flight = InFlight::new(100 << 20);
        assert!(in_flight.reserve(60 << 20).is_ok());
        let wait = in_flight.reserve(60 << 20).expect_err("half of it is taken");
        assert!(in_flight.reserve(1 << 20).is_ok());
        in_flight.release(60 << 20);
        assert!(wait.outcome().is_some() && in_flight.reserve(60 << 20).is_ok());
    }

    #[test]
    fn released_room_wakes_the_waiting() {
        let in_flight = InFlight::new(10);
        assert!(in_flight.reserve(25).is_ok(), "a single one may be larger than all");
        assert!(!in_flight.has_room() && !in_flight.has_waiters());
        let wait = in_flight.reserve(1).expect_err("there is no room");
        assert!(in_flight.has_waiters());
        in_flight.release(15);
        assert_eq!(wait.outcome(), None);
        in_flight.release(1);
        assert!(wait.outcome().is_some() && in_flight.has_room() && !in_flight.has_waiters());
    }
}
