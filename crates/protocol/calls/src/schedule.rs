//! The queries about schedules (docs/design/schedules.md). They change nothing: a command cancels a record, or
//! delivers it now, by producing a record with the [`crate::headers`] for that.
//!
//! The metrics page has a [`Status`] as `chronik_schedule_pending_records`, `chronik_schedule_aside_records` and
//! `chronik_schedule_lateness_seconds`, each with the label `topic`.

use serde::{Deserialize, Serialize};

/// The due time of a record that is set aside, because the target can never take it.
pub const NEVER: i64 = i64::MAX;

/// The most records in the reply to [`Query::Pending`].
pub const LISTED_MAX: usize = 1000;

/// The most bytes of a key or a value in a [`Pending`].
pub const SHOWN_BYTES_MAX: usize = 256;

/// A question about the schedule partitions that a broker leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// Answered with a `Vec<Status>`, of one schedule or of all, as far as the client may describe them.
    Status { topic: Option<String> },
    /// Answered with a `Vec<Pending>`, in the order of delivery. Needs Read on the topic. The answer includes what was
    /// committed before the question.
    Pending { topic: String, partition: i32, select: Select, limit: usize },
}

/// Which pending records a query is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Select {
    /// Those that are due at this time or later. From [`NEVER`], these are the ones that are set aside.
    From(i64),
    /// The one with this `deliver-id`.
    Id(String),
    /// The one at this [`crate::headers::Position`].
    At { due_ms: i64, offset: i64 },
}

/// The state of one partition of a schedule. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub topic: String,
    pub partition: i32,
    pub target: String,
    /// Whether the leader is still reading its state. The counts then mean nothing.
    pub is_loading: bool,
    /// The records that are not in the target yet, without those that are set aside.
    pub pending: u64,
    pub aside: u64,
    /// When the next record is due. It may be the time of one that has been cancelled.
    pub next_due_ms: Option<i64>,
    /// For how long the first pending record has been deliverable; 0 if none is. A leader that is loading gives the
    /// time since it began.
    pub late_ms: i64,
    /// Why records wait, and what to do about it.
    pub problem: Option<String>,
}

/// A record that waits in a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pending {
    /// Its offset in the schedule. With `due_ms` it makes the record's [`crate::headers::Position`].
    pub offset: i64,
    pub due_ms: i64,
    pub id: Option<String>,
    /// The first [`SHOWN_BYTES_MAX`] bytes of the key and of the value.
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub value_bytes: usize,
    /// Why the target refused it, if it is set aside.
    pub refusal: Option<String>,
}
