//! The records of one round of an upsert table, and what they do to its rows.
//!
//! Records take effect in the order in which they are read. A key moves to another partition when its encoding changes,
//! so a record with a new encoding is held back until the other partitions have no more of the old one.

mod keys;

use chronik_config::{Decoding, TableConfig};
use chronik_records::batch::Record;
use chronik_schema::columns::{Primitive, Value};
use chronik_types::{Offset, PartitionIndex, SortedMap, SortedSet};

use self::keys::{Identity, KeyDecoder};
use crate::convert::{self, Converted, Converter, Halt, Schemas};
use crate::progress::Progress;
use crate::rows::Rows;
use crate::upsert::{
    EVENT_TIME, EventTime, Hasher, Key, Purge, ROW_KEY, State, Truncation, Warning, event_time, placeholders,
};

/// The headers with which Debezium links the deletion and the creation that an update of a primary key becomes.
const NEW_KEY: &[u8] = b"__debezium.newkey";
const OLD_KEY: &[u8] = b"__debezium.oldkey";
/// After so many changes of the keys' encoding in a round, nothing is held back: each costs a fetch.
const ENCODING_CHANGES_MAX: usize = 64;
/// What is kept until the round ends, as a share of the memory for rows: for a record, and for an entry of a map.
const CHANGE_BYTES: usize = 16;
const ENTRY_BYTES: usize = 100;

/// The partition within which a key is compared, or `None` for the whole table.
pub type Scope = Option<i32>;

/// A partition, and the number of a row among those that the round adds to it.
pub type NewRow = (i32, u32);

/// Collects the records of a round.
pub struct Changes {
    hasher: Hasher,
    decoder: KeyDecoder,
    fills_placeholders: bool,
    state: State,
    records: Vec<Change>,
    /// The number of new rows of each partition.
    rows: Vec<u32>,
    /// The records that have placeholders, by their positions in `records`.
    partial: SortedMap<usize, Partial>,
    /// The positions of the deletions whose rows go on under other keys.
    departures: SortedMap<(Key, EventTime), usize>,
    purge: Purge,
    warnings: SortedSet<Warning>,
    /// The positions in `records` at which the keys' encoding changes.
    encoding_changes: Vec<usize>,
    size_bytes: usize,
}

#[derive(Clone, Copy)]
struct Change {
    key: Key,
    partition: i32,
    row: Option<u32>,
}

struct Partial {
    columns: Vec<String>,
    /// The key that the row had before this event, and the time of that.
    moved_from: Option<(Key, EventTime)>,
}

/// A record that waits for [`Changes::admit`]. The earliest is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Held {
    timestamp_ms: i64,
    encoding: u32,
}

/// What a round does to its table.
#[derive(Default)]
pub struct Effects {
    /// The number of new rows of each partition.
    pub rows: Vec<u32>,
    /// The new rows that later records replace or delete.
    pub dead: Vec<NewRow>,
    /// The keys whose older rows are deleted, sorted.
    pub keys: SortedMap<Scope, Vec<Key>>,
    /// Those of them that have no row any more, sorted.
    pub deleted: Vec<Key>,
    pub patches: Vec<Patch>,
    pub purge: Purge,
}

/// A new row that stays, and has placeholders.
pub struct Patch {
    pub row: NewRow,
    pub key: (Scope, Key),
    /// The name of each such column, and the row that has its value.
    pub columns: Vec<(String, Source)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    New(NewRow),
    /// The row that this key had before the round.
    Old((Scope, Key)),
    Unknown,
}

