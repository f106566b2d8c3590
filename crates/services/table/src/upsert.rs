//! Finds the rows that the records of one commit replace, and writes and reads position deletes.
//!
//! Keys are compared by a keyed hash of 128 bits. Memory follows the records of the commit: the keys of older rows are
//! only streamed past them.

use std::sync::Arc;

use chronik_schema::columns::Value;
use siphasher::sip128::SipHasher13;

use crate::columns::{Column, ColumnId, Columns, Primitive, Type};
use crate::rows::Rows;

/// The columns of a delete file, with the ids that Iceberg reserves.
pub const DELETED_PATH: ColumnId = ColumnId(i32::MAX - 101);
pub const DELETED_POSITION: ColumnId = ColumnId(i32::MAX - 102);

/// The bits of the filter for each changed key.
const FILTER_BITS: usize = 16;

/// The hash of a record's key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key([u64; 2]);

/// Hashes keys. Its seed must be secret, so that nobody can choose a key that replaces another's row.
#[derive(Clone, Copy)]
pub struct Hasher(SipHasher13);

/// The records of one partition in one commit, in order: the key, and whether the record has a row.
pub type Changes = Vec<(Key, bool)>;

/// What [`Changes`] do to a table.
pub struct Replacements {
    /// The key of each new row, in order.
    pub keys: Vec<Key>,
    /// The new rows that a later record replaces or deletes, ascending.
    pub dead: Vec<u64>,
    /// Sorted.
    changed: Vec<Key>,
    /// A Bloom filter of the changed keys, which saves the binary search for most other keys.
    filter: Vec<u64>,
}

impl Key {
    /// The hash for a record without a key. It replaces nothing, and is never replaced.
    pub const NONE: Key = Key([0; 2]);

    fn bit(self, words: usize) -> (usize, u64) {
        ((self.0[1] >> 6) as usize & (words - 1), 1 << (self.0[1] & 63))
    }
}

impl Hasher {
    pub fn new(seed: u128) -> Hasher {
        Hasher(SipHasher13::new_with_key(&seed.to_le_bytes()))
    }

    pub fn key(&self, key: Option<&[u8]>) -> Key {
        key.map_or(Key::NONE, |key| Key(self.0.hash(key).as_u64().into()))
    }

    /// Returns the key of each row, from the column `id`.
    pub fn keys(&self, rows: &Rows, id: ColumnId) -> Vec<Key> {
        let mut keys = vec![Key::NONE; rows.count()];
        for (row, key) in rows.slices(id) {
            keys[row] = self.key(Some(key));
        }
        keys
    }
}

impl Replacements {
    pub fn of(changes: &Changes) -> Replacements {
        let mut keys = Vec::new();
        let mut rows = Vec::with_capacity(changes.len());
        for (key, has_row) in changes {
            rows.push(has_row.then_some(keys.len() as u32));
            keys.extend(has_row.then_some(*key));
        }
        let key = |at: &u32| changes[*at as usize].0;
        let mut order: Vec<u32> = (0..changes.len() as u32).filter(|at| key(at) != Key::NONE).collect();
        order.sort_unstable_by_key(|at| (key(at), *at));
        let mut dead = Vec::new();
        let mut changed = Vec::new();
        for same in order.chunk_by(|one, next| key(one) == key(next)) {
            dead.extend(same.iter().rev().skip(1).filter_map(|at| rows[*at as usize]).map(u64::from));
            changed.push(key(&same[0]));
        }
        dead.sort_unstable();
        let mut filter = vec![0; (changed.len() * FILTER_BITS / 64).next_power_of_two()];
        for key in &changed {
            let (word, bit) = key.bit(filter.len());
            filter[word] |= bit;
        }
        Replacements { keys, dead, changed, filter }
    }

    /// Whether any older row can be replaced.
    pub fn has_keys(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the positions of the older rows that are replaced, among those with `keys`, which begin at `first`.
    pub fn replaced(&self, first: u64, keys: &[Key]) -> Vec<u64> {
        (first..).zip(keys).filter(|(_, key)| self.replaces(**key)).map(|(position, _)| position).collect()
    }

    /// Whether an older row with this key is replaced.
    pub fn replaces(&self, key: Key) -> bool {
        let (word, bit) = key.bit(self.filter.len());
        self.filter[word] & bit != 0 && self.changed.binary_search(&key).is_ok()
    }
}

/// Returns the columns of a delete file.
pub fn delete_columns() -> Arc<Columns> {
    let column = |id, name, primitive| Column {
        is_required: true,
        ..Column::new(id, name, Type::Primitive(primitive))
    };
    let fields = vec![
        column(DELETED_PATH, "file_path", Primitive::String),
        column(DELETED_POSITION, "pos", Primitive::Long),
    ];
    Arc::new(Columns { fields, last_id: ColumnId(0) })
}

/// Returns the rows of a delete file for these ascending positions in the data file at `path`.
pub fn delete_rows(path: &str, positions: &[u64]) -> Rows {
    let mut rows = Rows::default();
    rows.add_rows(positions.len(), 2);
    for (row, position) in (0..).zip(positions) {
        rows.push_at(DELETED_PATH, row, Some(Value::Bytes(path.as_bytes())));
        rows.push_at(DELETED_POSITION, row, Some(Value::Integer(*position as i64)));
    }
    rows
}

/// Returns the positions that rows of a delete file name in the data file at `path`.
pub fn deleted_positions(rows: &Rows, path: &str) -> Vec<u64> {
    let pairs = rows.slices(DELETED_PATH).zip(rows.integers(DELETED_POSITION));
    pairs.filter(|((_, own), _)| *own == path.as_bytes()).map(|(_, (_, position))| position as u64).collect()
}
