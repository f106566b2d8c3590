//! Returns freed memory to the operating system.
//!
//! The allocator retains freed memory for a while, and purges it only during later allocations. A node that was busy
//! and then goes idle would therefore keep it forever. Besides, each thread has pages of its own, which only that
//! thread can release. An ordinary collection lets a thread keep one empty page of each size class, which saves a busy
//! node page faults. When the node is quiet, those pages are released too.

use std::cell::Cell;
use std::ffi::c_long;
use std::time::{Duration, Instant};

use mimalloc::sys::{
    mi_option_arena_purge_min_size, mi_option_page_full_retain, mi_option_page_reclaim_on_free,
    mi_option_purge_delay, mi_option_t,
};

/// The time between a thread's collections.
const INTERVAL: Duration = Duration::from_millis(200);
/// A thread that has had no work for this long gives back its memory.
pub(crate) const IDLE: Duration = Duration::from_secs(1);
/// The stack size of threads that serve clients. Only touched pages use memory. The decoders limit their recursion to
/// what fits into Rust's default of 2 MiB, as their tests check; the rest is a margin for their callers.
pub(crate) const STACK_BYTES: usize = 16 << 20;
/// The process is quiet while it uses less than this share of one core.
const QUIET_SHARE: f64 = 0.02;

/// Options of mimalloc, each with its default and our value. With the defaults, the short-lived allocations of a burst
/// leave pages behind that a few long-lived ones keep resident.
const OPTIONS: [(mi_option_t, c_long, c_long); 4] = [
    // The delay before freed memory is purged, in ms (four times as long for whole pages). Without any delay,
    // replication would lose a third of its throughput.
    (mi_option_purge_delay, 1000, 50),
    // The smallest range that is purged, in KiB. The default purges only whole huge pages, which this process disables.
    (mi_option_arena_purge_min_size, 0, 64),
    // A thread never reclaims an abandoned page just because it frees a block in it.
    (mi_option_page_reclaim_on_free, 0, -1),
    // A thread keeps no full pages.
    (mi_option_page_full_retain, 2, 0),
];

thread_local! {
    /// When this thread last collected, and the CPU time of the process until then.
    static COLLECTED: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// Sets the allocator's options, except those that environment variables have changed. Threads that exist already keep
/// their full pages.
pub(crate) fn configure() {
    for (option, default, value) in OPTIONS {
        if mimalloc::option_get(option) == default {
            mimalloc::option_set(option, value);
        }
    }
}

/// Releases memory that has been free for longer than the purge delay, at most once in an [`INTERVAL`]. If the process
/// has been quiet since this thread's last collection, releases all free memory. Call this before the thread sleeps. A
/// node's timers wake a thread at least once a second.
pub(crate) fn give_back_if_due() {
    let now = Instant::now();
    let last = COLLECTED.get();
    if last.is_some_and(|(at, _)| now < at + INTERVAL) {
        return;
    }
    let cpu = chronik_os::cpu_time();
    COLLECTED.set(Some((now, cpu)));
    let is_quiet = last.is_some_and(|(at, before)| cpu < before + (now - at).mul_f64(QUIET_SHARE));
    mimalloc::collect(is_quiet);
}

/// Immediately releases the memory that this thread has freed. No other thread does that while this one sleeps.
pub(crate) fn give_back_now() {
    mimalloc::collect(true);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_those_of_this_version_of_the_allocator() {
        for (option, default, value) in OPTIONS {
            let found = mimalloc::option_get(option);
            assert!(found == default || found == value, "option {option} has a new default, {found}");
        }
    }
}
