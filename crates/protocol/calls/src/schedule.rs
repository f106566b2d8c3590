//! The calls about schedules, the topics for delayed delivery (docs/design/schedules.md). The calls are read-only: to
//! cancel a record or deliver it now, a command produces a record with the matching [`crate::headers`].
//!
//! A [`Status`] is also exported as `chronik_schedule_pending_records`, `chronik_schedule_rejected_records` and
//! `chronik_schedule_lateness_seconds`, each with the label `topic`.

/// The due time of a record that is rejected, because the target can never take it.
pub const NEVER: i64 = i64::MAX;

/// The most records in the reply to [`crate::ListScheduledRecords`].
pub const LISTED_MAX: usize = 1000;

/// The most bytes of a key or a value in a [`Pending`].
pub const SHOWN_BYTES_MAX: usize = 256;

crate::field::messages! {
    /// Which pending records a call is about.
    pub enum Select {
        /// The records that are due at this time or later. With [`NEVER`], this selects the rejected records.
        From(due_ms: i64) = 0,
        /// The record with this `deliver-id`.
        Id(id: String) = 1,
        /// The record at this [`crate::headers::Position`].
        At { due_ms: i64, offset: i64 } = 2,
    }

    /// The state of one partition of a schedule. Times are milliseconds since 1970.
    #[derive(Default)]
    pub struct Status {
        pub topic: String,
        pub partition: i32,
        pub target: String,
        /// Whether the leader is still reading its state. The counts then mean nothing.
        pub is_loading: bool,
        /// The records that are not in the target yet, without those that are rejected.
        pub pending: u64,
        pub rejected: u64,
        /// When the next record is due. It may be the time of one that has been cancelled.
        pub next_due_ms: Option<i64>,
        /// How long the first pending record has been overdue; 0 if none is. While the leader is loading, the time
        /// since the load began.
        pub late_ms: i64,
        /// The reason why due records are not delivered, and the remedy.
        pub problem: Option<String>,
    }

    /// A record that waits in a schedule.
    pub struct Pending {
        /// Its offset in the schedule. With `due_ms` it makes the record's [`crate::headers::Position`].
        pub offset: i64,
        pub due_ms: i64,
        pub id: Option<String>,
        /// The first [`SHOWN_BYTES_MAX`] bytes of the key and of the value.
        pub key: Option<Vec<u8>>,
        pub value: Option<Vec<u8>>,
        pub value_bytes: usize,
        /// Why the target refused it, if it is rejected.
        pub refusal: Option<String>,
    }
}

impl Default for Select {
    fn default() -> Select {
        Select::From(i64::MIN)
    }
}
