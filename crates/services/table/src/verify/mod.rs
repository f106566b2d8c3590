//! Compares a table with the newest records of its topic.
//!
//! The comparison decodes values and tracks keys with code of its own, so that it can find mistakes of the converter
//! and of the upserts.
//! A first pass over the records notes which should have a row. Then, for a few rows at a time, their records are read
//! again and compared value for value. So memory use depends on the number of records, not on their size.

mod read;
mod values;

use std::ops::Range;
use std::sync::Arc;

use chronik_config::{BadRecords, TableConfig, TableMode};
use chronik_records::batch::Record;
use chronik_schema::json::Members;
use chronik_schema::{Format, Json};
use chronik_types::{Offset, PartitionIndex, SortedMap};
use siphasher::sip::SipHasher13;

use crate::cell::{Cell, Fields};
use crate::columns::{self, Columns};
use crate::convert::{Schemas, WHOLE, micros};
use crate::evolve::Names;
use crate::progress::Progress;
use crate::removals::Removed;
use crate::rows::Rows;
use values::{Rules, restore};

const EXAMPLES_MAX: usize = 10;

/// Where a record is.
pub type Place = (PartitionIndex, Offset);

/// What a comparison has found.
#[derive(Debug, Default)]
pub struct Findings {
    pub rows: u64,
    pub records: u64,
    pub differences: u64,
    /// Descriptions of the first differences. They name columns, and never quote a value.
    pub examples: Vec<String>,
    /// The number of rows with a `_kafka_error`, plus the bad records that were skipped.
    pub incomplete: u64,
    /// The rows whose records are older than the compared offsets, are gone, or cannot be decoded.
    pub unchecked: u64,
}

/// A comparison that is under way.
pub struct Comparison {
    columns: Arc<Columns>,
    config: TableConfig,
    hasher: SipHasher13,
    /// Whether the table may have rows that the topic has no record for any more.
    is_compacted: bool,
    progress: Progress,
    partitions: SortedMap<PartitionIndex, Partition>,
    /// For the hash of each key: the position of its last record among those of a partition.
    latest: SortedMap<(u64, PartitionIndex), u32>,
    rows: Rows,
    /// The records that are still to be compared, each with the index of its row in `rows`.
    wanted: SortedMap<Place, usize>,
    findings: Findings,
}

struct Partition {
    offsets: Range<Offset>,
    records: Vec<Noted>,
}

#[derive(Clone, Copy)]
struct Noted {
    offset: Offset,
    micros: Option<i64>,
    row: Expected,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    One,
    Deleted,
    Seen,
}

impl Findings {
    fn differ(&mut self, (index, offset): Place, problem: &str) {
        self.differences += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(format!("offset {offset} of partition {index} {problem}"));
        }
    }
}

fn bytes(cell: &Cell) -> Option<&[u8]> {
    match cell {
        Cell::Binary(bytes) => Some(bytes),
        Cell::String(text) => Some(text.as_bytes()),
        _ => None,
    }
}

impl Comparison {
    /// Begins a comparison. The mode in `config` must be that of the table, which may differ from the topic's setting.
    pub fn new(
        columns: &Arc<Columns>,
        (config, progress): (TableConfig, Progress),
        is_compacted: bool,
        seed: u128,
    ) -> Comparison {
        Comparison {
            columns: Arc::clone(columns),
            config,
            hasher: SipHasher13::new_with_key(&seed.to_le_bytes()),
            is_compacted,
            progress,
            partitions: SortedMap::new(),
            latest: SortedMap::new(),
            rows: Rows::default(),
            wanted: SortedMap::new(),
            findings: Findings::default(),
        }
    }

    /// Says which offsets of a partition are compared. They end at the table's next offset.
    pub fn cover(&mut self, index: PartitionIndex, offsets: Range<Offset>) {
        self.partitions.insert(index, Partition { offsets, records: Vec::new() });
    }

    /// Moves the start of a partition's compared range up to `start`, because earlier records could not be read.
    pub fn trim(&mut self, (index, start): Place) {
        self.partitions.entry(index).and_modify(|own| own.offsets.start = own.offsets.start.max(start));
    }

    fn is_upsert(&self) -> bool {
        self.config.mode == Some(TableMode::Upsert)
    }

