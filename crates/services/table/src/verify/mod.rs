//! Compares a table with the newest records of its topic.
//!
//! It is a second opinion: it decodes, identifies keys and follows change events without the converter and the upserts.
//! A first pass over the records notes which should have a row. Then, for a few rows at a time, their records are read
//! again and compared value for value. So memory follows the number of records, and not their size.

mod read;
mod values;

use std::ops::Range;
use std::sync::Arc;

use chronik_config::{BadRecords, Decoding, TableConfig, TableMode};
use chronik_records::batch::Record;
use chronik_registry::framing::{Framed, Identifier, Part};
use chronik_schema::json::Members;
use chronik_schema::json::Nesting;
use chronik_schema::{Format, Json, Schema};
use chronik_types::{Offset, PartitionIndex, SortedMap};
use siphasher::sip::SipHasher13;

use crate::cell::{Cell, Fields};
use crate::columns::{self, Columns};
use crate::convert::{Lookup, Named, Schemas, WHOLE, micros};
use crate::evolve::Names;
use crate::exclude::Excluded;
use crate::place::restore;
use crate::progress::Progress;
use crate::removals::Removed;
use crate::rows::Rows;
use crate::upsert::Warning;
use values::Rules;

const EXAMPLES_MAX: usize = 10;

/// Where a record is.
pub type Place = (PartitionIndex, Offset);

/// What a comparison has found.
#[derive(Debug, Default)]
pub struct Findings {
    pub rows: u64,
    pub records: u64,
    pub differences: u64,
    /// They name columns, and quote no value.
    pub examples: Vec<String>,
    /// The rows that say that they lack a value of their record, and the bad records without a row.
    pub incomplete: u64,
    /// The rows whose records are gone or cannot be decoded, and the records of keys that may have been deleted.
    pub unchecked: u64,
}

/// A comparison that is under way.
pub struct Comparison {
    columns: Arc<Columns>,
    config: TableConfig,
    excluded: Excluded,
    hasher: SipHasher13,
    /// Whether the table may have rows that the topic has no record for any more.
    is_compacted: bool,
    progress: Progress,
    partitions: SortedMap<PartitionIndex, Partition>,
    /// For the hash of each decoded key: the position of its last record among those of a partition.
    latest: SortedMap<(u64, PartitionIndex), u32>,
    /// For the last event of a key: the fields that it leaves untouched, each with the offset of its value if known.
    untouched: SortedMap<Place, Vec<(String, Option<Offset>)>>,
    /// The last TRUNCATE, and when it was made.
    truncation: Option<(Place, i64)>,
    key_types: SortedMap<(Identifier, usize), String>,
    rows: Rows,
    /// The records that `rows` are still to be compared with: as a whole, or in one field.
    wanted: SortedMap<Place, Vec<(usize, Option<String>)>>,
    findings: Findings,
}

struct Partition {
    offsets: Range<Offset>,
    records: Vec<Noted>,
}

#[derive(Clone, Copy)]
struct Noted {
    offset: Offset,
    timestamp: i64,
    event_micros: i64,
    /// A hash of the key's bytes.
    spelling: u32,
    row: Expected,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    One,
    /// The record may be bad, and skipped.
    Perhaps,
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

fn framed<'a>(part: Part, record: &Record<'a>) -> Option<(&'a [u8], Option<Framed<'a>>)> {
    let headers = record.headers.iter().map(|header| (header.key, header.value));
    Some((part.of(record.key, record.value)?, Framed::of(part, record.key, record.value, headers)))
}

fn bytes(cell: &Cell) -> Option<&[u8]> {
    match cell {
        Cell::Binary(bytes) => Some(bytes),
        Cell::String(text) => Some(text.as_bytes()),
        _ => None,
    }
}

fn headers(column: &Cell) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    let all = if let Cell::List(all) = column { all.as_slice() } else { &[] };
    all.iter()
        .map(|one| (one.get("key").and_then(bytes).unwrap_or_default(), one.get("value").and_then(bytes)))
}

