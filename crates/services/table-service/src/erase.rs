//! Erases rows of a table by rewriting the affected files without them, in one commit. An upsert table allows this only
//! after it has been replaced or its topic has been deleted.
//!
//! The erasure is complete once the earlier snapshots have expired and a sweep has deleted the old files.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::table::{Erased, Selection};
use chronik_client::offsets::{LATEST, Lookup};
use chronik_client::route::TopicRef;
use chronik_client::topic_client::Retry;
use chronik_config::TableMode;
use chronik_runtime::owner::Party;
use chronik_table::cell::Cell;
use chronik_table::columns::{Columns, KEY, OFFSET, PARTITION};
use chronik_table::manifest::Content;
use chronik_table::progress::Progress;
use chronik_table::removals::{Erasure, Offsets, Removals};
use chronik_table::rows::Rows;
use chronik_table::table::{Change, Table};
use chronik_types::permit::{Extent, Reason};
use chronik_types::{Offset, PartitionIndex};

use crate::ingest::SERVICE;
use crate::output::Output;
use crate::{Entry, Failure, Tables};

const TIMEOUT: Duration = Duration::from_secs(3);

/// The columns that a search reads.
const SEARCHED: [&str; 3] = [PARTITION, OFFSET, KEY];

struct Search {
    /// The rows to erase. Its offsets are sorted, for a binary search.
    selection: Selection,
    columns: Arc<Columns>,
    offsets: Offsets,
    erased: Erased,
}

impl Search {
    fn erases(&mut self, rows: &Rows, row: usize) -> bool {
        let cell = |name| self.columns.named(name).map_or(Cell::Null, |column| rows.cell(column, row));
        self.selects(SEARCHED.map(cell))
    }

    /// Returns whether the row with these cells in the [`SEARCHED`] columns is to be erased, and counts it.
    fn selects(&mut self, [partition, offset, key]: [Cell; 3]) -> bool {
        // A row that another engine has added may have no offset.
        let place = match (partition, offset) {
            (Cell::Integer(partition), Cell::Integer(offset)) => Some((partition as i32, offset)),
            _ => None,
        };
        let mut is_selected = place.is_some_and(|place| self.selection.offsets.binary_search(&place).is_ok());
        if let (Some(wanted), Cell::Binary(key)) = (&self.selection.key, key) {
            is_selected |= *wanted == key;
            if !is_selected && !str::from_utf8(&key).is_ok_and(|text| !text.contains(char::is_control)) {
                self.erased.binary_keys += 1;
            }
        }
        if is_selected {
            self.erased.rows += 1;
            if let Some((partition, offset)) = place {
                self.offsets.insert(PartitionIndex(partition), Offset(offset));
            }
        }
        is_selected
    }
}

impl Tables {
    /// Returns the change that erases the selected rows and records their offsets. There is no change in a dry run, or
    /// if there is neither a row to erase nor a new offset to record.
    pub(crate) async fn erase(
        &self,
        (table, entry): (&Table, &Entry),
        selection: &Selection,
    ) -> Result<(Erased, Option<Change>), Failure> {
        if table.mode != TableMode::Append && !self.is_orphaned(entry) && entry.replaced_in.is_none() {
            return Err(Failure::NotAppend);
        }
        let mut removals = Removals::of(&table.metadata.properties)?;
        let erased = Erased {
            lacks_keys: Progress::of(&table.metadata.properties)
                .is_some_and(|progress| progress.lacks_keys || progress.skipped_records > 0),
            offsets: self.offsets_and_ends(entry).await,
            tables: self
                .catalog
                .entries()
                .iter()
                .filter(|one| one.topic == entry.topic && !one.is_dropping)
                .count(),
            ..Erased::default()
        };
        let columns = table.columns.select_named(&SEARCHED);
        let offsets = self.files.removed(table).await?.erased;
        let known = offsets.clone();
        let mut search =
            Search { selection: selection.clone(), columns: Arc::clone(&columns), offsets, erased };
        search.selection.offsets.sort_unstable();
        let deletes = table.deletes()?;
        let bytes_max = self.rows_bytes_max();
        let _kept = self.cluster.budget.keep(Party::Service(SERVICE), bytes_max);
        let mut output = Output::new(self, table, Content::Data);
        let mut change = Change::default();
        for entry in table.data_files() {
            let before = search.erased.rows;
            let left_out;
            (search, left_out) =
                self.files.leave_out((entry, &deletes), &columns, search, Search::erases).await?;
            if search.erased.rows == before || selection.is_dry_run {
                continue;
            }
            let mut scan = self.files.scan(&entry.file, &table.columns, left_out).await?;
            let mut rows = Rows::default();
            while scan.fill(&mut rows, bytes_max).await? {
                output.write(entry.file.partition, &table.columns, std::mem::take(&mut rows)).await?;
            }
            change.removed.extend(deletes.own(entry).iter().chain([entry]).map(|one| one.file.path.clone()));
        }
        if entry.replaced_in.is_none() && !selection.is_dry_run {
            search.offsets.extend(self.offsets_in_replaced(entry, &search.selection).await?);
            // A skipped bad record has no row, but a new table with other columns could give it one.
            for &(partition, offset) in &selection.offsets {
                if entry.next_offsets.get(partition as usize).is_some_and(|next| (0..*next).contains(&offset))
                {
                    search.offsets.insert(PartitionIndex(partition), Offset(offset));
                }
            }
        }
        if change.removed.is_empty() && (selection.is_dry_run || search.offsets == known) {
            return Ok((search.erased, None));
        }
        self.require(Reason::RowsErased, entry, Extent::Rows(search.erased.rows));
        change.added = output.finish().await?;
        removals.erasure = Some(self.store_erased(table, search.offsets).await?);
        change.properties = removals.properties();
        Ok((search.erased, Some(change)))
    }