    /// Takes the next record of a partition, in the first pass.
    pub fn note(&mut self, index: PartitionIndex, record: &Record<'_>) {
        let is_upsert = self.is_upsert();
        let Partition { offsets, records } = self.partitions.get_mut(&index).expect("it is covered");
        if !offsets.contains(&record.offset) {
            return;
        }
        self.findings.records += 1;
        let mut row = Expected::One;
        if is_upsert && let Some(key) = record.key {
            if let Some(before) = self.latest.insert((self.hasher.hash(key), index), records.len() as u32) {
                records[before as usize].row = Expected::Deleted;
            }
            if record.value.is_none() {
                row = Expected::Deleted;
            }
        }
        records.push(Noted { offset: record.offset, micros: micros(record.timestamp), row });
    }

    fn own(&self, name: &str, row: usize) -> Cell {
        self.columns.named(name).map_or(Cell::Null, |column| self.rows.cell(column, row))
    }

    fn place(&self, row: usize) -> Place {
        let number = |name| if let Cell::Integer(number) = self.own(name, row) { number } else { -1 };
        (PartitionIndex(number(columns::PARTITION) as i32), Offset(number(columns::OFFSET)))
    }

    /// Whether a later record of its partition has a row's key.
    fn is_replaced(&self, row: usize, (index, offset): Place) -> bool {
        let last = bytes(&self.own(columns::KEY, row))
            .and_then(|key| self.latest.get(&(self.hasher.hash(key), index)));
        last.is_some_and(|at| self.partitions[&index].records[*at as usize].offset > offset)
    }

    /// Takes the next rows of the table, after the first pass. [`Comparison::next_wanted`] then names their records.
    pub fn add(&mut self, rows: Rows) {
        assert!(self.wanted.is_empty(), "the rows before are compared");
        self.findings.rows += rows.count() as u64;
        // Each counts as unchecked until it is compared, or found to differ.
        self.findings.unchecked += rows.count() as u64;
        self.findings.incomplete +=
            self.columns.own(columns::ERROR).map_or(0, |id| rows.slices(id).count() as u64);
        self.rows = rows;
        for row in 0..self.rows.count() {
            let place @ (index, offset) = self.place(row);
            let is_replaced = self.is_upsert() && self.is_replaced(row, place);
            let Some(Partition { offsets, records }) = self.partitions.get_mut(&index) else { continue };
            let offsets = offsets.clone();
            let at = records.binary_search_by_key(&offset, |noted| noted.offset).ok();
            let problem = match at.map(|at| std::mem::replace(&mut records[at].row, Expected::Seen)) {
                // The row may be that of a record which the topic has lost.
                _ if self.progress.has_diverged_at(index, offset) && !is_replaced => continue,
                Some(Expected::Seen) => "has more than one row",
                _ if offset >= offsets.end => "has a row, but is beyond the table's next offset",
                _ if is_replaced => "has a row, although a later record has replaced it",
                Some(Expected::Deleted) => "has a row, although it is deleted",
                None if offset >= offsets.start && !self.is_compacted => "has a row, but no committed record",
                None => continue,
                Some(_) => {
                    self.wanted.insert(place, row);
                    continue;
                }
            };
            self.findings.unchecked -= 1;
            self.findings.differ(place, problem);
        }
    }

    /// Returns the fields of a row. With `with_extra`, the values in `_kafka_extra` are put back in their places.
    fn fields(&self, row: usize, with_extra: bool) -> Fields {
        let mut all = Cell::Struct(
            self.rows.fields(self.columns.fields.iter().filter(|one| Names::Writer.has(one)), row),
        );
        let extra = if with_extra { Json::parse(&self.own(columns::EXTRA, row).text()).ok() } else { None };
        for (path, member) in extra.iter().filter_map(Json::as_object).flatten() {
            if !path.starts_with(columns::DECODED_KEY) || self.columns.named(columns::DECODED_KEY).is_none() {
                restore(&mut all, &format!(".{path}"), member);
            }
        }
        if let Cell::Struct(fields) = all { fields } else { unreachable!("no path is empty") }
    }

    /// Returns the place of the next record to pass to [`Comparison::compare`].
    pub fn next_wanted(&self) -> Option<Place> {
        self.wanted.keys().next().copied()
    }

