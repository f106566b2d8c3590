//! Searches for records by their key (docs/design/search.md).

use bytes::Bytes;
use chronik_types::{Offset, PartitionIndex};

crate::field::messages! {
    /// The keys that [`crate::SearchRecords`] looks for.
    #[derive(Default)]
    pub struct Wanted {
        /// A record matches if its key has exactly the bytes of one of these.
        pub keys: Vec<Bytes>,
        /// Set if the key may be encoded with a schema. It lists the schema identifiers, each with its magic byte, for
        /// which `keys` has the key's encoding. The search stops at a record whose key uses any other schema.
        pub schemas: Option<Vec<Bytes>>,
    }

    /// The offsets of a partition from `from` up to, and excluding, `until`.
    pub struct Range {
        pub partition: PartitionIndex,
        pub from: Offset,
        pub until: Offset,
    }

    /// The limits of one search. It always reads one block, and starts no further read once it has reached any of
    /// these. The broker has limits of its own too.
    #[derive(Copy, Default)]
    pub struct Budget {
        pub time_ms: u16,
        pub read_bytes: usize,
        pub matches: usize,
    }

    /// The answer to [`crate::SearchRecords`].
    #[derive(Default)]
    pub struct Found {
        /// One for each range, in their order.
        pub partitions: Vec<Covered>,
        /// The bytes of records that the broker has read.
        pub read_bytes: usize,
    }

    /// The part of a range that was searched.
    #[derive(Default)]
    pub struct Covered {
        /// The offset up to which the range was searched. All matching records below it are in `matches`, including
        /// those of aborted and open transactions.
        pub until: Offset,
        pub matches: Vec<Match>,
        /// The reason why repeating the call would not continue from `until`. It is `None` at the end of the range, and
        /// when the budget is spent.
        pub stop: Option<Stop>,
    }

    /// A range of records for the client to read with one fetch. The record at `from` matches, and others up to `until`
    /// may.
    pub struct Match {
        pub from: Offset,
        pub until: Offset,
        /// The size of their batches.
        pub size_bytes: usize,
    }

    /// Why a search has ended early.
    pub enum Stop {
        /// A record's key uses this schema, which is not in [`Wanted::schemas`].
        Schema(identifier: Bytes) = 0,
        /// The broker cannot search the next records. A fetch returns them, or says why it cannot.
        Unreadable = 1,
    }
}

/// The most entries of [`Wanted::schemas`].
pub const SCHEMAS_MAX: usize = 64;
/// The most entries of [`Wanted::keys`].
pub const KEYS_MAX: usize = 4 * SCHEMAS_MAX;
/// The most ranges of one call.
pub const RANGES_MAX: usize = 1000;

impl Budget {
    /// Returns a budget that only limits the time.
    pub fn of_time(time_ms: u16) -> Budget {
        Budget { time_ms, read_bytes: usize::MAX, matches: usize::MAX }
    }
}

impl Covered {
    /// Returns the result for a range from `from` on that could not be searched.
    pub fn unreadable(from: Offset) -> Covered {
        Covered { until: from, matches: Vec::new(), stop: Some(Stop::Unreadable) }
    }
}