impl Comparison {
    /// `config` has the table's own mode.
    pub fn new(
        columns: &Arc<Columns>,
        (config, progress): (TableConfig, Progress),
        is_compacted: bool,
        seed: u128,
    ) -> Comparison {
        // The topic may no longer have that record.
        let truncation = progress
            .upserts
            .truncation
            .map(|it| ((PartitionIndex(it.partition), Offset(it.offset)), it.time.0));
        Comparison {
            columns: Arc::clone(columns),
            excluded: Excluded::new(&config.excluded),
            config,
            hasher: SipHasher13::new_with_key(&seed.to_le_bytes()),
            is_compacted,
            progress,
            partitions: SortedMap::new(),
            latest: SortedMap::new(),
            untouched: SortedMap::new(),
            truncation,
            key_types: SortedMap::new(),
            rows: Rows::default(),
            wanted: SortedMap::new(),
            findings: Findings::default(),
        }
    }

    /// Says which offsets of a partition are compared. They end at the table's next offset.
    pub fn cover(&mut self, index: PartitionIndex, offsets: Range<Offset>) {
        self.partitions.insert(index, Partition { offsets, records: Vec::new() });
    }

    /// Says that not all records before `start` could be read.
    pub fn trim(&mut self, (index, start): Place) {
        self.partitions.entry(index).and_modify(|own| own.offsets.start = own.offsets.start.max(start));
    }

    fn is_upsert(&self) -> bool {
        self.config.mode == Some(TableMode::Upsert)
    }

    fn value(&self, record: &Record<'_>, schemas: Schemas<'_>) -> Option<(Json, Format)> {
        let subject = self.config.value_subject.as_deref().filter(|subject| !subject.is_empty());
        read::decode(Part::Value, framed(Part::Value, record)?, subject, schemas)
    }

