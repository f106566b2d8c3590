//! Coverage marks, with which a test proves that it actually exercised the case it was written for.
//!
//! The code calls [`mark!`](crate::mark!) where it handles a race, and the test checks [`hits`]. A simulation runs all
//! of its nodes in one thread, so the counts belong to the thread. Without debug assertions nothing is counted.

use std::cell::Cell;

thread_local! {
    static HITS: [Cell<u64>; Mark::ALL.len()] = const { [const { Cell::new(0) }; Mark::ALL.len()] };
}

/// Counts a hit of the [`Mark`] of this name. With a condition, the hit counts only if the condition holds. The
/// condition is evaluated only in builds with debug assertions.
#[macro_export]
macro_rules! mark {
    ($mark:ident) => {
        $crate::mark!($mark, true)
    };
    ($mark:ident, $condition:expr) => {
        if cfg!(debug_assertions) && $condition {
            $crate::marks::hit($crate::marks::Mark::$mark);
        }
    };
}

/// Counts a hit in this thread.
pub fn hit(mark: Mark) {
    HITS.with(|hits| hits[mark as usize].update(|count| count + 1));
}

/// Returns how often this thread has hit `mark` so far.
pub fn hits(mark: Mark) -> u64 {
    HITS.with(|hits| hits[mark as usize].get())
}

macro_rules! marks {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A case that only a particular order of events causes.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Mark {
            $($(#[$doc])* $name,)*
        }

        impl Mark {
            /// All marks.
            pub const ALL: &[Mark] = &[$(Mark::$name,)*];
        }
    };
}

marks! {
    /// A partition's log is appended to while a sync is in progress.
    AppendDuringSync,
    /// A log is truncated below the end that a running sync covers.
    TruncationDuringSync,
    /// A partition gets a new leader epoch while a sync is in progress.
    NewEpochDuringSync,
    /// The metadata log is appended to while a sync is in progress.
    MetadataAppendDuringSync,
    /// A log leaves the journal while the logs of the journal's previous file are being synced.
    ReleaseDuringJournalStep,
    /// A follower is about to hand truncations to another thread.
    TruncationBegins,
    /// A follower's truncation has finished while one for a later leader epoch was queued.
    NewEpochDuringTruncation,
    /// A partition's leader has reported its status before it learned of a failback.
    LeaderUnawareOfFailback,
    /// A producer continues at a leader that may have been replaced, and that lacks the producer's latest batches.
    GapAtReplacedLeader,
    /// A follower has appended records that were sent before it had confirmed the previous ones.
    RecordsSentAhead,
    /// A follower has dropped streamed records, because it had since reset the partition's fetch position, or stopped
    /// following the partition.
    StreamVoided,
    /// A follower has replaced its log with a new copy of the leader's.
    LogReplaced,
    /// A leader has stopped sending ahead, because the follower's window is full.
    StreamWindowFull,
}
