//! A table at one commit, and what the next commit writes.
//!
//! [`Table::prepare`] is a function of the table, the change, the time and one random number. Its result takes effect
//! only when a catalog has committed the updates.

use std::sync::Arc;

use chronik_config::TableMode;
use chronik_types::{Millis, SortedMap, SortedSet};
use serde_json::Value;

use crate::Error;
use crate::ages::Ages;
use crate::columns::{self, ColumnId, Columns};
use crate::manifest::{self, Content, DataFile, Entry, Listed, Manifest, PartitionValue, Spec, Status};
use crate::metadata::{self, Metadata, Properties, Snapshot, Update};
use crate::names::{self, Namer};
use crate::upsert::{Hasher, ROW_KEY};

/// The property with the version of the last commit. See [`crate::names`].
const VERSION: &str = "chronik.version";
/// The property with the format version of all `chronik.*` properties, and the version that this release knows.
const FORMAT: (&str, &str) = ("chronik.format-version", "0");
/// The property that records which field each renamed column holds, and which columns are unions.
const SOURCES: &str = "chronik.columns";

/// A manifest with fewer entries is rewritten by the next commit that adds files of its kind (data or deletes).
const SMALL_ENTRIES: usize = 50;
/// Manifests with fewer entries than this are merged once there are [`MANIFESTS_MAX`] of them.
const LARGE_ENTRIES: usize = 2000;
const MANIFESTS_MAX: usize = 10;

/// A table with the files of its current snapshot.
#[derive(Clone, Debug)]
pub struct Table {
    pub metadata: Arc<Metadata>,
    pub mode: TableMode,
    pub columns: Arc<Columns>,
    /// The column of the records' timestamps.
    pub timestamps: ColumnId,
    pub manifests: Vec<Arc<Manifest>>,
    spec: Spec,
}

/// What a commit does to a table's files.
#[derive(Default)]
pub struct Change {
    /// The table's columns after the commit, which the added files fit. `None` keeps the current columns.
    pub columns: Option<Arc<Columns>>,
    pub added: Vec<DataFile>,
    /// The paths of the files to remove, which must be in the current snapshot.
    pub removed: SortedSet<String>,
    /// Whether the rows stay the same, as in a merge.
    pub keeps_rows: bool,
    pub properties: Properties,
}

/// A commit that is ready.
pub struct Prepared {
    /// The manifests and their list, by location. They must be stored before the updates are committed.
    pub objects: Vec<(String, Vec<u8>)>,
    pub updates: Vec<Update>,
    /// The table's manifests after the commit.
    pub manifests: Vec<Arc<Manifest>>,
}

/// The delete files of a table, by the data files that they apply to.
pub struct Deletes {
    own: SortedMap<String, Vec<Arc<Entry>>>,
    /// Delete files of other engines, which may apply to several data files of a partition.
    shared: SortedMap<PartitionValue, Vec<Arc<Entry>>>,
}

/// The sums over the files of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    pub data_files: u64,
    pub delete_files: u64,
    pub records: u64,
    pub position_deletes: u64,
    pub equality_deletes: u64,
    pub size_bytes: u64,
}

impl Sums {
    fn of<'a>(files: impl Iterator<Item = &'a DataFile>) -> Sums {
        let mut sums = Sums::default();
        for file in files {
            let (files, rows) = match file.content {
                Content::Data => (&mut sums.data_files, &mut sums.records),
                Content::PositionDeletes => (&mut sums.delete_files, &mut sums.position_deletes),
                Content::EqualityDeletes => (&mut sums.delete_files, &mut sums.equality_deletes),
            };
            *files += 1;
            *rows = rows.saturating_add(file.rows);
            sums.size_bytes = sums.size_bytes.saturating_add(file.size_bytes);
        }
        sums
    }
}

impl Deletes {
    /// Returns the delete files that apply to nothing but this data file.
    pub fn own(&self, data: &Entry) -> &[Arc<Entry>] {
        self.own.get(&data.file.path).map_or(&[], Vec::as_slice)
    }