    /// Gives up the records before `place`, which the topic has deleted since the first pass.
    pub fn skip_to(&mut self, place: Place) {
        self.wanted = self.wanted.split_off(&place);
    }

    /// Compares a record with its row, if that row was in the last call of [`Comparison::add`].
    pub fn compare(&mut self, index: PartitionIndex, record: &Record<'_>, schemas: Schemas<'_>) {
        let Some(row) = self.wanted.remove(&(index, record.offset)) else { return };
        let value = read::decode(record, schemas);
        if value.is_some() || self.own(columns::SCHEMA, row) == Cell::Null {
            self.findings.unchecked -= 1;
        }
        let own = self.own_difference(row, record).map(str::to_owned);
        if let Some(name) = own.or_else(|| self.difference(row, record, value)) {
            self.findings
                .differ(self.place(row), &format!("has another value than its record in {name:.128}"));
        }
    }

    fn own_difference(&self, row: usize, record: &Record<'_>) -> Option<&'static str> {
        let is_same = |name| match (name, self.own(name, row)) {
            (columns::KEY, Cell::Null) => record.key.is_none() || self.config.is_closed,
            (columns::KEY, key) => bytes(&key) == record.key,
            (columns::TIMESTAMP, Cell::Timestamp { micros: own, .. }) => {
                micros(record.timestamp) == Some(own)
            }
            (columns::TIMESTAMP, _) => micros(record.timestamp).is_none(),
            (_, Cell::Null) => true,
            (_, Cell::List(headers)) => {
                let values = headers.iter().map(|header| header.get("value").and_then(bytes));
                values.eq(record.headers.iter().map(|header| header.value))
                    || self.own(columns::ERROR, row) != Cell::Null
            }
            (_, value) => bytes(&value) == record.value,
        };
        [columns::KEY, columns::TIMESTAMP, columns::VALUE, columns::HEADERS]
            .into_iter()
            .find(|name| !is_same(*name))
    }

    /// Returns the first field of the value that differs.
    fn difference(&self, row: usize, record: &Record<'_>, value: Option<(Json, Format)>) -> Option<String> {
        let has_error = self.own(columns::ERROR, row) != Cell::Null;
        let may_lack = has_error || self.config.is_closed;
        let found = self.fields(row, !has_error);
        let whole = if let [(name, cell)] = found.as_slice() { Some((name, cell)) } else { None };
        let raw = whole.filter(|(name, _)| *name == WHOLE).and_then(|(_, cell)| bytes(cell));
        if raw.is_some() && raw == record.value {
            return None;
        }
        let Some((value, format)) = value else {
            // The record could not be decoded here. It may still have a valid row, since this decoder has lower limits
            // than the converter.
            let has_schema = read::framed(record).is_some() || self.own(columns::SCHEMA, row) != Cell::Null;
            let is_right = if found.is_empty() { record.value.is_none() || may_lack } else { has_schema };
            return (!is_right).then(|| WHOLE.to_owned());
        };
        let rules = Rules { format, may_lack };
        let wanted = match value {
            // A value that is not a struct is stored in a single column, and so is the branch of a union.
            _ if whole.is_some_and(|(_, cell)| rules.is_same(cell, &value)) => return None,
            Json::Object(members) => *members,
            other => Members::from([(WHOLE.to_owned(), other)]),
        };
        rules.difference(&found, &wanted).map(str::to_owned)
    }

    /// Ends the comparison, after the last rows.
    pub fn finish(&mut self, removed: &Removed) -> Findings {
        let mut findings = std::mem::take(&mut self.findings);
        // Allow one missing row per skipped record. Older tables counted skipped records only in `bad_records`.
        let Progress { bad_records, skipped_records, .. } = self.progress;
        let mut skipped =
            if self.config.bad_records == BadRecords::Skip { bad_records } else { skipped_records };
        for (index, partition) in &self.partitions {
            let lacking = partition.records.iter().filter(|noted| noted.row == Expected::One);
            for noted in lacking.filter(|noted| !removed.has(*index, noted.offset, noted.micros)) {
                if skipped > 0 {
                    skipped -= 1;
                    findings.incomplete += 1;
                } else {
                    findings.differ((*index, noted.offset), "has no row");
                }
            }
        }
        findings
    }
}
