//! Returns freed memory to the operating system.
//!
//! The allocator retains freed memory for a while, and purges it only during later allocations. A node that was busy
//! and then goes idle would therefore keep it forever. Besides, each thread has pages of its own, which only that
//! thread can release.

use std::cell::Cell;
use std::ffi::{c_int, c_long};
use std::time::{Duration, Instant};

// Links the functions that are declared below.
use mimalloc as _;

/// The time between collections. It is longer than the allocator's purge delay.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// Options of mimalloc as number (`mi_option_t`), its default, and our value. With the defaults, the short-lived
/// allocations of a burst leave pages behind that a few long-lived ones keep resident.
const OPTIONS: [(c_int, c_long, c_long); 3] = [
    // `purge_delay`, in ms.
    (15, 1000, 100),
    // `page_reclaim_on_free`: freeing a block never makes its page a thread's own again.
    (35, 0, -1),
    // `page_full_retain`: a thread keeps no full pages.
    (36, 2, 0),
];

#[expect(unsafe_code, reason = "the allocator's own functions, which no crate wraps")]
// SAFETY: they take no pointers. `mi_collect` touches only freed memory, and an unknown option is ignored.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    safe fn mi_option_get(option: c_int) -> c_long;
    safe fn mi_option_set(option: c_int, value: c_long);
}

thread_local! {
    static COLLECTED: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Sets the allocator's options, unless the environment has. A thread that exists already keeps its full pages.
pub(crate) fn configure() {
    for (option, default, value) in OPTIONS {
        if mi_option_get(option) == default {
            mi_option_set(option, value);
        }
    }
}

/// Releases this thread's empty pages and all memory that has been free for longer than the purge delay, at most once
/// in an [`INTERVAL`]. Call this before the thread sleeps. A node's timers wake a thread at least that often.
pub(crate) fn give_back_if_due() {
    let now = Instant::now();
    if COLLECTED.get().is_none_or(|last| now >= last + INTERVAL) {
        COLLECTED.set(Some(now));
        mi_collect(false);
    }
}

/// Immediately releases the memory that this thread has freed. No other thread does that while this one sleeps.
pub(crate) fn give_back_now() {
    mi_collect(true);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_are_those_of_this_version_of_the_allocator() {
        for (option, default, value) in OPTIONS {
            let found = mi_option_get(option);
            assert!(
                found == default || found == value,
                "option {option} is {found}: compare with mimalloc.h"
            );
        }
    }
}
