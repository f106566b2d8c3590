//! Decides which records a rebuild converts again, and which old rows those replace.
//!
//! A row is replaced only if its record was read again, so whatever the topic has lost stays. Where the topic has
//! diverged, an offset does not identify a record, and its timestamp and key are compared too.

use std::hash::{Hash, Hasher};

use chronik_records::batch::Record;
use chronik_types::{Millis, Offset, PartitionIndex, SortedSet};
use siphasher::sip::SipHasher13;

use crate::cell::Cell;
use crate::columns::{self, Columns};
use crate::convert::micros;
use crate::progress::Progress;
use crate::removals::{Offsets, Removed};
use crate::rows::Rows;

/// The most records at diverged offsets that are remembered. The others keep their rows.
const DIVERGED_MAX: usize = 1 << 20;

/// The columns that [`Origin::of`] reads.
pub const ORIGIN: [&str; 4] = [columns::PARTITION, columns::OFFSET, columns::TIMESTAMP, columns::KEY];

/// The record that a row was made from.
#[derive(Hash)]
pub struct Origin {
    pub partition: PartitionIndex,
    pub offset: Offset,
    micros: Option<i64>,
    key: Option<Vec<u8>>,
}

/// What a pass over the topic does with the records.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Pass {
    /// Converts none, and notes which there are.
    #[default]
    Survey,
    /// Converts only the newest one of the survey, for the columns that are to get its types.
    Newest,
    /// Converts all but the removed ones, and notes those that have got a row.
    Append,
    Upsert,
}

/// The state of a rebuild's passes.
#[derive(Default)]
pub struct Replay {
    pass: Pass,
    /// That of the old table.
    before: Progress,
    removed: Removed,
    read: Offsets,
    /// The hashes of the origins at diverged offsets.
    diverged: SortedSet<u64>,
    newest: Option<(Millis, PartitionIndex, Offset)>,
}

impl Origin {
    /// Returns `None` for a row that another engine has added.
    pub fn of(all: &Columns, rows: &Rows, row: usize) -> Option<Origin> {
        let cells = ORIGIN.map(|name| all.named(name).map_or(Cell::Null, |column| rows.cell(column, row)));
        let [Cell::Integer(partition), Cell::Integer(offset), time, key] = cells else { return None };
        Some(Origin {
            partition: PartitionIndex(partition as i32),
            offset: Offset(offset),
            micros: if let Cell::Timestamp { micros, .. } = time { Some(micros) } else { None },
            key: if let Cell::Binary(key) = key { Some(key) } else { None },
        })
    }

    fn digest(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

impl Replay {
    pub fn new(before: Progress, removed: Removed) -> Replay {
        Replay { before, removed, ..Replay::default() }
    }

    /// Begins a pass, and forgets which records the earlier ones have read.
    pub fn begin(&mut self, pass: Pass) {
        self.pass = pass;
        self.read = Offsets::default();
        self.diverged.clear();
    }

    /// Frees memory between two rounds.
    pub fn shrink(&mut self) {
        self.read.shrink();
    }

    /// Returns where the newest record with a value is.
    pub fn newest(&self) -> Option<(PartitionIndex, Offset)> {
        self.newest.map(|(_, partition, offset)| (partition, offset))
    }

    /// Whether the old table has not reached a record. The new one ends there too, so that the two can be compared.
    pub fn is_beyond(&self, partition: PartitionIndex, offset: Offset) -> bool {
        offset >= self.before.positions[partition.0 as usize].next
    }

    /// Whether a record is to be converted.
    pub fn takes(&mut self, partition: PartitionIndex, record: &Record<'_>) -> bool {
        match self.pass {
            _ if self.removed.has(partition, record.offset, micros(record.timestamp)) => false,
            Pass::Survey => {
                self.note(partition, record);
                let is_later = |(time, own, _)| own == partition || time <= record.timestamp;
                if record.value.is_some() && self.newest.is_none_or(is_later) {
                    self.newest = Some((record.timestamp, partition, record.offset));
                }
                false
            }
            Pass::Newest => self.newest() == Some((partition, record.offset)),
            Pass::Append if self.before.has_diverged_at(partition, record.offset) => {
                self.diverged.len() < DIVERGED_MAX
            }
            Pass::Append | Pass::Upsert => true,
        }
    }

    /// Notes a record that has got a row.
    pub fn note(&mut self, partition: PartitionIndex, record: &Record<'_>) {
        if !self.before.has_diverged_at(partition, record.offset) {
            self.read.insert(partition, record.offset);
        } else if self.diverged.len() < DIVERGED_MAX {
            let key = record.key.map(<[u8]>::to_vec);
            self.diverged.insert(
                Origin { partition, offset: record.offset, micros: micros(record.timestamp), key }.digest(),
            );
        }
    }

    /// Whether this pass has noted a row's record.
    pub fn has_read(&self, row: &Origin) -> bool {
        self.read.contains(row.partition, row.offset) || self.diverged.contains(&row.digest())
    }

    /// Whether the topic may have lost a row's record by a divergence or a restore.
    pub fn has_diverged_at(&self, row: &Origin) -> bool {
        self.before.has_diverged_at(row.partition, row.offset)
    }
}
