//! Completes a round of an upsert table: deletes the rows that its records replace, and fills in what they leave out.
//!
//! The round has written a row for each record. [`lookup`] finds the older rows of their keys, and [`patch`] writes the
//! rows with placeholders again. Each delete file names rows of one data file, and no row is named twice. A data file
//! without a live row is removed.

mod lookup;
mod patch;
pub(crate) mod spill;

use std::sync::Arc;

use chronik_table::changes::{Effects, NewRow, Scope};
use chronik_table::columns::Columns;
use chronik_table::manifest::{Content, DataFile, Entry};
use chronik_table::progress::Progress;
use chronik_table::table::{Change, Table};
use chronik_table::upsert::{self, Key, Purge, Warning};
use chronik_types::{SortedMap, SortedSet};
use futures_util::future::try_join_all;

use crate::files::CONCURRENT_REQUESTS;
use crate::output::Output;
use crate::{Failure, Tables};
pub(crate) use lookup::KeyCache;

/// The rows of a row group in a delete file.
const GROUP_ROWS: usize = 32 << 10;
/// How many new keys of a round are looked for in the other partitions, besides all deleted ones. A backfill has more.
const NEW_KEYS_MAX: usize = 10_000;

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
    /// Positions that none of those names.
    positions: Vec<u64>,
    /// Whether all its rows go, whatever `positions` has.
    is_purged: bool,
}

/// The index of a [`Target`], and a position in its file.
type Place = (usize, u64);

/// The keys of each partition that had no row in it.
type Unmatched = SortedMap<Scope, Arc<Vec<Key>>>;

/// The data files of a table: the old ones from the smallest on, and then the new ones.
struct Targets<'a> {
    all: Vec<Target<'a>>,
    old_count: usize,
    /// The index of each new file, by its first row.
    starts: SortedMap<NewRow, usize>,
}

impl<'a> Targets<'a> {
    /// The files `added` have the new rows of each partition in order, and `counts` of them.
    fn new(table: &'a Table, added: &'a [DataFile], counts: &[u32]) -> Result<Targets<'a>, Failure> {
        let deletes = table.deletes()?;
        let target = |file, deletes| Target { file, deletes, positions: Vec::new(), is_purged: false };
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

    fn place(&self, row: NewRow) -> Place {
        let (first, at) = self.starts.range(..=row).next_back().expect("each new row is in a file");
        (*at, (row.1 - first.1).into())
    }

    fn delete(&mut self, (at, position): Place) {
        self.all[at].positions.push(position);
    }
}