    /// Returns a hash of what a key encodes, with its type, and one of its bytes.
    fn identify(&mut self, key: (&[u8], Option<Framed<'_>>), schemas: Schemas<'_>) -> (u64, u32) {
        let spelling = self.hasher.hash(key.0);
        let decodes = [self.config.key, self.config.value].contains(&Decoding::Schema);
        let Some((json, _)) = read::decode(Part::Key, key, None, schemas).filter(|_| decodes) else {
            return (spelling, spelling as u32);
        };
        let mut text = read::identity(&json);
        if let Some(framed) = key.1.filter(|_| !self.config.unwraps_debezium)
            && let Lookup::Found(schema) = schemas(Part::Key, Named::Id(framed.identifier))
            && let Ok(message) = framed.read_with(&schema, Schema::message_of)
        {
            let name = || schema.plan(message, 0).ok().and_then(|plan| plan.shape.name).unwrap_or_default();
            let name = self.key_types.entry((framed.identifier, message)).or_insert_with(name);
            text.extend(name.rsplit('.').next().filter(|name| *name != "Key"));
        }
        (!self.hasher.hash(text.as_bytes()), spelling as u32)
    }

    /// Takes the next record of a partition, in the first pass.
    pub fn note(&mut self, index: PartitionIndex, record: &Record<'_>, schemas: Schemas<'_>) {
        let offset = record.offset;
        if !self.partitions[&index].offsets.contains(&offset) {
            return;
        }
        self.findings.records += 1;
        let is_upsert = self.is_upsert();
        let skips = self.config.bad_records == BadRecords::Skip;
        let decodes = self.config.value == Decoding::Schema;
        let value = (decodes && (is_upsert || skips))
            .then(|| self.value(record, schemas))
            .flatten()
            .map(|(json, _)| json);
        let member = |name| value.as_ref().filter(|_| self.config.unwraps_debezium)?.get(name);
        let time = |name| Cell::from(member(name)?.clone()).text().parse::<i64>().ok();
        let event_micros = time("ts_us").or_else(|| time("ts_ms")?.checked_mul(1000)).unwrap_or(i64::MAX);
        let op = member("op").and_then(Json::as_str).filter(|_| is_upsert);
        let after = member("after").and_then(Json::as_object);
        let is_null = record.value.is_none()
            || (value == Some(Json::Null) && record.value.is_some_and(|text| text.starts_with(b"{")));
        let may_be_bad = match self.config.value {
            _ if self.config.key != Decoding::Binary || (is_upsert && record.key.is_none()) => true,
            _ if self.config.unwraps_debezium => after.is_none(),
            Decoding::Schema => value.is_none(),
            Decoding::String => str::from_utf8(record.value.unwrap_or_default()).is_err(),
            Decoding::Binary => false,
        };
        let row = match op {
            Some("t" | "m") => Expected::Deleted,
            _ if is_upsert && record.key.is_some() && (is_null || op == Some("d")) => Expected::Deleted,
            _ if skips && may_be_bad => Expected::Perhaps,
            _ => Expected::One,
        };
        if op == Some("t")
            && self.truncation.is_none_or(|((own, _), time)| own == index || time <= event_micros)
        {
            self.truncation = Some(((index, offset), event_micros));
        }
        let key = framed(Part::Key, record).filter(|_| is_upsert).map(|key| self.identify(key, schemas));
        let records = &mut self.partitions.get_mut(&index).expect("it is covered").records;
        let before = key.and_then(|(key, _)| self.latest.insert((key, index), records.len() as u32));
        let before = before.map(|at| {
            let before = &mut records[at as usize];
            before.row = Expected::Deleted;
            (before.offset, self.untouched.remove(&(index, before.offset)).unwrap_or_default())
        });
        let timestamp = micros(record.timestamp).unwrap_or(i64::MIN);
        records.push(Noted { offset, timestamp, event_micros, spelling: key.unwrap_or_default().1, row });
        for (name, _) in
            after.into_iter().flatten().filter(|(_, field)| is_upsert && read::is_placeholder(field))
        {
            let source = before.as_ref().filter(|_| op == Some("u")).and_then(|(offset, untouched)| {
                untouched.iter().find(|(own, _)| own == name).map_or(Some(*offset), |(_, source)| *source)
            });
            self.untouched.entry((index, offset)).or_default().push((name.clone(), source));
        }
    }

    /// Returns the last record of a key in each partition.
    fn latest(&self, key: u64) -> impl Iterator<Item = (PartitionIndex, &Noted)> {
        let all = self.latest.range((key, PartitionIndex(0))..=(key, PartitionIndex(i32::MAX)));
        all.map(|((_, index), at)| (*index, &self.partitions[index].records[*at as usize]))
    }

    fn is_truncated(&self, (index, offset): Place, event_micros: i64) -> bool {
        self.truncation
            .is_some_and(|((own, end), time)| if own == index { offset < end } else { event_micros < time })
    }

    fn own(&self, name: &str, row: usize) -> Cell {
        self.columns.named(name).map_or(Cell::Null, |column| self.rows.cell(column, row))
    }

    fn place(&self, row: usize) -> Place {
        let number = |name| if let Cell::Integer(number) = self.own(name, row) { number } else { -1 };
        (PartitionIndex(number(columns::PARTITION) as i32), Offset(number(columns::OFFSET)))
    }

    /// Whether a later record has a row's key: in its partition, or in another unless the table warns of that.
    fn is_replaced(&mut self, row: usize, (index, offset): Place, schemas: Schemas<'_>) -> bool {
        let [key, all, time] =
            [columns::KEY, columns::HEADERS, columns::TIMESTAMP].map(|name| self.own(name, row));
        let Some(key) = bytes(&key) else { return false };
        let (key, spelling) =
            self.identify((key, Framed::of(Part::Key, Some(key), None, headers(&all))), schemas);
        let warns = self.progress.warns_of(Warning::KeyInTwoPartitions) || self.progress.upserts.keys_move;
        self.latest(key).any(|(own, last)| match time {
            _ if own == index => last.offset > offset,
            Cell::Timestamp { micros, .. } => {
                (last.spelling != spelling || !warns) && last.timestamp > micros
            }
            _ => false,
        })
    }

    /// Takes the next rows of the table, after the first pass. [`Comparison::next_wanted`] then names their records.
    pub fn add(&mut self, rows: Rows, schemas: Schemas<'_>) {
        assert!(self.wanted.is_empty(), "the rows before are compared");
        self.findings.rows += rows.count() as u64;
        // Each counts as unchecked until it is compared, or found to differ.
        self.findings.unchecked += rows.count() as u64;
        self.findings.incomplete +=
            self.columns.own(columns::ERROR).map_or(0, |id| rows.slices(id).count() as u64);
        self.rows = rows;
        for row in 0..self.rows.count() {
            let place @ (index, offset) = self.place(row);
            let is_replaced = self.is_upsert() && self.is_replaced(row, place, schemas);
            let Some(Partition { offsets, records }) = self.partitions.get_mut(&index) else { continue };
            let offsets = offsets.clone();
            let at = records.binary_search_by_key(&offset, |noted| noted.offset).ok();
            let event_micros = at.map_or(i64::MAX, |at| records[at].event_micros);
            let problem = match at.map(|at| std::mem::replace(&mut records[at].row, Expected::Seen)) {
                // The row may be that of a record which the topic has lost.
                _ if self.progress.has_diverged_at(index, offset) && !is_replaced => continue,
                Some(Expected::Seen) => "has more than one row",
                _ if offset >= offsets.end => "has a row, but is beyond the table's next offset",
                _ if is_replaced => "has a row, although a later record has replaced it",
                _ if self.is_truncated(place, event_micros) => "has a row, although a TRUNCATE has followed",
                Some(Expected::Deleted) => "has a row, although it is deleted",
                None if offset >= offsets.start && !self.is_compacted => "has a row, but no committed record",
                _ if self.has_placeholder(row) => "has Debezium's placeholder in place of a value",
                None => continue,
                Some(_) => {
                    self.wanted.entry(place).or_default().push((row, None));
                    let untouched = self.untouched.remove(&place).unwrap_or_default();
                    self.findings.unchecked +=
                        u64::from(untouched.iter().any(|(_, source)| source.is_none()));
                    for (name, source) in untouched {
                        if let Some(source) = source {
                            self.wanted.entry((index, source)).or_default().push((row, Some(name)));
                        }
                    }
                    continue;
                }
            };
            self.findings.unchecked -= 1;
            self.findings.differ(place, problem);
        }
    }

    fn has_placeholder(&self, row: usize) -> bool {
        self.is_upsert()
            && self.config.unwraps_debezium
            && self.own(columns::ERROR, row) == Cell::Null
            && self.fields(row, true).iter().any(|(_, cell)| read::is_placeholder(&cell.to_json()))
    }

    /// Returns the values of a row, if need be with those in `_kafka_extra`.
    fn fields(&self, row: usize, with_extra: bool) -> Fields {
        let mut all = Cell::Struct(
            self.rows.fields(self.columns.fields.iter().filter(|one| Names::Writer.has(one)), row),
        );
        let extra = Json::parse(&self.own(columns::EXTRA, row).text()).ok().filter(|_| with_extra);
        for (path, member) in extra.iter().filter_map(Json::as_object).flatten() {
            if ![columns::DECODED_KEY, columns::EVENT].iter().any(|own| path.starts_with(own)) {
                restore(&mut all, &format!(".{path}"), member);
            }
        }
        if let Cell::Struct(fields) = all { fields } else { unreachable!("no path is empty") }
    }

    /// Returns the first record that [`Comparison::compare`] is still to get.
    pub fn next_wanted(&self) -> Option<Place> {
        self.wanted.keys().next().copied()
    }

    /// Gives up the records before `place`, which the topic has deleted since the first pass.
    pub fn skip_to(&mut self, place: Place) {
        self.wanted = self.wanted.split_off(&place);
    }

    /// Compares a record with those of the last rows that have values of it.
    pub fn compare(&mut self, index: PartitionIndex, record: &Record<'_>, schemas: Schemas<'_>) {
        for (row, only) in self.wanted.remove(&(index, record.offset)).into_iter().flatten() {
            let own = only.is_none().then(|| self.own_difference(row, record)).flatten().map(str::to_owned);
            let value = self.value(record, schemas);
            let is_decoded = value.is_some() || self.own(columns::SCHEMA, row) == Cell::Null;
            self.findings.unchecked -= u64::from(only.is_none() && is_decoded);
            if let Some(name) = own.or_else(|| self.difference(row, record, only.as_deref(), value)) {
                self.findings
                    .differ(self.place(row), &format!("has another value than its record in {name:.128}"));
            }
        }
    }

    fn own_difference(&self, row: usize, record: &Record<'_>) -> Option<&'static str> {
        let is_same = |name| match (name, self.own(name, row)) {
            (columns::KEY, key) => bytes(&key) == record.key,
            (columns::TIMESTAMP, Cell::Timestamp { micros: own, .. }) => {
                micros(record.timestamp) == Some(own)
            }
            (columns::TIMESTAMP, _) => micros(record.timestamp).is_none(),
            (_, Cell::Null) => true,
            (columns::VALUE, value) => bytes(&value) == record.value,
            (_, all) => {
                headers(&all).map(|(_, value)| value).eq(record.headers.iter().map(|header| header.value))
                    || self.own(columns::ERROR, row) != Cell::Null
            }
        };
        [columns::KEY, columns::TIMESTAMP, columns::VALUE, columns::HEADERS]
            .into_iter()
            .find(|name| !is_same(*name))
    }

    /// Returns the first field of the value that differs.
    fn difference(
        &self,
        row: usize,
        record: &Record<'_>,
        only: Option<&str>,
        value: Option<(Json, Format)>,
    ) -> Option<String> {
        let has_error = self.own(columns::ERROR, row) != Cell::Null;
        let mut found = self.fields(row, !has_error);
        let whole = if let [(name, cell)] = found.as_slice() { Some((name, cell)) } else { None };
        let raw = whole.filter(|(name, _)| *name == WHOLE).and_then(|(_, cell)| bytes(cell));
        if raw.is_some() && raw == record.value {
            return None;
        }
        let Some((value, format)) = value else {
            // The decoders have lower limits than a row has.
            let is_raw = framed(Part::Value, record).is_none_or(|(_, framed)| framed.is_none())
                && self.config.value_subject.is_none();
            let is_empty =
                record.value.is_none() || has_error || self.excluded.within(WHOLE, false).is_none();
            let is_right = if found.is_empty() { is_empty } else { !is_raw || only.is_some() };
            return (!is_right).then(|| WHOLE.to_owned());
        };
        let rules = Rules { format, has_error, nesting: Nesting::default() };
        let top = &self.columns.fields;
        let value = if self.config.unwraps_debezium {
            value.get("after").cloned().unwrap_or_default()
        } else {
            value
        };
        // A value that is no record has one column, and so has the branch of a union.
        let is_whole = whole.is_some_and(|(name, cell)| {
            let parts =
                top.iter().find(|column| column.source() == name).map_or(&[][..], |column| column.children());
            rules.is_same((parts, cell), &value, &self.excluded.within(name, false).unwrap_or_default())
        });
        let mut wanted = match value {
            _ if is_whole => return None,
            Json::Object(members) => *members,
            other => Members::from([(WHOLE.to_owned(), other)]),
        };
        if let Some(only) = only {
            wanted = Members::from([wanted.swap_remove_entry(only)?]);
            found.retain(|(name, _)| name == only);
        } else if self.config.unwraps_debezium {
            found.retain(|(name, _)| !wanted.get(name).is_some_and(read::is_placeholder));
            wanted.retain(|_, field| !read::is_placeholder(field));
        }
        rules.difference((top, &found), &wanted, &self.excluded).map(str::to_owned)
    }

    /// Ends the comparison, after the last rows.
    pub fn finish(&mut self, removed: &Removed) -> Findings {
        let mut findings = std::mem::take(&mut self.findings);
        let is_outdone = |((key, index), at): &(&(u64, PartitionIndex), &u32)| {
            let own = self.partitions[index].records[**at as usize];
            self.latest(*key)
                .any(|(_, other)| other.spelling != own.spelling && other.timestamp >= own.timestamp)
        };
        let mut outdone: Vec<_> =
            self.latest.iter().filter(is_outdone).map(|((_, index), at)| (*index, *at)).collect();
        outdone.sort_unstable();
        for (index, partition) in &self.partitions {
            for (at, noted) in (0..)
                .zip(&partition.records)
                .filter(|(_, noted)| matches!(noted.row, Expected::One | Expected::Perhaps))
            {
                let place = (*index, noted.offset);
                // An event of the same instant as a TRUNCATE may be on either side of it.
                let is_gone = self.is_truncated(place, noted.event_micros.saturating_sub(1))
                    || outdone.binary_search(&(*index, at)).is_ok();
                if !is_gone
                    && !removed.has(
                        *index,
                        noted.offset,
                        Some(noted.timestamp).filter(|time| *time != i64::MIN),
                    )
                {
                    match noted.row {
                        Expected::Perhaps => findings.incomplete += 1,
                        // Compaction keeps a record whose key was deleted in another encoding, and not the tombstone.
                        _ if self.is_compacted && self.progress.upserts.keys_move => findings.unchecked += 1,
                        _ => findings.differ(place, "has no row"),
                    }
                }
            }
        }
        findings
    }
}
