//! Reads a table from the store, as a query engine does: from its metadata down to its rows.
//!
//! It shares only the file format decoders with the brokers. The logic that decides which rows are live is separate.

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use chronik_config::TableMode;
use chronik_runtime::store::Store;
use chronik_table::columns::{self, Columns, OWN_PREFIX, Primitive, Type};
use chronik_table::manifest::{self, Content, Listed, Manifest};
use chronik_table::metadata::Metadata;
use chronik_table::parquet::{Footer, Tail};
use chronik_table::removals::Removals;
use chronik_table::rows::Rows;
use chronik_table::table::Table;
use chronik_table::{names, upsert};
use chronik_types::{SortedMap, SortedSet};

/// A table at one commit.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) version: u64,
    pub(crate) next_offsets: Vec<i64>,
    /// The partitions that an upsert table is re-reading, each with the offset at which the replay ends.
    pub(crate) replays: SortedMap<i32, (i64, serde_json::Value)>,
    /// Whether the table warns that it may lack rows, because the records that replaced them were lost.
    pub(crate) warns_of_loss: bool,
    /// Whether the table warns that, after a failback, it may lack more rows than its gaps say.
    pub(crate) warns_of_failback: bool,
    pub(crate) gaps: Vec<Gap>,
    pub(crate) diverged_offsets: u64,
    pub(crate) bad_records: u64,
    pub(crate) rows: Vec<Arc<Row>>,
    /// The keys of the unreferenced objects in the table's folder that were written for this version or an earlier one.
    pub(crate) orphans: SortedSet<String>,
}

#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) key: Vec<u8>,
    /// The record's value or, if it has a schema, its only field.
    pub(crate) value: Option<Vec<u8>>,
}

/// Offsets at which a table says that it differs from its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Gap {
    pub(crate) partition: i32,
    pub(crate) first: i64,
    pub(crate) last: i64,
    /// Whether the topic has lost the records at these offsets. Otherwise the table has missed them.
    pub(crate) is_divergence: bool,
}

/// The store, and what was decoded of its files, by URL. Files never change.
pub(super) struct Files {
    store: Arc<dyn Store>,
    lists: SortedMap<String, Vec<Listed>>,
    manifests: SortedMap<String, Arc<Manifest>>,
    data: SortedMap<String, Vec<Arc<Row>>>,
    deletes: SortedMap<String, Vec<(Vec<u8>, i64)>>,
}

/// Returns what follows the bucket in a URL.
fn key_of(url: &str) -> &str {
    url.splitn(4, '/').last().unwrap_or_default()
}

impl Gap {
    fn parse(text: &str) -> Option<Gap> {
        let mut numbers = text.split([' ', ':']).filter_map(|word| word.parse::<i64>().ok());
        Some(Gap {
            partition: numbers.next()? as i32,
            first: numbers.next()?,
            last: numbers.next()?,
            is_divergence: text.contains("lost"),
        })
    }
}

impl Files {
    pub(super) fn new(store: Arc<dyn Store>) -> Files {
        Files {
            store,
            lists: SortedMap::new(),
            manifests: SortedMap::new(),
            data: SortedMap::new(),
            deletes: SortedMap::new(),
        }
    }

    /// Returns the keys of the objects in a table's folder.
    pub(super) async fn list(&self, location: &str) -> SortedSet<String> {
        let objects = self.store.list(key_of(location)).await.expect("this store has no faults");
        objects.into_iter().map(|object| object.key).collect()
    }

    /// Reads the table with the metadata at `url`. `objects` are the keys in the table's folder.
    ///
    /// # Errors
    /// A file that the metadata references is missing or malformed.
    pub(super) async fn view(
        &mut self,
        url: &str,
        mode: TableMode,
        objects: &SortedSet<String>,
    ) -> Result<View> {
        let mut metadata = Metadata::parse(&self.get(url).await?)?;
        let mut archived = Vec::new();
        for archive in &metadata.archives {
            archived.push(Metadata::parse(&self.get(&archive.file).await?)?);
        }
        metadata.add_archived(archived);
        let table = Table::new(metadata, mode)?;
        let metadata = &table.metadata;
        let mut named: SortedSet<String> = metadata.former_files().chain([url]).map(String::from).collect();
        named.extend(Removals::of(&metadata.properties)?.erasure.map(|erasure| erasure.offsets));
        let mut current = Vec::new();
        for snapshot in &metadata.snapshots {
            named.insert(snapshot.manifest_list.clone());
            current.clear();
            for listed in self.manifest_list(&snapshot.manifest_list).await? {
                let manifest = self.manifest(&table, listed).await?;
                if named.insert(manifest.listed.path.clone()) {
                    named.extend(manifest.entries.iter().map(|entry| entry.file.path.clone()));
                }
                current.push(manifest);
            }
        }
        ensure!(metadata.current() == metadata.snapshots.last(), "its last snapshot is not the current one");
        let named: SortedSet<&str> = named.iter().map(|url| key_of(url)).collect();
        if let Some(key) = named.iter().find(|key| !objects.contains(**key)) {
            bail!("{key} does not exist");
        }
        let version = table.version();
        let is_orphan = |key: &&String| {
            !named.contains(key.as_str()) && !key.contains("/keys/") && names::version(key) <= Some(version)
        };
        let property = |name: &str, default| metadata.properties.get(name).map_or(default, String::as_str);
        let gaps: Vec<String> = serde_json::from_str(property("chronik.gaps", "[]"))?;
        Ok(View {
            version,
            next_offsets: serde_json::from_str(property("chronik.next-offsets", "[]"))?,
            replays: serde_json::from_str(property("chronik.replays", "{}"))?,
            warns_of_loss: property("chronik.warnings", "").contains("\"lost records\""),
            warns_of_failback: property("chronik.warnings", "").contains("\"failback\""),
            gaps: gaps
                .iter()
                .map(|gap| Gap::parse(gap).context("a gap has no offsets"))
                .collect::<Result<_>>()?,
            diverged_offsets: property("chronik.diverged-offsets", "0").parse()?,
            bad_records: property("chronik.bad-records", "0").parse()?,
            rows: self.rows(&table.columns, &current).await?,
            orphans: objects.iter().filter(is_orphan).cloned().collect(),
        })
    }