impl Changes {
    pub fn new(hasher: Hasher, config: &TableConfig, progress: &Progress, has_rows: bool) -> Changes {
        let partitions = progress.positions.len();
        let has_grown = has_rows && (1..partitions).contains(&progress.upserts.partitions);
        Changes {
            hasher,
            decoder: KeyDecoder::new(config),
            fills_placeholders: config.value == Decoding::Schema
                && !chronik_types::planted!(KeepPlaceholders),
            state: State { partitions, ..progress.upserts.clone() },
            records: Vec::new(),
            rows: vec![0; partitions],
            partial: SortedMap::new(),
            departures: SortedMap::new(),
            purge: Purge::default(),
            warnings: has_grown.then_some(Warning::PartitionsAdded).into_iter().collect(),
            encoding_changes: Vec::new(),
            size_bytes: 0,
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Converts a record as [`Converter::convert`] does, and notes what it replaces, unless it is held back.
    ///
    /// # Errors
    /// As that function.
    pub fn add(
        &mut self,
        (converter, rows): (&mut Converter, &mut Rows),
        (index, record): (PartitionIndex, &Record<'_>),
        damage: Option<String>,
        schemas: Schemas<'_>,
    ) -> Result<Result<Converted, Held>, Halt> {
        let identity = self.decoder.identify(converter, record, schemas)?;
        if let Identity::Decoded { encoding, .. } = identity
            && self.state.key_encoding != Some(encoding)
        {
            let held = Held { timestamp_ms: record.timestamp.0, encoding };
            if self.state.partitions > 1 && self.encoding_changes.len() < ENCODING_CHANGES_MAX {
                return Ok(Err(held));
            }
            self.admit(held);
        }
        let converted = converter.convert(rows, (index, record), damage, schemas)?;
        let time = event_time(converted.event_micros, convert::micros(record.timestamp));
        match converted.op {
            Some(b't') => self.truncate(Truncation { time, partition: index.0, offset: record.offset.0 }),
            Some(b'm') => {}
            _ => {
                let text = self.note_key(&identity, record);
                let key = text.or(record.key).map_or_else(
                    || self.hasher.keyless(index.0.into(), record.offset.0),
                    |key| self.hasher.key(key),
                );
                if converted.has_row {
                    if let Some(text) = text.filter(|text| Some(*text) != record.key) {
                        converter.annotate(rows, ROW_KEY, Primitive::String, Value::Bytes(text));
                    }
                    if let Some(micros) = converted.event_micros {
                        let ty = Primitive::Timestamp { is_utc: true };
                        converter.annotate(rows, EVENT_TIME, ty, Value::Integer(micros));
                    }
                    self.note_row((converter, rows), record, converted.op, time);
                } else if record.value.is_some() && header(record, NEW_KEY).is_some() {
                    self.departures.insert((key, time), self.records.len());
                    self.size_bytes += ENTRY_BYTES;
                }
                let count = &mut self.rows[index.0 as usize];
                self.records.push(Change {
                    key,
                    partition: index.0,
                    row: converted.has_row.then_some(*count),
                });
                *count += u32::from(converted.has_row);
                self.size_bytes += CHANGE_BYTES;
            }
        }
        Ok(Ok(converted))
    }

    /// Whether a record that is held back would end an encoding, and not begin the first.
    pub fn has_encoding(&self) -> bool {
        self.state.key_encoding.is_some()
    }

    /// Goes on to the encoding of a record that was held back.
    pub fn admit(&mut self, held: Held) {
        self.state.keys_move |= self.state.key_encoding.replace(held.encoding).is_some();
        self.state.newest_former_ms = self.state.newest_ms;
        self.encoding_changes.push(self.records.len());
    }

    /// Deletes the rows of a partition from an offset on. The round must read no more of that partition.
    pub fn lose(&mut self, index: PartitionIndex, from: Offset) {
        self.purge.lost_from.insert(index.0, from.0);
        let is_lost = |it: &mut Truncation| it.partition == index.0 && it.offset >= from.0;
        // Reading this partition again does not bring back the rows of the others.
        if self.state.truncation.take_if(is_lost).is_some() && self.state.partitions > 1 {
            self.warnings.insert(Warning::LostRecords);
        }
    }

    fn truncate(&mut self, truncation: Truncation) {
        if self.state.has_several_sources {
            self.warnings.insert(Warning::AmbiguousTruncation);
            return;
        }
        self.state.truncation = self.state.truncation.max(Some(truncation));
        self.purge.truncation = self.state.truncation;
        self.purge.truncated_below.insert(truncation.partition, truncation.offset);
    }

    /// Compares a key with the earlier ones. Returns its text if it is decoded.
    fn note_key<'a>(&mut self, identity: &'a Identity, record: &Record<'_>) -> Option<&'a [u8]> {
        let state = &mut self.state;
        let text = match identity {
            Identity::Bytes => return None,
            Identity::Undecoded { encoding } => {
                state.undecoded_encoding = Some(*encoding);
                None
            }
            Identity::Decoded { text, fields, signature, names_source, .. } => {
                let checksums = state.key_signature.iter_mut().zip(signature);
                for (known, own) in checksums.chain([(&mut state.key_fields, fields)]) {
                    if own.is_some_and(|own| known.replace(own).is_some_and(|former| former != own)) {
                        self.warnings.insert(Warning::KeyFieldsChanged);
                    }
                }
                if state.partitions > 1 && Some(record.timestamp.0) < state.newest_former_ms {
                    self.warnings.insert(Warning::KeyEncodingsOverlap);
                }
                state.newest_ms = state.newest_ms.max(Some(record.timestamp.0));
                state.has_several_sources |= names_source;
                Some(text.as_bytes())
            }
        };
        if state.undecoded_encoding == state.key_encoding {
            self.warnings.insert(Warning::KeyDecodingChanged);
        }
        text
    }

    /// Looks at the last of `rows`, which is that of the next change.
    fn note_row(
        &mut self,
        (converter, rows): (&Converter, &Rows),
        record: &Record<'_>,
        op: Option<u8>,
        time: EventTime,
    ) {
        if self.state.truncation.is_some_and(|truncation| time <= truncation.time) {
            self.purge.truncation = self.state.truncation;
        }
        let old_key = header(record, OLD_KEY);
        // An insertion and a snapshot have all values, whatever those look like.
        if !self.fills_placeholders || (matches!(op, Some(b'c' | b'r')) && old_key.is_none()) {
            return;
        }
        let columns = placeholders::in_last_row(converter.columns(), rows);
        if !columns.is_empty() {
            self.size_bytes += ENTRY_BYTES * (1 + columns.len());
            let old_key = old_key.and_then(keys::of_header);
            let moved_from = old_key.map(|text| (self.hasher.key(text.as_bytes()), time));
            self.partial.insert(self.records.len(), Partial { columns, moved_from });
        }
    }

    fn scoped(&self, at: usize) -> (Scope, Key) {
        let change = &self.records[at];
        ((!self.state.keys_move).then_some(change.partition), change.key)
    }

    fn new_row(&self, at: usize) -> Option<NewRow> {
        Some((self.records[at].partition, self.records[at].row?))
    }

    /// Whether the row of a key depends on the order in which the partitions were read. `same` has the positions of
    /// its records, ascending. A change of the encoding orders those before it and after it.
    fn depends_on_order(&self, same: &[usize]) -> bool {
        let changes_before = |at| self.encoding_changes.partition_point(|change| *change <= at);
        same.chunk_by(|one, next| changes_before(*one) == changes_before(*next)).any(|unordered| {
            let records = || unordered.iter().map(|at| self.records[*at]);
            records().any(|other| other.partition != self.records[unordered[0]].partition)
                && records().any(|record| record.row.is_some())
        })
    }

    /// Ends the round, and gives `progress` its state and its warnings.
    pub fn finish(mut self, progress: &mut Progress) -> Effects {
        let mut order: Vec<_> = (0..self.records.len()).collect();
        order.sort_unstable_by_key(|at| (self.records[*at].key, self.scoped(*at).0, *at));
        let mut effects = Effects::default();
        let mut previous = vec![None; if self.partial.is_empty() { 0 } else { order.len() }];
        let mut patched = Vec::new();
        let mut neighbour: Option<Change> = None;
        for same in order.chunk_by(|one, next| self.scoped(*one) == self.scoped(*next)) {
            let (&last, earlier) = same.split_last().expect("no chunk is empty");
            let (scope, key) = self.scoped(last);
            effects.keys.entry(scope).or_default().push(key);
            effects.dead.extend(earlier.iter().filter_map(|at| self.new_row(*at)));
            patched.extend(self.partial.contains_key(&last).then_some(last));
            for pair in same.windows(2).filter(|_| !self.partial.is_empty()) {
                previous[pair[1]] = Some(pair[0] as u32);
            }
            let own = self.records[last];
            effects.deleted.extend(own.row.is_none().then_some(key));
            if neighbour.replace(own).is_some_and(|other| other.key == key && other.row.or(own.row).is_some())
                || self.depends_on_order(same)
            {
                progress.warn_of(Warning::KeyInTwoPartitions);
            }
        }
        let moves = self.match_moves();
        patched.sort_unstable_by_key(|at| self.new_row(*at));
        for at in patched {
            let source = |column: &String| (column.clone(), self.source(at, column, &previous, &moves));
            let columns = self.partial[&at].columns.iter().map(source).collect();
            effects.patches.extend(self.new_row(at).map(|row| Patch { row, key: self.scoped(at), columns }));
        }
        self.warnings.into_iter().for_each(|warning| progress.warn_of(warning));
        self.state.has_placeholders |= !self.partial.is_empty();
        progress.upserts = self.state;
        Effects { rows: self.rows, purge: self.purge, ..effects }
    }

    /// Returns, for each row that has got another key, the deletion of its old key. No deletion is used twice.
    fn match_moves(&mut self) -> SortedMap<usize, usize> {
        let mut arrivals: Vec<_> =
            self.partial.iter().filter_map(|(at, it)| Some((it.moved_from?, *at))).collect();
        arrivals.sort_unstable();
        let matched = arrivals.into_iter().filter_map(|(from, at)| {
            let (&departure, _) =
                self.departures.range(..=from).next_back().filter(|(it, _)| it.0 == from.0)?;
            Some((at, self.departures.remove(&departure)?))
        });
        matched.collect()
    }

    /// Follows a row back to its last version with a value in `column`. No version has two successors, so that ends.
    fn source(
        &self,
        mut at: usize,
        column: &String,
        previous: &[Option<u32>],
        moves: &SortedMap<usize, usize>,
    ) -> Source {
        while self.partial.get(&at).is_some_and(|partial| partial.columns.contains(column)) {
            let successor = moves.get(&at).copied().unwrap_or(at);
            let Some(before) = previous[successor] else { return Source::Old(self.scoped(successor)) };
            at = before as usize;
        }
        self.new_row(at).map_or(Source::Unknown, Source::New)
    }
}

fn header<'a>(record: &Record<'a>, name: &[u8]) -> Option<&'a [u8]> {
    record.headers.iter().find(|header| header.key == name)?.value
}
