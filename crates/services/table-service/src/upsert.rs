//! Writes the position deletes for the rows that a round of an upsert table replaces.
//!
//! A data file has one delete file, which is replaced as it grows, and a data file without a live row is removed. The
//! keys of data files are cached as far as `chronik.tables.cache.bytes` allows, and otherwise read from their files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use chronik_runtime::budget::Kept;
use chronik_runtime::owner::Party;
use chronik_table::columns;
use chronik_table::manifest::{Content, DataFile, Entry};
use chronik_table::table::{Change, Deletes, Table};
use chronik_table::upsert::{self, Changes, Hasher, Key, Replacements};
use chronik_types::PartitionIndex;
use futures_util::future::try_join_all;
use parking_lot::Mutex;

use crate::files::CONCURRENT_REQUESTS;
use crate::ingest::SERVICE;
use crate::output::Output;
use crate::{Failure, Tables};

/// The rows of a row group in a delete file.
const GROUP_ROWS: usize = 32 << 10;

/// The keys of some data files of one table.
pub(crate) struct KeyCache {
    pub(crate) hasher: Hasher,
    /// What all tables of the broker have cached.
    total_bytes: Arc<AtomicU64>,
    /// By path.
    files: Mutex<BTreeMap<String, Arc<Cached>>>,
}

struct Cached {
    keys: Vec<Key>,
    total_bytes: Arc<AtomicU64>,
    kept: Kept,
}

impl Drop for Cached {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.kept.bytes() as u64, Ordering::Relaxed);
    }
}

impl KeyCache {
    pub(crate) fn new(tables: &Tables) -> KeyCache {
        let total_bytes = Arc::clone(&tables.cached_bytes);
        KeyCache { hasher: Hasher::new(tables.env().random()), total_bytes, files: Mutex::default() }
    }

    /// Forgets the files that `table` lacks. Without one, all.
    pub(crate) fn retain(&self, table: Option<&Table>) {
        let mut files = self.files.lock();
        if !files.is_empty() {
            let live: BTreeSet<_> =
                table.iter().flat_map(|table| table.data_files()).map(|entry| &entry.file.path).collect();
            files.retain(|path, _| live.contains(path));
        }
    }

    /// Returns room for the keys of a file, if there is any. Nothing is evicted: each round reads the files in turn,
    /// so the one that was used least recently is the one that is needed next.
    fn reserve(&self, tables: &Tables, rows: u64) -> Option<Cached> {
        let size_bytes = rows.saturating_mul(size_of::<Key>() as u64);
        let budget = &tables.cluster.budget;
        let bytes_max = budget.buffer_bytes(tables.cluster.config.load().tables.cache_bytes) as u64;
        let grown = |total: u64| total.checked_add(size_bytes).filter(|total| *total <= bytes_max);
        self.total_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, grown).ok()?;
        Some(Cached {
            keys: Vec::with_capacity(rows as usize),
            total_bytes: Arc::clone(&self.total_bytes),
            kept: budget.keep(Party::Service(SERVICE), size_bytes as usize),
        })
    }
}

/// The deletes of one commit.
pub(crate) struct Upsert<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) table: &'a Table,
    pub(crate) cache: &'a KeyCache,
}

/// What becomes of a data file.
#[derive(Default)]
struct Outcome {
    added: Vec<DataFile>,
    removed: Vec<String>,
}