    /// Returns the offsets of the selected rows in the tables that `entry` has replaced. The current table records them
    /// as erased even if it has no such rows itself, since those tables may be dropped before the next `table
    /// recreate`.
    async fn offsets_in_replaced(&self, entry: &Entry, selection: &Selection) -> Result<Offsets, Failure> {
        let mut all = Offsets::default();
        for other in self.catalog.entries() {
            let is_replaced = other.replaced_in.is_some() && other.source_id() == entry.source_id();
            let is_created = other.metadata.is_some() || other.outside.is_some();
            if !is_replaced || !is_created || other.is_dropping {
                continue;
            }
            let table = self.open(&mut Entry::clone(&other)).await?;
            let columns = table.columns.select_named(&SEARCHED);
            let deletes = table.deletes()?;
            let mut search = Search {
                selection: selection.clone(),
                columns: Arc::clone(&columns),
                offsets: all,
                erased: Erased::default(),
            };
            for file in table.data_files() {
                (search, _) =
                    self.files.leave_out((file, &deletes), &columns, search, Search::erases).await?;
            }
            all = search.offsets;
        }
        Ok(all)
    }

    /// Returns [`Erased::offsets`]: for each partition, the table's next offset and the topic's high watermark. The
    /// last stable offset would not do, because the records of an open transaction may yet get rows.
    async fn offsets_and_ends(&self, entry: &Entry) -> Vec<(i64, i64)> {
        let id = entry.topic_id();
        let image = self.cluster.image();
        let indexes = image.state.topic(id).into_iter().flat_map(|topic| topic.partitions.keys());
        let all: Vec<_> = indexes.map(|index| TopicRef::Id(id).partition(*index)).collect();
        let ends = self.client.offsets(&all, Lookup::at(LATEST), Retry::within(TIMEOUT)).await;
        let next = entry.next_offsets.iter().map(|next| (*next).max(0)).chain(std::iter::repeat(0));
        next.zip(ends.into_iter().map(|end| end.map_or(i64::MAX, |end| end.0))).collect()
    }

    /// Writes the offsets of all erased rows, for the next commit to `table`.
    pub(crate) async fn store_erased(&self, table: &Table, mut erased: Offsets) -> Result<Erasure, Failure> {
        let encode = move || {
            erased.shrink();
            erased.encode()
        };
        let bytes = self.files.compute(encode).await;
        let offsets = table.namer(self.env().random()).erased(&bytes);
        self.files.put(vec![(offsets.clone(), bytes)]).await?;
        let erased_ms = self.env().now().0.max(table.metadata.last_updated_ms + 1);
        Ok(Erasure { offsets, sequence: table.metadata.last_sequence_number + 1, erased_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(key: Option<&'static str>, offsets: &[(i32, i64)]) -> Search {
        let selection = Selection { key: key.map(Into::into), offsets: offsets.to_vec(), is_dry_run: false };
        Search { selection, columns: Arc::default(), offsets: Offsets::default(), erased: Erased::default() }
    }

    fn row(partition: i64, offset: i64, key: &[u8]) -> [Cell; 3] {
        [Cell::Integer(partition), Cell::Integer(offset), Cell::Binary(key.to_vec())]
    }

    #[test]
    fn a_row_is_erased_for_its_exact_key_or_for_its_offset_in_its_partition() {
        let mut search = search(Some("ann"), &[(1, 7)]);
        for (cells, expected) in [
            (row(0, 1, b"ann"), true),
            (row(0, 2, b"anna"), false),
            (row(0, 7, b"bob"), false),
            (row(1, 7, b"bob"), true),
            ([Cell::Integer(1), Cell::Integer(8), Cell::Null], false),
            ([Cell::Null, Cell::Null, Cell::Binary(b"ann".to_vec())], true),
        ] {
            assert_eq!(search.selects(cells.clone()), expected, "{cells:?}");
        }
        let offsets: Vec<_> = search.offsets.iter().map(|(index, offset)| (index.0, offset.0)).collect();
        assert_eq!((search.erased.rows, offsets), (3, vec![(0, 1), (1, 7)]));
    }

    #[test]
    fn a_search_by_key_counts_the_binary_keys_that_it_leaves() {
        let cases: [(_, &[u8], _); 5] = [
            (Some("ann"), b"bob", 0),
            (Some("ann"), b"\0\0\0\0\x01ann", 1),
            (Some("ann"), b"\xff", 1),
            (Some("\0"), b"\0", 0),
            (None, b"\xff", 0),
        ];
        for case @ (wanted, key, expected) in cases {
            let mut search = search(wanted, &[]);
            search.selects(row(0, 0, key));
            assert_eq!(search.erased.binary_keys, expected, "{case:?}");
        }
    }
}
