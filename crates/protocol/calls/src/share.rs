//! The calls about the records of a share group that wait for a retry or for their key (docs/design/share-groups.md).
//!
//! A record is *paused* until the time of its next attempt, and *blocked* behind an unfinished record of its key. A
//! leader knows a share partition from the first fetch on. Before that fetch it has no [`Status`] of the partition, and
//! refuses the other calls with `GROUP_ID_NOT_FOUND`. Times are milliseconds since 1970.

use chronik_types::{Millis, Offset};

/// The most records, and the most keys, in a [`Waiting`].
pub const LISTED_MAX: usize = 1000;

crate::field::messages! {
    /// What to do with records that wait. Records that a member holds, or that are finished, stay as they are.
    #[derive(Copy, Default)]
    pub enum Action {
        /// Ends the pauses. A blocked record stays behind its key.
        #[default]
        DeliverNow = 0,
        /// Finishes paused or blocked records without a dead letter, and answers when that is durable. One call
        /// finishes at most 10,000: repeat it until it answers 0.
        Cancel = 1,
    }

    /// The counts of one share partition.
    #[derive(Default)]
    pub struct Status {
        pub group: String,
        pub topic: String,
        pub partition: i32,
        pub paused: u64,
        /// When the first pause ends.
        pub next_retry_ms: Option<i64>,
        /// The blocked records, as far as the leader has read ahead.
        pub blocked: u64,
        /// The keys that have blocked records.
        pub blocked_keys: u64,
        /// The keys whose first unfinished record has failed at least once.
        pub failing_keys: u64,
        /// `chronik.share.partition.max.lookahead.records`. Paused and blocked records beyond this number count against
        /// the share partition's limit on in-flight records.
        pub lookahead_max: u64,
        /// Whether paused and blocked records have used up the lookahead or their user's memory, and so hold up the
        /// records behind them.
        pub is_full: bool,
    }

    /// The paused records and the blocked keys of one share partition.
    #[derive(Default)]
    pub struct Waiting {
        /// The paused records, in the order in which their pauses end.
        pub paused: Vec<Paused>,
        /// The failing keys, followed by the keys that only have blocked records. Within each kind, the keys with the
        /// most blocked records come first.
        pub keys: Vec<Key>,
    }

    /// A record that waits for its next attempt.
    pub struct Paused {
        pub offset: i64,
        /// The number of attempts that the record has used. It can be 0 after a change of leader, because a new leader
        /// pauses the keys that members may still hold.
        pub delivery_count: i16,
        pub until_ms: i64,
    }

    /// A key of a share partition that is ordered by key.
    pub struct Key {
        /// The key's first 128 bytes; `None` unless the client has Read on the topic.
        pub key: Option<Vec<u8>>,
        /// The offset of the key's first unfinished record. `delivery_count` and `state` describe that record.
        pub offset: i64,
        pub delivery_count: i16,
        pub state: KeyState,
        /// The number of records of this key that are blocked behind the first.
        pub blocked: u64,
        /// Whether the record has failed at least once.
        pub is_failing: bool,
    }

    /// The state of a key's first unfinished record.
    pub enum KeyState {
        /// The record waits for a fetch.
        Available = 0,
        Paused { until_ms: i64 } = 1,
        /// A member holds the record, with a lock that ends at `until_ms`.
        Acquired { member: String, until_ms: i64 } = 2,
        /// The record's dead letter is being written.
        Archiving = 3,
    }

    /// The records of one share partition, by their state.
    pub struct Counts {
        /// All records before this offset are finished.
        pub start: Offset,
        /// The offsets that are not finished.
        pub lag: i64,
        /// The records that members hold.
        pub in_flight: i64,
        /// The unfinished records whose delivery has failed at least once.
        pub redelivered: i64,
        /// The records whose dead letter is not durable yet.
        pub archiving: i64,
        /// The records that were rejected or used up their attempts since the leader loaded the partition.
        pub given_up: i64,
        /// An estimate of the timestamp of the oldest unfinished record.
        pub oldest: Option<Millis>,
        /// Why the dead letters cannot be written.
        pub blocked: Option<String>,
    }
}