    /// Returns all delete files that may apply to a data file.
    pub fn all(&self, data: &Entry) -> Vec<Arc<Entry>> {
        let shared = self.shared.get(&data.file.partition).into_iter().flatten();
        shared.chain(self.own(data)).filter(|deletes| deletes.sequence >= data.sequence).cloned().collect()
    }
}

impl Table {
    /// Builds a table from its metadata. The caller adds the manifests of its current snapshot.
    ///
    /// # Errors
    /// Another engine has changed the table so that it cannot be written.
    pub fn new(metadata: Metadata, mode: TableMode) -> Result<Table, Error> {
        if metadata.format_version != 2 {
            return Err(Error::Incompatible(format!(
                "the table has format version {}, and only 2 is written",
                metadata.format_version
            )));
        }
        if let Some(format) = metadata.properties.get(FORMAT.0).filter(|format| *format != FORMAT.1) {
            return Err(Error::Incompatible(format!(
                "the table has {} {format}; run the newer Chronik that wrote it",
                FORMAT.0
            )));
        }
        // The next commit increments these numbers, which must not overflow.
        let version = metadata.properties.get(VERSION).and_then(|text| text.parse::<u64>().ok());
        let mut schema_ids = metadata.schemas.iter().filter_map(|schema| schema["schema-id"].as_i64());
        if !(0..i64::MAX).contains(&metadata.last_sequence_number)
            || version == Some(u64::MAX)
            || schema_ids.any(|id| !(0..i64::from(i32::MAX)).contains(&id))
        {
            return Err(Error::malformed(
                "its version, its last sequence number or a schema id is out of range",
            ));
        }
        let schema = metadata.schemas.iter().find(|schema| schema["schema-id"] == metadata.current_schema_id);
        let sources = metadata.properties.get(SOURCES).and_then(|text| serde_json::from_str(text).ok());
        let columns = Columns::parse(
            schema.unwrap_or(&Value::Null),
            metadata.last_column_id,
            &sources.unwrap_or_default(),
        )?;
        let (transform, source) = metadata::partitioning(mode);
        let source_id = columns.own(source)?.0;
        let spec =
            metadata.partition_specs.iter().find_map(|spec| match spec["fields"].as_array()?.as_slice() {
                [field] if field["transform"] == transform && field["source-id"] == source_id => {
                    Some(Spec { id: spec["spec-id"].as_i64()?, field: field.clone() })
                }
                _ => None,
            });
        Ok(Table {
            spec: spec.ok_or_else(|| {
                Error::Incompatible(format!("the table is no longer partitioned by {transform}({source})"))
            })?,
            timestamps: columns.own(columns::TIMESTAMP)?,
            columns: Arc::new(columns),
            metadata: Arc::new(metadata),
            mode,
            manifests: Vec::new(),
        })
    }

    /// Reads one of the table's manifests.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the manifest is damaged, or has other entries than `listed` counts.
    pub fn decode(&self, listed: Listed, bytes: &[u8]) -> Result<Manifest, Error> {
        self.spec.decode(listed, bytes, self.timestamps)
    }

    /// Returns the version of the last commit.
    pub fn version(&self) -> u64 {
        self.metadata.properties.get(VERSION).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// Whether another engine has gone back to a snapshot before the last commit. The table's next offsets are then
    /// ahead of its rows. Only for a table in an outside catalog, where each version has a snapshot.
    pub fn is_rolled_back(&self) -> bool {
        let mut is_complete = true;
        for snapshot in self.metadata.ancestry() {
            if let Some(version) = names::version(&snapshot.manifest_list) {
                return version < self.version();
            }
            is_complete = snapshot.parent_snapshot_id.is_none();
        }
        is_complete && self.version() > 0
    }

    pub fn hasher(&self) -> Hasher {
        // A table with `ROW_KEY` has old indexes of decoded keys, not of key bytes. Change the seed to ignore them.
        let suffix = if self.columns.named(ROW_KEY).is_some() { "/bytes" } else { "" };
        Hasher::new(&format!("{}{suffix}", self.metadata.table_uuid))
    }

    /// Returns the generator of file names for the next commit.
    pub fn namer(&self, random: u128) -> Namer {
        Namer::new(self.metadata.location.trim_end_matches('/'), self.version() + 1, random)
    }

    /// Returns the update that makes a commit the next version.
    pub fn next_version(&self) -> Update {
        Update::Properties(Properties::from([
            (VERSION.to_owned(), (self.version() + 1).to_string()),
            (FORMAT.0.to_owned(), FORMAT.1.to_owned()),
        ]))
    }

    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.manifests.iter().flat_map(|manifest| &manifest.entries)
    }

