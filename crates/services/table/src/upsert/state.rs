//! What an upsert table remembers between its rounds, and what it warns of.

use chronik_types::{Millis, SortedMap};
use serde::{Deserialize, Serialize};

use crate::columns::{self, Columns};
use crate::rows::Rows;

/// The rounds of a backfill follow each other at once. After a longer pause, the table may have been off.
const BACKFILL_PAUSE_MS: u64 = 600_000;

/// It is a part of the table's [`crate::progress::Progress`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct State {
    /// The topic's number of partitions in the last round.
    pub(crate) partitions: usize,
    /// The checksums of the encoding and of the fields of the last decoded key.
    pub(crate) key_encoding: Option<u32>,
    pub(crate) key_fields: Option<u32>,
    pub(crate) key_signature: crate::convert::Signature,
    /// The encoding of the last key that seemed to have one, but was compared as bytes.
    pub(crate) undecoded_encoding: Option<u32>,
    /// Whether keys have had several encodings. A key's bytes choose its partition, so its row may then be in any.
    pub keys_move: bool,
    /// The highest timestamp of the records with decoded keys, and that before the last change of the encoding.
    pub(crate) newest_ms: Option<i64>,
    pub(crate) newest_former_ms: Option<i64>,
    /// Whether keys say that the topic has the rows of several tables of a database.
    pub(crate) has_several_sources: bool,
    /// Whether a record has had placeholders, so that rows may have values which the topic no longer has.
    pub has_placeholders: bool,
    /// The latest TRUNCATE.
    pub(crate) truncation: Option<Truncation>,
    /// When the table last had the whole topic; before the first such round, when it last made any.
    pub(crate) read_ms: Option<i64>,
    pub has_caught_up: bool,
}