    /// Returns the rows of these manifests, after applying the position deletes.
    async fn rows(&mut self, columns: &Columns, manifests: &[Arc<Manifest>]) -> Result<Vec<Arc<Row>>> {
        let entries = || manifests.iter().flat_map(|manifest| &manifest.entries);
        for file in entries().map(|entry| &entry.file) {
            let path = &file.path;
            if file.content == Content::Data && !self.data.contains_key(path) {
                let rows = rows_of(&decode(&self.get(path).await?, columns)?, columns)?;
                ensure!(rows.len() as u64 == file.rows, "{path} has {} rows, not {}", rows.len(), file.rows);
                self.data.insert(path.clone(), rows);
            } else if file.content != Content::Data && !self.deletes.contains_key(path) {
                let rows = decode(&self.get(path).await?, &upsert::delete_columns())?;
                let pairs = rows.slices(upsert::DELETED_PATH).zip(rows.integers(upsert::DELETED_POSITION));
                self.deletes
                    .insert(path.clone(), pairs.map(|((_, of), (_, at))| (of.to_vec(), at)).collect());
            }
        }
        let mut rows = Vec::new();
        for data in entries().filter(|entry| entry.file.content == Content::Data) {
            let later = entries()
                .filter(|it| it.sequence >= data.sequence && it.file.partition == data.file.partition);
            let deletes = later.filter_map(|entry| self.deletes.get(&entry.file.path)).flatten();
            let deleted: SortedSet<i64> =
                deletes.filter(|(of, _)| of == data.file.path.as_bytes()).map(|(_, at)| *at).collect();
            let live = (0..).zip(&self.data[&data.file.path]).filter(|(at, _)| !deleted.contains(at));
            rows.extend(live.map(|(_, row)| Arc::clone(row)));
        }
        Ok(rows)
    }

    async fn get(&self, url: &str) -> Result<Bytes> {
        Ok(self.store.get(key_of(url), None).await?)
    }

    async fn manifest_list(&mut self, url: &str) -> Result<Vec<Listed>> {
        if !self.lists.contains_key(url) {
            self.lists.insert(url.to_owned(), manifest::decode_list(&self.get(url).await?)?);
        }
        Ok(self.lists[url].clone())
    }

    async fn manifest(&mut self, table: &Table, listed: Listed) -> Result<Arc<Manifest>> {
        let url = listed.path.clone();
        if !self.manifests.contains_key(&url) {
            self.manifests.insert(url.clone(), Arc::new(table.decode(listed, &self.get(&url).await?)?));
        }
        Ok(Arc::clone(&self.manifests[&url]))
    }
}

/// Decodes a whole Parquet file.
fn decode(file: &Bytes, columns: &Columns) -> Result<Rows> {
    let Tail::Footer(footer) = Footer::parse(file, columns, true)? else { bail!("a file is too short") };
    let mut rows = Rows::default();
    for group in 0..footer.groups() {
        let range = footer.range(group)?;
        let mut reader = footer.open(group, file.slice(range.start as usize..range.end as usize))?;
        while reader.read(&mut rows, &mut || true)? > 0 {}
    }
    Ok(rows)
}

fn rows_of(decoded: &Rows, columns: &Columns) -> Result<Vec<Arc<Row>>> {
    let mut rows = vec![Row::default(); decoded.count()];
    decoded
        .integers(columns.own(columns::PARTITION)?)
        .for_each(|(at, index)| rows[at].partition = index as i32);
    decoded.integers(columns.own(columns::OFFSET)?).for_each(|(at, offset)| rows[at].offset = offset);
    decoded.slices(columns.own(columns::KEY)?).for_each(|(at, key)| rows[at].key = key.to_vec());
    for column in &columns.fields {
        let has_value = !column.name.starts_with(OWN_PREFIX) || column.name == "_kafka_value";
        if has_value && matches!(column.ty, Type::Primitive(Primitive::String | Primitive::Binary)) {
            decoded.slices(column.id).for_each(|(at, value)| rows[at].value = Some(value.to_vec()));
        }
    }
    Ok(rows.into_iter().map(Arc::new).collect())
}