    pub fn data_files(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries().filter(|entry| entry.file.content == Content::Data)
    }

    pub fn sums(&self) -> Sums {
        Sums::of(self.entries().map(|entry| &entry.file))
    }

    /// Returns the delete files.
    ///
    /// # Errors
    /// Another engine has added files whose rows cannot be found or rewritten here.
    pub fn deletes(&self) -> Result<Deletes, Error> {
        let refuse = |what: &str| {
            Err(Error::Incompatible(format!("another engine has added {what}: have it rewrite them")))
        };
        if self.manifests.iter().any(|one| one.listed.spec_id != self.spec.id && !one.entries.is_empty()) {
            return refuse("files with another partitioning");
        }
        let mut deletes = Deletes { own: SortedMap::new(), shared: SortedMap::new() };
        let mut paths = SortedSet::new();
        for entry in self.entries() {
            match (entry.file.content, &entry.file.target) {
                _ if !paths.insert(&entry.file.path) => return refuse("files twice"),
                _ if !entry.file.format.eq_ignore_ascii_case("parquet") => {
                    return refuse("files that are not Parquet");
                }
                (Content::Data, _) => {}
                (Content::EqualityDeletes, _) => return refuse("equality deletes"),
                (_, Some(target)) => deletes.own.entry(target.clone()).or_default().push(Arc::clone(entry)),
                (_, None) => deletes.shared.entry(entry.file.partition).or_default().push(Arc::clone(entry)),
            }
        }
        Ok(deletes)
    }

    /// Builds the manifests and the updates of the snapshot that commits `change` at `now`.
    pub fn prepare(&self, change: Change, now: Millis, random: u128) -> Prepared {
        let metadata = &self.metadata;
        let mut namer = self.namer(random);
        let mut updates = vec![self.next_version()];
        let mut properties = change.properties;
        let mut schema = self.columns.to_json(metadata.current_schema_id);
        if let Some(columns) = change.columns.filter(|columns| *columns != self.columns) {
            properties.insert(SOURCES.to_owned(), serde_json::json!(columns.sources()).to_string());
            if columns.to_json(metadata.current_schema_id) != schema {
                let last = metadata.schemas.iter().filter_map(|schema| schema["schema-id"].as_i64()).max();
                schema = columns.to_json(last.unwrap_or(0) as i32 + 1);
                updates.push(Update::Schema(schema.clone(), columns.last_id.0));
            }
        }
        let snapshot_id = (random >> 65) as i64 | 1;
        let sequence = metadata.last_sequence_number + 1;
        if self.mode == TableMode::Upsert {
            let mut ages = Ages::of(&metadata.properties);
            ages.push(sequence, now);
            properties.extend([ages.property()]);
        }
        if !properties.is_empty() {
            updates.push(Update::Properties(properties));
        }
        let added = Sums::of(change.added.iter());
        let removed = Sums::of(
            self.entries().map(|entry| &entry.file).filter(|file| change.removed.contains(&file.path)),
        );
        assert_eq!(
            removed.data_files + removed.delete_files,
            change.removed.len() as u64,
            "only live files are removed"
        );
        let entry = |file| Arc::new(Entry { file, snapshot_id, sequence, file_sequence: sequence });
        let new: Vec<_> = change.added.into_iter().map(entry).collect();
        let mut objects = Vec::new();
        let mut manifests = Vec::new();
        for has_deletes in [false, true] {
            let new = new.iter().filter(|entry| (entry.file.content != Content::Data) == has_deletes);
            let mut entries: Vec<_> = new.map(|entry| (Status::Added, Arc::clone(entry))).collect();
            let (rewritten, kept) = self.split(has_deletes, !entries.is_empty(), &change.removed);
            let status = |entry: &Entry| {
                if change.removed.contains(&entry.file.path) { Status::Deleted } else { Status::Existing }
            };
            entries.extend(
                rewritten.iter().flat_map(|one| &one.entries).map(|entry| (status(entry), Arc::clone(entry))),
            );
            if !entries.is_empty() {
                let mut listed = Listed { has_deletes, sequence, snapshot_id, ..Listed::default() };
                let bytes = self.spec.encode(&mut listed, &entries, &schema);
                listed.path = namer.manifest(&bytes);
                objects.push((listed.path.clone(), bytes));
                let live = entries.into_iter().filter(|(status, _)| *status != Status::Deleted);
                manifests
                    .push(Arc::new(Manifest { listed, entries: live.map(|(_, entry)| entry).collect() }));
            }
            manifests.extend(kept);
        }
        let list = manifest::encode_list(&manifests);
        let total = Sums::of(manifests.iter().flat_map(|one| &one.entries).map(|entry| &entry.file));
        let snapshot = Snapshot {
            snapshot_id,
            parent_snapshot_id: metadata.current().map(|parent| parent.snapshot_id),
            sequence_number: sequence,
            // Catalogs refuse a snapshot that is older than the table's last change.
            timestamp_ms: now.0.max(metadata.last_updated_ms),
            manifest_list: namer.manifest(&list),
            summary: summary(change.keeps_rows, added, removed, total),
            schema_id: schema["schema-id"].as_i64().map(|id| id as i32),
        };
        objects.push((snapshot.manifest_list.clone(), list));
        updates.push(Update::Snapshot(snapshot));
        Prepared { objects, updates, manifests }
    }