/// The time of a change event, and then that of its record, in microseconds. It orders events across partitions.
pub(crate) type EventTime = (i64, i64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Truncation {
    pub(crate) time: EventTime,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

/// The rows that a round deletes whatever their keys are.
#[derive(Clone, Default)]
pub struct Purge {
    /// By partition, the offset of the round's last TRUNCATE.
    pub(crate) truncated_below: SortedMap<i32, i64>,
    /// By partition, the first offset that the topic has lost.
    pub(crate) lost_from: SortedMap<i32, i64>,
    /// The latest TRUNCATE, if the table may have rows from before it in other partitions.
    pub(crate) truncation: Option<Truncation>,
}

/// How an upsert table may differ from its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Warning {
    KeyInTwoPartitions,
    PartitionsAdded,
    KeyFieldsChanged,
    KeyDecodingChanged,
    KeyEncodingsOverlap,
    MissedRecords,
    MissedAfterFailback,
    LostRecords,
    Restored,
    Replaying,
    UnavailableValue,
    /// Of an append table, which has no earlier versions of rows.
    Placeholders,
    AmbiguousTruncation,
}

impl Warning {
    /// Those whose cause is in rows that `chronik table rebuild` keeps.
    pub(crate) const LASTING: [Warning; 8] = [
        Warning::KeyInTwoPartitions,
        Warning::PartitionsAdded,
        Warning::KeyFieldsChanged,
        Warning::KeyDecodingChanged,
        Warning::MissedRecords,
        Warning::MissedAfterFailback,
        Warning::LostRecords,
        Warning::AmbiguousTruncation,
    ];

    /// Returns its subject and its text.
    pub(crate) fn describe(self) -> (&'static str, String) {
        let (subject, text) = match self {
            Warning::KeyInTwoPartitions => (
                "key partitions",
                "some keys have records in two partitions, between which there is no order, so their rows may be wrong",
            ),
            Warning::PartitionsAdded => (
                "added partitions",
                "the topic has got more partitions, and keys that have moved keep their old rows",
            ),
            Warning::KeyFieldsChanged => (
                "key fields",
                "the type or the fields of the key have changed, so later records may replace no rows, or wrong ones",
            ),
            Warning::KeyDecodingChanged => (
                "key decoding",
                "some keys of one schema were decoded and others were not, so later records may not replace earlier rows",
            ),
            Warning::KeyEncodingsOverlap => (
                "key order",
                "records with different key schemas were read out of order, so some rows may be outdated; once all \
                 producers use one schema, run `chronik table rebuild`",
            ),
            Warning::MissedRecords => (
                "missed records",
                "records were removed from the topic before the table had them, so deleted keys may still have rows",
            ),
            Warning::MissedAfterFailback => (
                "failback",
                "records were removed from the topic before the table had them, and it may lack more than it counts: \
                 nothing shows any more where the clusters of a failback differed",
            ),
            Warning::LostRecords => (
                "lost records",
                "the topic has lost records, and the rows that those had replaced or deleted may be missing",
            ),
            Warning::Restored => (
                "restored",
                "the table has rows of records that were not restored, so it is ahead of its topic for those keys; \
                 produce them again, and run `chronik table rebuild`",
            ),
            Warning::Replaying => (
                "replay",
                "the topic has lost records, and some rows are missing or outdated; wait until the table has read it again",
            ),
            Warning::UnavailableValue => (
                "unavailable values",
                "Debezium has left out large values that the table does not have: they are null, and _kafka_error \
                 names them; have Debezium take a snapshot, and then run `chronik table rebuild`",
            ),
            Warning::Placeholders => (
                "placeholders",
                "some rows have __debezium_unavailable_value for a large value that an UPDATE has not touched; give the \
                 source's table REPLICA IDENTITY FULL, or use an upsert table",
            ),
            Warning::AmbiguousTruncation => (
                "truncation",
                "the events do not tell which rows a TRUNCATE has removed, so too many may have stayed",
            ),
        };
        let remedy = "; reload the table from its source: drop it, empty its topic, switch it on again, and have every \
                      key sent again. That deletes data, so first read \"Reload a table\" in Chronik's guide to Debezium";
        (subject, format!("{text}{}", if Warning::LASTING.contains(&self) { remedy } else { "" }))
    }
}

impl State {
    /// Returns the state for reading the topic again on top of the table's rows.
    pub(crate) fn anew(&self) -> State {
        State {
            key_encoding: None,
            newest_ms: None,
            newest_former_ms: None,
            read_ms: None,
            has_caught_up: false,
            ..self.clone()
        }
    }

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

impl Purge {
    /// The columns that [`Purge::select`] reads.
    pub const COLUMNS: [&str; 3] = [columns::OFFSET, columns::TIMESTAMP, super::EVENT_TIME];

    /// Whether a file of this partition may have such rows. `is_new` says that the round has written it.
    pub fn applies_to(&self, partition: i32, is_new: bool) -> bool {
        !self.truncated_below.is_empty()
            || self.lost_from.contains_key(&partition)
            || (is_new && self.truncation.is_some())
    }

    /// Returns those of a partition's rows that are deleted, and whether another is as old as the TRUNCATE.
    pub fn select(&self, partition: i32, columns: &Columns, rows: &Rows) -> (Vec<usize>, bool) {
        let [offsets, timestamps, events] = Purge::COLUMNS.map(|name| super::integers(columns, rows, name));
        let kept = self.truncated_below.get(&partition).copied().unwrap_or(0)
            ..self.lost_from.get(&partition).copied().unwrap_or(i64::MAX);
        let truncated_at = self.truncation.filter(|it| it.partition != partition).map(|it| it.time);
        let mut has_tie = false;
        let is_deleted = |row: &usize| {
            let time = Some(event_time(events[*row], timestamps[*row]));
            has_tie |= time == truncated_at;
            time < truncated_at || offsets[*row].is_some_and(|offset| !kept.contains(&offset))
        };
        ((0..rows.count()).filter(is_deleted).collect(), has_tie)
    }
}

pub(crate) fn event_time(event_micros: Option<i64>, record_micros: Option<i64>) -> EventTime {
    (event_micros.or(record_micros).unwrap_or(0), record_micros.unwrap_or(0))
}
