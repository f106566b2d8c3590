//! Decides which rows the records of an upsert table replace, and writes and reads position deletes.
//!
//! A row is identified by its partition and the hash of its key's bytes. [`crate::changes`] collects the records of a
//! round, and [`index`] finds the older rows of their keys. Applying a record again, together with all records that
//! follow it, leaves the table unchanged.

pub mod index;
mod state;

use std::sync::Arc;

use chronik_schema::columns::Value;
use siphasher::sip128::SipHasher13;

use crate::columns::{self, Column, ColumnId, Columns, Primitive, Type};
use crate::rows::Rows;
pub use state::{UpsertProgress, Warning};

/// The column in which Chronik 1.0 kept the decoded key by which it identified a row.
pub const ROW_KEY: &str = "_kafka_row_key";

/// The columns of a delete file, with the ids that Iceberg reserves.
pub const DELETED_PATH: ColumnId = ColumnId(i32::MAX - 101);
pub const DELETED_POSITION: ColumnId = ColumnId(i32::MAX - 102);

/// A new delete file absorbs an existing one that has at most `SMALL_DELETES` positions, or at most `DELETES_GROWTH`
/// times as many as the new file.
const SMALL_DELETES: u64 = 256;
const DELETES_GROWTH: u64 = 4;

/// The hash of a row's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key([u32; 3]);

/// Hashes the keys of one table. It is seeded with the table's random id, which producers do not know.
#[derive(Clone, Copy)]
pub struct Hasher(SipHasher13);

impl Key {
    fn truncated(hash: u128) -> Key {
        Key([hash as u32, (hash >> 32) as u32, (hash >> 64) as u32])
    }
}

impl Hasher {
    /// The columns that [`Hasher::keys`] reads.
    pub const COLUMNS: [&str; 3] = [columns::PARTITION, columns::OFFSET, columns::KEY];

    pub(crate) fn new(seed: &str) -> Hasher {
        Hasher(SipHasher13::new_with_key(&SipHasher13::new().hash(seed.as_bytes()).as_bytes()))
    }

    pub(crate) fn key(&self, key: &[u8]) -> Key {
        Key::truncated(self.0.hash(key).as_u128())
    }

    /// Returns the hash for a record without a key. Only that record itself replaces its row.
    pub(crate) fn keyless(&self, partition: i64, offset: i64) -> Key {
        Key::truncated(!self.0.hash([partition, offset].map(i64::to_le_bytes).as_flattened()).as_u128())
    }

    /// Returns the hash of each row.
    pub fn keys(&self, columns: &Columns, rows: &Rows) -> Vec<Key> {
        let mut keys = vec![None; rows.count()];
        for (row, key) in columns.own(columns::KEY).into_iter().flat_map(|id| rows.slices(id)) {
            keys[row] = Some(self.key(key));
        }
        if keys.contains(&None) {
            let [partitions, offsets] =
                [columns::PARTITION, columns::OFFSET].map(|name| integers(columns, rows, name));
            for ((key, partition), offset) in keys.iter_mut().zip(partitions).zip(offsets) {
                key.get_or_insert_with(|| self.keyless(partition.unwrap_or(-1), offset.unwrap_or(-1)));
            }
        }
        keys.into_iter().flatten().collect()
    }
}

/// Returns each row's value in the integer column `name`, which is one of Chronik's own.
pub fn integers(columns: &Columns, rows: &Rows, name: &str) -> Vec<Option<i64>> {
    let mut values = vec![None; rows.count()];
    for (row, value) in columns.own(name).into_iter().flat_map(|id| rows.integers(id)) {
        values[row] = Some(value);
    }
    values
}

/// Returns how many of a data file's delete files are merged into a new one with `added` positions. `counts` are their
/// numbers of positions, ascending, and `rows` is the number of rows in the data file. Merging keeps the delete files
/// few, while each position is rewritten only a few times.
pub fn absorbed_deletes(mut added: u64, counts: &[u64], rows: u64) -> usize {
    // If every row may be deleted, merge all delete files: only their union shows that the data file can go.
    let may_be_empty = added + counts.iter().sum::<u64>() >= rows;
    let is_absorbed = |count: &&u64| {
        let limit = SMALL_DELETES.max(added * DELETES_GROWTH);
        added += **count;
        may_be_empty || **count <= limit
    };
    counts.iter().take_while(is_absorbed).count()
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

/// Returns the positions that a delete file's `rows` delete from the data file at `path`.
pub fn deleted_positions(rows: &Rows, path: &str) -> Vec<u64> {
    let pairs = rows.slices(DELETED_PATH).zip(rows.integers(DELETED_POSITION));
    pairs.filter(|((_, own), _)| *own == path.as_bytes()).map(|(_, (_, position))| position as u64).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delete_files_stay_few_and_are_seldom_rewritten() {
        let mut counts = Vec::new();
        let mut written = 0;
        for _ in 0..3000 {
            let absorbed: u64 = counts.drain(..absorbed_deletes(100, &counts, 1_000_000)).sum();
            counts.insert(0, 100 + absorbed);
            written += counts[0];
            assert!(counts.len() <= 6, "{counts:?}");
        }
        assert!(written < 20 * 300_000, "{written}");
        assert_eq!(absorbed_deletes(1, &counts, 300_001), counts.len());
    }
}
