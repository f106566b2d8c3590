//! Compaction of a log whose records have no keys, by rules that know what their values mean.

use std::fmt::Debug;

use chronik_records::batch::Record;

/// What becomes of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Keep,
    /// It stays as a tombstone would: its batch gets a delete horizon.
    Tombstone,
    Drop,
}

/// Takes the place of the offset map in one pass ([`super::Cleaning::judge_by`]).
pub trait ValueRules: Debug + Send + Sync {
    /// Notes the next record, from the log's first on. `is_past_horizon` says that its batch's tombstones may go.
    fn note(&mut self, record: &Record<'_>, is_past_horizon: bool);

    /// Judges a record, after all have been noted.
    fn judge(&self, record: &Record<'_>) -> Verdict;
}