impl Upsert<'_> {
    /// Completes a change that adds the data files for `changes`.
    pub(crate) async fn apply(
        &self,
        change: &mut Change,
        changes: BTreeMap<PartitionIndex, Changes>,
    ) -> Result<(), Failure> {
        let deletes = self.table.deletes()?;
        let resolve = move || {
            changes.iter().map(|(index, own)| (Some(index.0), Arc::new(Replacements::of(own)))).collect()
        };
        let replacements: BTreeMap<_, _> = self.tables.files.compute(resolve).await;
        // The new files of a partition have its new rows in order.
        let mut starts = BTreeMap::<_, u64>::new();
        let mut new = Vec::new();
        for file in std::mem::take(&mut change.added) {
            let own: &Replacements = &replacements[&file.partition];
            let next = starts.entry(file.partition).or_default();
            let start = std::mem::replace(next, *next + file.rows);
            let dead: Vec<_> =
                own.dead.iter().filter(|row| (start..*next).contains(row)).map(|row| row - start).collect();
            if let Some(mut cached) = self.cache.reserve(self.tables, file.rows) {
                cached.keys.extend(&own.keys[start as usize..*next as usize]);
                self.cache.files.lock().insert(file.path.clone(), Arc::new(cached));
            }
            new.extend(((dead.len() as u64) < file.rows).then_some((file, dead)));
        }
        for (partition, own) in &replacements {
            let written = starts.get(partition).copied().unwrap_or(0);
            assert_eq!(
                written,
                own.keys.len() as u64,
                "each new row has one key, or deletes would hit other rows"
            );
        }
        for some in new.chunks(CONCURRENT_REQUESTS) {
            let written =
                try_join_all(some.iter().map(|(file, dead)| self.write_deletes(file, dead))).await?;
            change.added.extend(written.into_iter().flatten());
        }
        change.added.extend(new.into_iter().map(|(file, _)| file));
        let old = self
            .table
            .data_files()
            .filter_map(|entry| Some((entry, replacements.get(&entry.file.partition)?)));
        let old: Vec<_> =
            old.filter(|(_, own)| own.has_keys() && !chronik_types::planted!(KeepReplacedRows)).collect();
        for some in old.chunks(CONCURRENT_REQUESTS) {
            for outcome in
                try_join_all(some.iter().map(|(entry, own)| self.replace(entry, own, &deletes))).await?
            {
                change.added.extend(outcome.added);
                change.removed.extend(outcome.removed);
            }
        }
        Ok(())
    }

    async fn replace(
        &self,
        entry: &Entry,
        replacements: &Arc<Replacements>,
        deletes: &Deletes,
    ) -> Result<Outcome, Failure> {
        let file = &entry.file;
        let mut positions = self.replaced(file, replacements).await?;
        if positions.is_empty() {
            return Ok(Outcome::default());
        }
        let before = self.tables.files.deleted(file, &deletes.all(entry)).await?;
        positions.extend(&before);
        positions.sort_unstable();
        positions.dedup();
        if positions.len() == before.len() {
            return Ok(Outcome::default());
        }
        let mut removed: Vec<_> = deletes.own(entry).iter().map(|own| own.file.path.clone()).collect();
        if positions.len() as u64 == file.rows {
            removed.push(file.path.clone());
            positions.clear();
        }
        Ok(Outcome { added: self.write_deletes(file, &positions).await?, removed })
    }

    /// Returns the positions of a file's rows whose keys are replaced, deleted already or not.
    async fn replaced(&self, file: &DataFile, replacements: &Arc<Replacements>) -> Result<Vec<u64>, Failure> {
        let files = &self.tables.files;
        let known = self.cache.files.lock().get(&file.path).cloned();
        if let Some(cached) = known {
            let replacements = Arc::clone(replacements);
            return Ok(files.compute(move || replacements.replaced(0, &cached.keys)).await);
        }
        let column = self.table.columns.own(columns::KEY)?;
        let hasher = self.cache.hasher;
        let mut cached = self.cache.reserve(self.tables, file.rows);
        let mut scan = files.scan(file, &self.table.columns.select(&[column]), Vec::new()).await?;
        let mut positions = Vec::new();
        let mut first = 0;
        while let Some(rows) = scan.next().await? {
            let replacements = Arc::clone(replacements);
            let search = move || {
                let keys = hasher.keys(&rows, column);
                (replacements.replaced(first, &keys), keys)
            };
            let (found, keys) = files.compute(search).await;
            positions.extend(found);
            first += keys.len() as u64;
            if let Some(cached) = &mut cached {
                cached.keys.extend(keys);
            }
        }
        self.cache.files.lock().extend(cached.map(|cached| (file.path.clone(), Arc::new(cached))));
        Ok(positions)
    }

    async fn write_deletes(&self, data: &DataFile, positions: &[u64]) -> Result<Vec<DataFile>, Failure> {
        let mut output = Output::new(self.tables, self.table, Content::PositionDeletes);
        let columns = upsert::delete_columns();
        for some in positions.chunks(GROUP_ROWS) {
            let path = data.path.clone();
            let some = some.to_vec();
            let rows = self.tables.files.compute(move || upsert::delete_rows(&path, &some)).await;
            output.write(data.partition, &columns, rows).await?;
        }
        output.finish().await
    }
}
