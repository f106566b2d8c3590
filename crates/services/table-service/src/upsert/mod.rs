//! Completes a round of an upsert table: deletes the rows that its records replace.
//!
//! The round has already written its new rows, and [`lookup`] finds the older rows of its records' keys. Each delete
//! file lists rows of one data file, and no row is listed twice. A data file without a live row is removed.

mod lookup;
pub(crate) mod spill;

use std::sync::Arc;

use chronik_table::changes::{Effects, NewRow};
use chronik_table::columns::{Columns, OFFSET};
use chronik_table::manifest::{Content, DataFile, Entry};
use chronik_table::table::{Change, Table};
use chronik_table::upsert::{self, Key};
use chronik_types::SortedMap;
use futures_util::future::try_join_all;

use crate::files::CONCURRENT_REQUESTS;
use crate::output::Output;
use crate::{Failure, Tables};
pub(crate) use lookup::KeyCache;

/// The rows of a row group in a delete file.
const GROUP_ROWS: usize = 32 << 10;

/// One round of an upsert table.
pub(crate) struct Upsert<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) table: &'a Table,
    /// The columns after the round.
    pub(crate) columns: &'a Arc<Columns>,
    pub(crate) cache: &'a KeyCache,
}

/// A data file, and the rows that the round deletes from it.
struct Target<'a> {
    file: &'a DataFile,
    /// The delete files that apply to it.
    deletes: Vec<Arc<Entry>>,
    /// The positions to delete, which are in none of those delete files.
    positions: Vec<u64>,
}

/// The data files of a table: the old ones from the smallest on, and then the new ones.
struct Targets<'a> {
    all: Vec<Target<'a>>,
    old_count: usize,
    /// The index of each new file, by its first row.
    starts: SortedMap<NewRow, usize>,
}

impl<'a> Targets<'a> {
    /// Lists the table's data files, and the round's new files `added`. These hold each partition's new rows in order,
    /// and `counts` has the number of new rows by partition.
    fn new(table: &'a Table, added: &'a [DataFile], counts: &[u32]) -> Result<Targets<'a>, Failure> {
        let deletes = table.deletes()?;
        let target = |file, deletes| Target { file, deletes, positions: Vec::new() };
        let mut all: Vec<_> =
            table.data_files().map(|entry| target(&entry.file, deletes.all(entry))).collect();
        all.sort_by_key(|target| target.file.rows);
        let mut targets = Targets { old_count: all.len(), all, starts: SortedMap::new() };
        let mut written = vec![0; counts.len()];
        for file in added {
            let partition = file.partition.expect("each record has a partition");
            targets.starts.insert((partition, written[partition as usize]), targets.all.len());
            targets.all.push(target(file, Vec::new()));
            written[partition as usize] += file.rows as u32;
        }
        assert_eq!(written, counts, "each new row has one key, or deletes would hit other rows");
        Ok(targets)
    }

    fn delete(&mut self, row: NewRow) {
        let (first, at) = self.starts.range(..=row).next_back().expect("each new row is in a file");
        self.all[*at].positions.push((row.1 - first.1).into());
    }
}