impl Upsert<'_> {
    /// Returns the change of a round that has written the data files `added`.
    pub(crate) async fn apply(
        &self,
        added: Vec<DataFile>,
        mut effects: Effects,
        progress: &mut Progress,
    ) -> Result<Change, Failure> {
        let mut targets = Targets::new(self.table, &added, &effects.rows)?;
        self.purge(&mut targets, effects.purge, progress).await?;
        effects.patches.retain(|patch| {
            let (at, position) = targets.place(patch.row);
            !targets.all[at].is_purged && targets.all[at].positions.binary_search(&position).is_err()
        });
        let mut old_rows = patch::old_rows(&effects.patches);
        if !chronik_types::planted!(KeepReplacedRows) {
            let unmatched = self.replace(&mut targets, effects.keys, &mut old_rows).await?;
            if effects.rows.len() > 1
                && !progress.warns_of(Warning::KeyInTwoPartitions)
                && self.has_moved_keys(&targets, unmatched, effects.deleted).await?
            {
                progress.warn_of(Warning::KeyInTwoPartitions);
            }
        }
        let patched = self.patch(&targets, &effects.patches, &old_rows, progress).await?;
        for row in effects.dead.into_iter().chain(effects.patches.iter().map(|patch| patch.row)) {
            targets.delete(targets.place(row));
        }
        let mut change = Change { added: patched, ..Change::default() };
        targets.all.retain(|target| target.is_purged || !target.positions.is_empty());
        for some in targets.all.chunks_mut(CONCURRENT_REQUESTS) {
            for (added, removed) in try_join_all(some.iter_mut().map(|target| self.delete(target))).await? {
                change.added.extend(added);
                change.removed.extend(removed);
            }
        }
        change.added.extend(added.into_iter().filter(|file| !change.removed.remove(&file.path)));
        Ok(change)
    }

    /// Returns those of the own columns with these names that the table has.
    fn select(&self, names: &[&str]) -> Arc<Columns> {
        let ids: Vec<_> = names.iter().filter_map(|name| self.columns.own(name).ok()).collect();
        self.columns.select(&ids)
    }

    /// Deletes the rows that were truncated or lost. The positions of each target ascend afterwards.
    async fn purge(
        &self,
        targets: &mut Targets<'_>,
        purge: Purge,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let files = &self.tables.files;
        let columns = self.select(&Purge::COLUMNS);
        for (at, target) in targets.all.iter_mut().enumerate() {
            let applies = |partition: &i32| purge.applies_to(*partition, at >= targets.old_count);
            let Some(partition) = target.file.partition.filter(applies) else { continue };
            let mut scan = files.scan(target.file, &columns, Vec::new()).await?;
            let mut first = 0;
            while let Some(rows) = scan.next().await? {
                let count = rows.count();
                let purge = purge.clone();
                let columns = Arc::clone(&columns);
                let (selected, has_tie) =
                    files.compute(move || purge.select(partition, &columns, &rows)).await;
                target.positions.extend(selected.into_iter().map(|row| (first + row) as u64));
                first += count;
                if has_tie {
                    progress.warn_of(Warning::AmbiguousTruncation);
                }
            }
            // A TRUNCATE of a large table must not keep a number for each of its rows.
            if target.positions.len() as u64 == target.file.rows {
                target.positions = Vec::new();
                target.is_purged = true;
            } else if !target.positions.is_empty() {
                let deleted = files.deleted(target.file, &target.deletes).await?;
                target.positions.retain(|position| deleted.binary_search(position).is_err());
            }
        }
        Ok(())
    }

    /// Whether a key that had no row in its own partition has one that stays in another.
    async fn has_moved_keys(
        &self,
        targets: &Targets<'_>,
        unmatched: Unmatched,
        deleted: Vec<Key>,
    ) -> Result<bool, Failure> {
        let choose = move || {
            let all = unmatched.range(Some(0)..).flat_map(|(_, keys)| keys.iter().copied());
            let (mut chosen, new): (Vec<_>, Vec<_>) = all.partition(|key| deleted.binary_search(key).is_ok());
            chosen.extend(new.iter().step_by(new.len().div_ceil(NEW_KEYS_MAX).max(1)));
            chosen.sort_unstable();
            chosen.dedup();
            Arc::new(chosen)
        };
        let keys = self.tables.files.compute(choose).await;
        for some in targets.all[..targets.old_count].chunks(CONCURRENT_REQUESTS) {
            let found = try_join_all(some.iter().map(|target| self.find(target, Arc::clone(&keys)))).await?;
            for (target, found) in some.iter().zip(found).filter(|(_, found)| !found.is_empty()) {
                let gone: SortedSet<_> = target.positions.iter().collect();
                if found.iter().any(|(_, position)| !gone.contains(position)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Deletes the older rows of `keys`, and notes the places of those that `old_rows` asks for.
    ///
    /// A key has one row in a partition, and one that changes often has it in a small file. So the files are searched
    /// in growing groups, each for the keys that are not found yet.
    async fn replace(
        &self,
        targets: &mut Targets<'_>,
        keys: SortedMap<Scope, Vec<Key>>,
        old_rows: &mut patch::OldRows,
    ) -> Result<Unmatched, Failure> {
        let mut keys: SortedMap<_, _> =
            keys.into_iter().map(|(scope, keys)| (scope, Arc::new(keys))).collect();
        let is_by_partition = !keys.contains_key(&None);
        let scope = |target: &Target<'_>| target.file.partition.filter(|_| is_by_partition);
        let mut start = 0;
        while start < targets.old_count {
            let group = start..targets.old_count.min(start + start.clamp(1, CONCURRENT_REQUESTS));
            start = group.end;
            let searches = targets.all[group.clone()]
                .iter()
                .map(|target| self.find(target, keys.get(&scope(target)).cloned().unwrap_or_default()));
            let results = try_join_all(searches).await?;
            for (at, mut found) in group.zip(results) {
                let scope = scope(&targets.all[at]);
                for (key, position) in &found {
                    targets.delete((at, *position));
                    old_rows.entry((scope, *key)).and_modify(|place| *place = Some((at, *position)));
                }
                if let Some(left) = keys.get_mut(&scope).filter(|_| is_by_partition && !found.is_empty()) {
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
        Ok(keys)
    }

    /// Writes the delete file of a target. Returns the files to add, and the paths of those to remove.
    async fn delete(&self, target: &mut Target<'_>) -> Result<(Vec<DataFile>, Vec<String>), Failure> {
        let files = &self.tables.files;
        let data = target.file;
        let mut own = std::mem::take(&mut target.deletes);
        own.retain(|entry| entry.file.target.is_some());
        let mut positions = std::mem::take(&mut target.positions);
        if !target.is_purged {
            own.sort_by_key(|entry| entry.file.rows);
            let counts: Vec<_> = own.iter().map(|entry| entry.file.rows).collect();
            own.truncate(upsert::absorbed_deletes(positions.len() as u64, &counts, data.rows));
            positions.extend(files.deleted(data, &own).await?);
        }
        let sort = move || {
            positions.sort_unstable();
            positions.dedup();
            positions
        };
        let positions = files.compute(sort).await;
        let mut removed: Vec<_> = own.iter().map(|entry| entry.file.path.clone()).collect();
        if target.is_purged || positions.len() as u64 == data.rows {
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