    /// Splits the data manifests, or the delete manifests, into those that are rewritten into the new manifest and
    /// those that stay.
    fn split(
        &self,
        has_deletes: bool,
        adds: bool,
        removed: &SortedSet<String>,
    ) -> (Vec<Arc<Manifest>>, Vec<Arc<Manifest>>) {
        let all = self
            .manifests
            .iter()
            .filter(|one| one.listed.has_deletes == has_deletes && !one.entries.is_empty());
        let is_crowded = all.clone().filter(|one| one.entries.len() < LARGE_ENTRIES).count() >= MANIFESTS_MAX;
        let limit = if is_crowded { LARGE_ENTRIES } else { SMALL_ENTRIES };
        all.cloned().partition(|one| {
            one.listed.spec_id == self.spec.id
                && ((adds && one.entries.len() < limit)
                    || one.entries.iter().any(|entry| removed.contains(&entry.file.path)))
        })
    }
}

fn summary(keeps_rows: bool, added: Sums, removed: Sums, total: Sums) -> Properties {
    let operation = match (added.data_files > 0, added.delete_files + removed.data_files > 0) {
        _ if keeps_rows => "replace",
        (_, false) => "append",
        (true, true) => "overwrite",
        (false, true) => "delete",
    };
    let changes = [
        ("added-data-files", added.data_files),
        ("added-records", added.records),
        ("added-delete-files", added.delete_files),
        ("added-position-deletes", added.position_deletes),
        ("deleted-data-files", removed.data_files),
        ("deleted-records", removed.records),
        ("removed-delete-files", removed.delete_files),
    ];
    let totals = [
        ("total-data-files", total.data_files),
        ("total-records", total.records),
        ("total-files-size", total.size_bytes),
        ("total-delete-files", total.delete_files),
        ("total-position-deletes", total.position_deletes),
        ("total-equality-deletes", total.equality_deletes),
    ];
    let counts = changes.into_iter().filter(|(_, count)| *count > 0).chain(totals);
    let mut summary: Properties = counts.map(|(key, count)| (key.to_owned(), count.to_string())).collect();
    summary.insert("operation".to_owned(), operation.to_owned());
    summary
}