impl Upsert<'_> {
    /// Returns the change of a round that has written the data files `added`.
    pub(crate) async fn apply(&self, added: Vec<DataFile>, effects: Effects) -> Result<Change, Failure> {
        let mut targets = Targets::new(self.table, &added, &effects.rows)?;
        for target in &mut targets.all {
            if let Some(from) = target.file.partition.and_then(|partition| effects.lost_from.get(&partition))
            {
                self.purge(target, *from).await?;
            }
        }
        if !chronik_types::planted!(KeepReplacedRows) {
            self.replace(&mut targets, effects.keys).await?;
        }
        for row in effects.dead {
            targets.delete(row);
        }
        let mut change = Change::default();
        targets.all.retain(|target| !target.positions.is_empty());
        for some in targets.all.chunks_mut(CONCURRENT_REQUESTS) {
            for (added, removed) in try_join_all(some.iter_mut().map(|target| self.delete(target))).await? {
                change.added.extend(added);
                change.removed.extend(removed);
            }
        }
        change.added.extend(added.into_iter().filter(|file| !change.removed.remove(&file.path)));
        Ok(change)
    }

    /// Deletes a file's rows from the offset `from` on.
    async fn purge(&self, target: &mut Target<'_>, from: i64) -> Result<(), Failure> {
        let files = &self.tables.files;
        let offsets = self.columns.own(OFFSET)?;
        let deleted = files.deleted(target.file, &target.deletes).await?;
        let mut scan = files.scan(target.file, &self.columns.select_named(&[OFFSET]), Vec::new()).await?;
        let mut first = 0;
        while let Some(rows) = scan.next().await? {
            let lost = rows
                .integers(offsets)
                .filter(|(_, offset)| *offset >= from)
                .map(|(row, _)| (first + row) as u64);
            target.positions.extend(lost.filter(|position| deleted.binary_search(position).is_err()));
            first += rows.count();
        }
        Ok(())
    }

    /// Deletes the older rows of `keys`.
    ///
    /// A key has one live row per partition, and the rows of frequently updated keys are in small files. So the files
    /// are searched smallest first, in groups of growing size, and only for the keys that are not found yet.
    async fn replace(
        &self,
        targets: &mut Targets<'_>,
        keys: SortedMap<i32, Vec<Key>>,
    ) -> Result<(), Failure> {
        let mut keys: SortedMap<_, _> =
            keys.into_iter().map(|(index, keys)| (Some(index), Arc::new(keys))).collect();
        let mut start = 0;
        while start < targets.old_count {
            let group = start..targets.old_count.min(start + start.clamp(1, CONCURRENT_REQUESTS));
            start = group.end;
            let searches = targets.all[group.clone()].iter().map(|target| {
                self.find(target, keys.get(&target.file.partition).cloned().unwrap_or_default())
            });
            let results = try_join_all(searches).await?;
            for (at, mut found) in group.zip(results) {
                let target = &mut targets.all[at];
                target.positions.extend(found.iter().map(|(_, position)| *position));
                if !found.is_empty()
                    && let Some(left) = keys.get_mut(&target.file.partition)
                {
                    let mut own = std::mem::take(left);
                    let subtract = move || {
                        found.sort_unstable();
                        Arc::make_mut(&mut own)
                            .retain(|key| found.binary_search_by_key(key, |it| it.0).is_err());
                        own
                    };
                    *left = self.tables.files.compute(subtract).await;
                }
            }
        }
        Ok(())
    }

    /// Writes the delete file of a target. Returns the files to add, and the paths of those to remove.
    async fn delete(&self, target: &mut Target<'_>) -> Result<(Vec<DataFile>, Vec<String>), Failure> {
        let files = &self.tables.files;
        let data = target.file;
        let mut own = std::mem::take(&mut target.deletes);
        own.retain(|entry| entry.file.target.is_some());
        let mut positions = std::mem::take(&mut target.positions);
        own.sort_by_key(|entry| entry.file.rows);
        let counts: Vec<_> = own.iter().map(|entry| entry.file.rows).collect();
        own.truncate(upsert::absorbed_deletes(positions.len() as u64, &counts, data.rows));
        positions.extend(files.deleted(data, &own).await?);
        let sort = move || {
            positions.sort_unstable();
            positions.dedup();
            positions
        };
        let positions = files.compute(sort).await;
        let mut removed: Vec<_> = own.iter().map(|entry| entry.file.path.clone()).collect();
        if positions.len() as u64 == data.rows {
            removed.push(data.path.clone());
            return Ok((Vec::new(), removed));
        }
        let mut output = Output::new(self.tables, self.table, Content::PositionDeletes);
        let columns = upsert::delete_columns();
        for some in positions.chunks(GROUP_ROWS) {
            let path = data.path.clone();
            let some = some.to_vec();
            let rows = files.compute(move || upsert::delete_rows(&path, &some)).await;
            output.write(data.partition, &columns, rows).await?;
        }
        let added = output.finish().await?;
        self.cache.note_deletes(data, &positions, &added, &removed);
        Ok((added, removed))
    }
}
