//! Compares a table with what a rebuild would make of it, before that is committed.
//!
//! Rows are identified by their offsets. The values of the rows that both tables have are summed up in a fixed number of
//! buckets for each column, so memory does not follow the rows. Every difference is found, and its count is a lower
//! bound.

use std::hash::{Hash, Hasher};

use chronik_types::SortedMap;
use siphasher::sip::SipHasher13;

use crate::cell::Cell;
use crate::columns::Columns;
use crate::rebuild::Origin;
use crate::removals::Offsets;
use crate::rows::Rows;

/// The subject of the rows that only the new table has.
pub const ROWS_COME: &str = "rows that come";
const BUCKETS: usize = 512;
/// Spreads the first offsets of the partitions over the buckets.
const PARTITION_STRIDE: usize = 167;

/// The number of values that are not null, and the sum of their hashes.
type Bucket = (u64, u64);

/// What is known of one of the two tables.
#[derive(Default)]
pub struct Tally {
    pub offsets: Offsets,
    /// The rows that the other table lacks.
    unmatched: u64,
    columns: SortedMap<String, Vec<Bucket>>,
}

impl Tally {
    /// Returns how many of the rows that both tables have are not null in a column.
    pub(crate) fn values(&self, column: &str) -> u64 {
        self.columns.get(column).into_iter().flatten().map(|(count, _)| count).sum()
    }

    /// Notes which rows the table has.
    pub fn note(&mut self, columns: &Columns, rows: &Rows) {
        for origin in (0..rows.count()).filter_map(|row| Origin::of(columns, rows, row)) {
            self.offsets.insert(origin.partition, origin.offset);
        }
    }

    /// Adds the values of rows, after all of `other` were noted.
    pub fn add(&mut self, columns: &Columns, rows: &Rows, other: &Tally) {
        let mut shared = Vec::new();
        for row in 0..rows.count() {
            match Origin::of(columns, rows, row) {
                Some(origin) if !other.offsets.contains(origin.partition, origin.offset) => {
                    self.unmatched += 1;
                }
                origin => shared
                    .push((row, origin.map_or((0, 0), |it| (it.partition.0 as usize, it.offset.0 as usize)))),
            }
        }
        for column in &columns.fields {
            let buckets = self.columns.entry(column.name.clone()).or_insert_with(|| vec![(0, 0); BUCKETS]);
            for &(row, (partition, offset)) in &shared {
                let mut hasher = SipHasher13::new();
                (partition, offset).hash(&mut hasher);
                match rows.cell(column, row) {
                    Cell::Null => continue,
                    Cell::Binary(bytes) => hasher.write(&bytes),
                    cell => hasher.write(cell.text().as_bytes()),
                }
                let (count, sum) =
                    &mut buckets[(partition % BUCKETS * PARTITION_STRIDE + offset % BUCKETS) % BUCKETS];
                *count += 1;
                *sum = sum.wrapping_add(hasher.finish());
            }
        }
    }
}

/// Returns how a table would change, by subject. It names columns, and quotes no value.
pub fn describe(
    (before, old): (&Columns, &Tally),
    (after, new): (&Columns, &Tally),
) -> SortedMap<String, String> {
    let mut found = SortedMap::new();
    for (subject, count) in [("rows that go", old.unmatched), (ROWS_COME, new.unmatched)] {
        found.extend((count > 0).then(|| (subject.to_owned(), count.to_string())));
    }
    for column in before.fields.iter().filter(|column| after.named(&column.name).is_none()) {
        found.insert(format!("column {} goes", column.name), column.ty.describe());
    }
    for column in &after.fields {
        let name = &column.name;
        let ty = column.ty.describe();
        let Some(former) = before.named(name).map(|former| former.ty.describe()) else {
            found.insert(format!("column {name} is new"), ty);
            continue;
        };
        if former != ty {
            found.insert(format!("column {name} becomes {ty}"), format!("it was {former}"));
        }
        let [mut emptied, mut filled, mut changed] = [0; 3];
        let [old, new] = [old, new].map(|tally| tally.columns.get(name).into_iter().flatten());
        for (old, new) in old.zip(new) {
            emptied += old.0.saturating_sub(new.0);
            filled += new.0.saturating_sub(old.0);
            changed += u64::from(old.0 == new.0 && old.1 != new.1);
        }
        for (what, count) in [("turn null", emptied), ("are no longer null", filled), ("change", changed)] {
            found.extend(
                (count > 0).then(|| (format!("values of {name} that {what}"), format!("at least {count}"))),
            );
        }
    }
    found
}
