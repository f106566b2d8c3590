//! Returns freed memory to the operating system.
//!
//! The allocator retains freed memory for a while, and purges it only during later allocations. A node that was busy
//! and then goes idle would therefore keep it forever. Besides, each thread has pages of its own, which only that
//! thread can release.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The time between collections. It is longer than the allocator's purge delay.
pub(crate) const INTERVAL: Duration = Duration::from_millis(1100);

thread_local! {
    static COLLECTED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Periodically releases memory that has been free for longer than the purge delay.
pub(crate) async fn give_back() {
    loop {
        tokio::time::sleep(INTERVAL).await;
        collect(false);
    }
}

/// Releases this thread's empty pages, at most once in an [`INTERVAL`]. Call this before the thread sleeps.
pub(crate) fn give_back_if_due() {
    let now = Instant::now();
    if COLLECTED.get().is_none_or(|last| now >= last + INTERVAL) {
        COLLECTED.set(Some(now));
        collect(false);
    }
}

/// Immediately releases the memory that this thread has freed. No other thread does that while this one sleeps.
pub(crate) fn give_back_now() {
    collect(true);
}

#[expect(unsafe_code, reason = "the allocator's own function, which no crate wraps")]
fn collect(force: bool) {
    unsafe extern "C" {
        fn mi_collect(force: bool);
    }
    // SAFETY: `mi_collect` may be called at any time from any thread, and touches only freed memory.
    unsafe { mi_collect(force) }
}
