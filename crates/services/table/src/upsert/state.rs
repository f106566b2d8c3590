//! What an upsert table remembers between its rounds, and what it warns of.

use chronik_types::Millis;
use serde::{Deserialize, Serialize};

/// The rounds of a backfill follow each other at once. A pause of this length means that the table may have been
/// switched off.
const BACKFILL_PAUSE_MS: u64 = 600_000;

/// The part of a table's [`crate::progress::Progress`] that only upsert tables have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct UpsertProgress {
    /// Whether Chronik 1.0 matched keys across encodings. `has_placeholders` is whether it filled in values that
    /// Debezium had left out.
    pub(crate) keys_move: bool,
    pub(crate) has_placeholders: bool,
    /// The start time of the last round that reached the end of the topic. Until the table has caught up for the first
    /// time, this is the start time of the last round.
    pub(crate) read_ms: Option<i64>,
    pub has_caught_up: bool,
}

/// How a table may differ from its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Warning {
    PartitionsAdded,
    MissedRecords,
    MissedAfterFailback,
    LostRecords,
    Restored,
    Replaying,
    /// Compaction has removed records before an append table read them.
    Compacted,
    ClosedLate,
    ErasedTwice,
}

impl Warning {
    /// Returns the key under which the warning is stored, and its text.
    pub(crate) fn describe(self) -> (&'static str, String) {
        let recreate =
            "`chronik table recreate` makes a new table of only the records that the topic has now";
        let (subject, text, remedy) = match self {
            Warning::PartitionsAdded => (
                "added partitions",
                "the topic has got more partitions, and keys that have moved keep their old rows",
                "send tombstones for them to their old partitions, and run `chronik table recreate`",
            ),
            Warning::MissedRecords => (
                "missed records",
                "records were removed from the topic before the table had them, so deleted keys may still have rows",
                recreate,
            ),
            Warning::MissedAfterFailback => (
                "failback",
                "records were removed from the topic before the table had them, and it may lack more than it counts: \
                 nothing shows any more where the clusters of a failback differed",
                recreate,
            ),
            Warning::LostRecords => (
                "lost records",
                "the topic has lost records, and the rows that those had replaced or deleted may be missing",
                "produce every key again, and run `chronik table recreate`",
            ),
            Warning::Restored => (
                "restored",
                "the table has rows of records that were not restored, so it is ahead of its topic for those keys",
                "produce them again, and run `chronik table recreate`",
            ),
            Warning::Replaying => (
                "replay",
                "the topic has lost records, and some rows are missing or outdated",
                "wait until the table has read it again",
            ),
            Warning::Compacted => (
                "compacted",
                "compaction has removed records before the table had them, as it may while a table is off",
                "if you need those rows, produce the records again",
            ),
            Warning::ErasedTwice => (
                "erased offsets",
                "the topic has given some erased offsets to other records, which have no rows here either",
                "take those rows from the old table before you drop it",
            ),
            Warning::ClosedLate => (
                "closed",
                "the table is closed, but its earlier rows keep what the declaration leaves out",
                "run `chronik table recreate`, and drop the old table",
            ),
        };
        (subject, format!("{text}; {remedy}"))
    }
}

impl UpsertProgress {
    /// Records a round that began at `began`.
    pub fn end_round(&mut self, began: Millis, is_complete: bool) {
        if is_complete || !self.has_caught_up {
            self.read_ms = Some(began.0);
            self.has_caught_up = is_complete;
        }
    }

    /// Whether a tombstone that the table has not read can be old enough for compaction to remove it.
    pub fn may_miss_tombstones(&self, delete_retention_ms: u64, now: Millis) -> bool {
        let pause_ms = delete_retention_ms.max(if self.has_caught_up { 0 } else { BACKFILL_PAUSE_MS });
        self.read_ms.is_some_and(|read_ms| read_ms.saturating_add_unsigned(pause_ms) <= now.0)
    }
}
