//! The queries about the records of a share group that wait for a retry or for their key (docs/design/share-groups.md).
//!
//! A record is *paused* until the time of its next attempt, and *blocked* behind an unfinished record of its key. A
//! leader knows a share partition from the first fetch on. Before that it has no [`Status`] of it, and refuses the other
//! queries with `GROUP_ID_NOT_FOUND`. Times are milliseconds since 1970.

use serde::{Deserialize, Serialize};

/// The most records, and the most keys, in a [`Waiting`].
pub const LISTED_MAX: usize = 1000;

/// A question about the share partitions that a broker leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Answered with a `Vec<Status>`, of one group or of all, as far as the client may describe group and topic. It
    /// leaves out the share partitions that have no order, no backoff and no paused record.
    Status { group: Option<String> },
    /// Answered with a [`Waiting`]. Needs Describe on the group and on the topic.
    Waiting { group: String, topic: String, partition: i32, limit: usize },
    /// Answered with a `u64`: the number of records that were changed. Needs Read on the group and on the topic.
    /// Without `offsets`, it is about all paused records.
    Act { group: String, topic: String, partition: i32, action: Action, offsets: Option<Vec<i64>> },
}

/// What to do with records that wait. Records that a member holds, or that are finished, stay as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Ends the pauses. A blocked record stays behind its key.
    DeliverNow,
    /// Finishes paused or blocked records without a dead letter, and answers when that is durable. One query finishes
    /// at most 10,000: repeat it until it answers 0.
    Cancel,
}

/// The counts of one share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    pub stuck_keys: u64,
    /// `chronik.share.partition.max.deferred.records`. Paused and blocked records beyond it use up the window.
    pub deferred_max: u64,
    /// Whether they have used it up, so that they hold up the records behind them.
    pub is_full: bool,
}

/// What waits in one share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// In the order in which their pauses end.
    pub paused: Vec<Paused>,
    /// The keys that are stuck, and then those that only have blocked records; of each, the most blocked first.
    pub keys: Vec<Key>,
}

/// A record that waits for its next attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paused {
    pub offset: i64,
    /// The attempts that it has used. It can be 0 after a change of leader, which pauses the keys that may be held.
    pub delivery_count: i16,
    pub until_ms: i64,
}

/// A key of a share partition that is ordered by key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// Its first 128 bytes; `None` unless the client has Read on the topic.
    pub key: Option<Vec<u8>>,
    /// The offset of its first unfinished record, with the attempts that this has begun and its state.
    pub offset: i64,
    pub delivery_count: i16,
    pub state: KeyState,
    /// The records behind it.
    pub blocked: u64,
    /// Whether the record has failed at least once.
    pub is_stuck: bool,
}

/// What the first unfinished record of a key waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyState {
    /// A fetch.
    Available,
    Paused {
        until_ms: i64,
    },
    /// The acknowledgement of the member that holds it, whose lock ends at `until_ms`.
    Acquired {
        member: String,
        until_ms: i64,
    },
    /// Its dead letter.
    Archiving,
}
