//! The background tasks of a broker's services.

crate::field::messages! {
    /// The tasks of one kind and subject on one broker.
    pub struct Status {
        pub kind: String,
        /// The topic, mirror, group, transactional id or user. Empty for the only task of its kind.
        pub subject: String,
        /// How many there are, such as one for each partition.
        pub count: u64,
        pub restarts: u64,
        /// The oldest in each area.
        pub problems: Vec<Problem>,
    }

    /// Why an area of a task's work fails.
    pub struct Problem {
        pub area: String,
        pub reason: String,
        pub remedy: String,
        /// For how long it has failed.
        pub age_ms: u64,
    }
}

/// The area of a panic in the last ten minutes.
pub const PANIC: &str = "panic";
/// The area of a group, a transactional id or a user that is not served for now, because of its panics.
pub const SUSPENDED: &str = "suspended";
