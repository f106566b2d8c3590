//! Creates, loads, replaces and drops tables, and copies the table of a restored topic.
//!
//! A table's entry is recorded before its first file is written, and removed after its last one is deleted. So no
//! failure leaves a folder that no entry refers to.

use std::sync::Arc;

use chronik_calls::table::folder;
use chronik_config::stored::TableOrigin;
use chronik_config::{TableConfig, TableMode};
use chronik_metadata::cluster::REMOTE_LOG_METADATA_TOPIC;
use chronik_runtime::store::{Object, StoreError};
use chronik_table::Error;
use chronik_table::columns::OWN_PREFIX;
use chronik_table::convert::micros;
use chronik_table::metadata::{Metadata, Properties};
use chronik_table::names::{self, Namer};
use chronik_table::progress::{Position, Progress};
use chronik_table::removals::{Offsets, Removals, Removed, raise};
use chronik_table::table::{Change, Table};
use chronik_table::upsert::Warning;
use chronik_types::permit::{Extent, Reason};
use chronik_types::{Millis, Offset, PartitionIndex};
use uuid::Uuid;

use crate::adopt::folder_of;
use crate::catalog::{FORMAT, Outside};
use crate::outside::Client;
use crate::status::Handle;
use crate::{CatalogError, Entry, Failure, Tables, table_name};

/// The property by which a table is recognized in an outside catalog.
pub(crate) const ID: &str = "chronik.table-id";
/// The property with the id of the cluster that has created a table.
pub(crate) const CLUSTER_ID: &str = "chronik.cluster-id";

fn is_own(metadata: &Metadata, entry: &Entry) -> bool {
    metadata.properties.get(ID) == Some(&entry.id)
}

/// Returns the key by which the folders of a topic's tables are ordered: a table sorts after the one that it replaces.
pub(crate) fn succession(folder: &str) -> Option<&str> {
    names::file_name(folder).strip_prefix('r')
}

impl Tables {
    /// Records the entry of a new table. If that table replaces `old`, the same write marks `old` as replaced.
    pub(crate) async fn create_entry(
        &self,
        handle: &Handle,
        mode: TableMode,
        old: Option<&Entry>,
    ) -> Result<Entry, Failure> {
        let options = &self.cluster.options;
        let id = uuid::Builder::from_random_bytes(self.env().random().to_be_bytes())
            .into_uuid()
            .simple()
            .to_string();
        let outside = options.table_catalog.as_ref().map(|catalog| Outside {
            url: catalog.url.to_string(),
            namespace: catalog.namespace.to_string(),
            ..Outside::default()
        });
        let mut others = self.catalog.entries();
        others.retain(|other| table_name(&other.topic) == table_name(&handle.topic));
        let created_ms = others.iter().map(|other| other.created_ms + 1).fold(self.env().now().0, i64::max);
        let has_former = others.iter().any(|other| other.source_id() == handle.topic_id);
        let own = if has_former { format!("r{created_ms:015}-{id}") } else { id.clone() };
        let key = format!("{}{}/{own}", self.prefix(), folder(&handle.topic, handle.topic_id));
        let entry = Entry {
            format: if old.is_some() { FORMAT } else { 0 },
            // If `old` has not inherited from its own predecessor yet, it has no rows: inherit from that predecessor.
            predecessor: old.map(|old| old.predecessor.as_ref().unwrap_or(&old.id).clone()),
            id,
            topic: handle.topic.to_string(),
            topic_id: handle.topic_id.0.simple().to_string(),
            mode: mode.name().to_owned(),
            created_ms,
            location: self.files.url(&key, outside.is_some()),
            outside,
            policy: self.policy(handle.topic_id).unwrap_or_default(),
            ..Entry::default()
        };
        let old = old.map(Entry::replaced);
        let all: Vec<_> = old.iter().chain([&entry]).map(|one| (one.topic_id(), Some(one))).collect();
        self.store_entries(handle.leadership, &all).await?;
        tracing::info!(topic = %handle.topic, location = entry.location, "created a table for the topic");
        Ok(entry)
    }

    /// Creates a new table for a topic, and renames the old table.
    pub(crate) async fn recreate(
        &self,
        handle: &Handle,
        old: &Entry,
        mode: TableMode,
    ) -> Result<Entry, Failure> {
        handle.fail_requests(&Failure::Replaced);
        handle.set_table(None);
        if let Some(outside) = &old.outside {
            // Check first that the old table can be loaded: the new one cannot begin without its erased offsets.
            self.open(&mut old.clone()).await?;
            let client = Client::new(self, outside)?;
            let name = table_name(&old.topic);
            if client.load(&name).await?.is_some_and(|metadata| is_own(&metadata, old)) {
                client.rename(&name, &old.suffixed_name()).await?;
            }
        }
        self.create_entry(handle, mode, Some(old)).await
    }

    /// Returns the first commit of a table that replaces `old`. The commit lists the records that must get no row:
    /// erased records, and records that `old` has read and that are already past the new table's retention.
    pub(crate) async fn inherit(
        &self,
        (table, entry): (&Table, &Entry),
        old: &Entry,
    ) -> Result<(Change, Progress), Failure> {
        let mut progress = Progress::default();
        if old.metadata.is_none() && old.outside.is_none() {
            return Ok((Change::default(), progress));
        }
        let source = self.open(&mut old.clone()).await?;
        let Removed { erased, removals: former } = self.files.removed(&source).await?;
        let read = Progress::of(&source.metadata.properties).ok_or(Error::Properties)?;
        if read.has_warning(Warning::ErasedTwice)
            || erased.iter().any(|(index, offset)| read.has_diverged_at(index, offset))
        {
            progress.warn_of(Warning::ErasedTwice);
        }
        let now = self.cluster.clocks.expiry_time(self.env());
        let retention_ms = if table.mode == TableMode::Append { entry.policy.retention_ms } else { None };
        let mut removals = Removals {
            expired_until: retention_ms.and_then(|ms| micros(Millis(now.0.saturating_sub_unsigned(ms)))),
            erasure: None,
            inherited_below: former.inherited_below,
        };
        raise(&mut removals.inherited_below, read.next_offsets());
        let properties = self.store_removed(table, Removed { erased, removals }).await?;
        Ok((Change { properties, ..Change::default() }, progress))
    }

    /// Stores which rows another table has removed, and returns the properties with which `table` inherits that list.
    async fn store_removed(
        &self,
        table: &Table,
        Removed { erased, mut removals }: Removed,
    ) -> Result<Properties, Failure> {
        if removals.erasure.is_some() || erased != Offsets::default() {
            removals.erasure = Some(self.store_erased(table, erased).await?);
        }
        Ok(removals.properties())
    }

    /// Loads the table of an entry, and first creates it in its catalog if need be. That changes the entry, which the
    /// caller must record.
    pub(crate) async fn open(&self, entry: &mut Entry) -> Result<Table, Failure> {
        let mode = TableMode::named(&entry.mode).ok_or_else(|| Failure::UnknownMode(entry.mode.clone()))?;
        let properties = Properties::from([
            (ID.to_owned(), entry.id.clone()),
            (CLUSTER_ID.to_owned(), self.cluster.cluster_id.to_string()),
            ("chronik.topic".to_owned(), entry.topic.clone()),
            ("write.parquet.compression-codec".to_owned(), "zstd".to_owned()),
        ]);
        let uuid = Uuid::try_parse(&entry.id).unwrap_or_default().to_string();
        let empty = Metadata::new(uuid, entry.location.clone(), mode, properties, self.env().now());
        let metadata = match (entry.outside.clone(), &entry.metadata) {
            (Some(outside), _) => self.open_outside(entry, outside, &empty).await?,
            (None, Some(url)) => self.files.metadata(url).await?,
            (None, None) => {
                let mut namer = Namer::new(&entry.location, 0, self.env().random());
                let secret = [self.env().random(), self.env().random()].map(u128::to_be_bytes).concat();
                let json = empty.encode();
                let objects = vec![(namer.secret(&secret), secret), (namer.metadata(&json), json)];
                entry.secret = Some(objects[0].0.clone());
                entry.metadata = Some(objects[1].0.clone());
                self.files.put(objects).await?;
                empty
            }
        };
        self.files.load(&entry.location, metadata, mode).await
    }

    /// Checks that this broker's object store is the cluster's, if tiered storage has given that store an id.
    pub(crate) async fn check_store(&self) -> Result<(), Failure> {
        let Some(remote) = &self.coordinators.replicas.remote else { return Ok(()) };
        if self.cluster.image().state.topic_named(REMOTE_LOG_METADATA_TOPIC).is_some()
            && !remote.knows_store()
        {
            return Err(Failure::RemoteSegmentsLoading);
        }
        let Some(id) = remote.named_store() else { return Ok(()) };
        match remote.bucket.has_identity(id).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Failure::WrongStore),
            Err(error) => Err(StoreError::Unavailable(error.to_string()).into()),
        }
    }

    /// Loads a table from an outside catalog, or creates it there. If its name is taken, it gets a suffix.
    async fn open_outside(
        &self,
        entry: &mut Entry,
        outside: Outside,
        empty: &Metadata,
    ) -> Result<Metadata, Failure> {
        let client = Client::new(self, &outside)?;
        let first = outside.name.clone().unwrap_or_else(|| table_name(&entry.topic));
        // Try the suffixed name too, since `table recreate` renames a table before it records the replacement.
        let names = [first, entry.suffixed_name()];
        for name in names {
            let metadata = match client.load(&name).await? {
                None if outside.name.is_none() => client.create(&name, empty).await?,
                Some(metadata) if is_own(&metadata, entry) => metadata,
                _ => continue,
            };
            if let Some(former) = outside.name.as_ref().filter(|former| **former != name)
                && entry.replaced_in.is_none()
            {
                // A `table recreate` was cut short after its rename.
                client.rename(&name, former).await?;
                return Ok(metadata);
            }
            entry.outside = Some(Outside { name: Some(name), ..outside.clone() });
            if outside.name.is_none() {
                self.check_unused(entry, &metadata.location).await?;
                entry.location.clone_from(&metadata.location);
            }
            return Ok(metadata);
        }
        Err(CatalogError::TableLost.into())
    }

    /// Checks that the folder which a catalog has chosen for a new table is unused. The table is tied to that folder:
    /// if the catalog reports another one later, loading the table fails.
    async fn check_unused(&self, entry: &Entry, folder: &str) -> Result<(), Failure> {
        let is_in = |inner: &str, outer: &str| self.files.confine(inner, outer).is_ok();
        if is_in(folder, &entry.location) {
            return Ok(());
        }
        let overlaps = |other: &str| is_in(folder, other) || is_in(other, folder);
        let is_taken = overlaps(&self.files.url(&format!("{}tables", self.prefix()), true))
            || self.catalog.entries().iter().any(|other| overlaps(&other.location));
        if is_taken || self.files.list(folder).await?.iter().any(|one| !names::is_metadata(&one.key)) {
            return Err(Failure::FolderInUse(folder.to_owned()));
        }
        Ok(())
    }

    /// Deletes a table from its catalog, then its files, then its entry.
    pub(crate) async fn remove(&self, handle: &Handle, entry: &Entry) -> Result<(), Failure> {
        handle.fail_requests(&Failure::Dropping);
        handle.set_table(None);
        if !entry.is_dropping {
            self.store_entry(
                handle.leadership,
                handle.topic_id,
                Some(&Entry { is_dropping: true, ..entry.clone() }),
            )
            .await?;
            handle.changed.notify();
        }
        // Only a folder with the table's id in its name is certainly its own. If the catalog chose the folder and has
        // lost the table, it may have given the folder to another table.
        let mut owns_folder = entry.location.trim_end_matches('/').ends_with(&entry.id);
        let mut keeps_files = entry.outside.as_ref().is_some_and(|outside| outside.hides_history);
        if let Some(outside) = &entry.outside {
            let client = Client::new(self, outside)?;
            for name in [table_name(&entry.topic), entry.suffixed_name()] {
                let Some(metadata) = client.load(&name).await?.filter(|one| is_own(one, entry)) else {
                    continue;
                };
                if entry.keeps_files(&metadata) {
                    // Once the table is removed from the catalog, only the entry tells a retry to keep the files.
                    let outside = Some(Outside { hides_history: true, ..outside.clone() });
                    let kept = Entry { is_dropping: true, outside, ..entry.clone() };
                    self.store_entry(handle.leadership, handle.topic_id, Some(&kept)).await?;
                    keeps_files = true;
                } else {
                    // Delete our files first: once the table is removed from the catalog, a retry can no longer tell
                    // that the folder is the table's.
                    self.delete_files(entry, |key| names::version(key).is_some()).await?;
                }
                client.remove(&name).await?;
                owns_folder = true;
            }
        }
        if keeps_files {
            tracing::warn!(
                topic = entry.topic,
                location = entry.location,
                "the files of a dropped table are not deleted, because its catalog's tags or branches may need them"
            );
        } else if owns_folder {
            self.delete_files(entry, |_| true).await?;
        } else {
            tracing::warn!(
                topic = entry.topic,
                location = entry.location,
                "the folder of a dropped table is not deleted, because it may not belong to that table"
            );
        }
        self.store_entry(handle.leadership, handle.topic_id, None).await?;
        tracing::info!(topic = entry.topic, location = entry.location, "the table is dropped");
        Ok(())
    }

    async fn delete_files(&self, entry: &Entry, should_delete: fn(&str) -> bool) -> Result<(), Failure> {
        // If the catalog has put the table outside of the store, no file was ever written for it.
        if self.files.key(&entry.location).is_err() {
            return Ok(());
        }
        let mut objects = self.files.list(&entry.location).await?;
        objects.retain(|object| should_delete(&object.key));
        self.files
            .delete(&objects, &self.require(Reason::TableDropped, entry, Extent::Rows(entry.totals.rows)))
            .await
    }

    /// Returns the first commit of a restored topic's table: a copy of the table that it had in the other cluster, if
    /// any. The original is never modified, since its cluster may still be running.
    pub(crate) async fn copy_origin(
        &self,
        handle: &Handle,
        table: &Table,
        config: &TableConfig,
    ) -> Result<Option<(Change, Progress)>, Failure> {
        let Some(TableOrigin(origin)) = &config.origin else { return Ok(None) };
        if !Removals::of(&table.metadata.properties)?.inherited_below.is_empty() {
            return Ok(None);
        }
        let mut objects = self.files.store.list(&format!("{origin}/")).await?;
        objects.retain(|object| names::is_metadata(&object.key));
        // A dropped table may have left files beside its successor, so take the newest table's highest version.
        let Some((newest, last)) = newest_metadata(&objects) else { return Ok(None) };
        let url = self.files.url(&last.key, false);
        let failed = |source: Failure| Failure::Origin { folder: origin.clone(), source: source.into() };
        let _permit = self.jobs.acquire().await;
        let location = self.files.url(newest.trim_end_matches("/metadata/"), false);
        let source = async { self.files.load(&location, self.files.metadata(&url).await?, table.mode).await };
        let source = source.await.map_err(failed)?;
        let own = source.columns.fields.iter().filter(|field| field.name.starts_with(OWN_PREFIX));
        if !table.columns.fields.iter().all(|field| own.clone().any(|other| other == field)) {
            return Err(failed(
                Error::Incompatible("it was created in another kind of catalog".to_owned()).into(),
            ));
        }
        let mut progress =
            Progress::of(&source.metadata.properties).ok_or_else(|| failed(Error::Properties.into()))?;
        for index in (0..progress.positions.len() as i32).map(PartitionIndex) {
            let end = self.restored_end(handle, index)?;
            if table.mode == TableMode::Upsert && end < progress.positions[index.0 as usize].next {
                progress.warn_of(Warning::Restored);
            }
            progress.jump(index, Position::at(progress.positions[index.0 as usize].next.min(end)));
        }
        let groups: Vec<_> = source.data_files().map(|entry| vec![Arc::clone(entry)]).collect();
        let added = self.rewrite((&source, &source.deletes()?), &groups, table).await.map_err(failed)?;
        tracing::info!(topic = %handle.topic, origin, files = added.len(), "the table of the restored topic is copied");
        let properties =
            self.store_removed(table, self.files.removed(&source).await.map_err(failed)?).await?;
        Ok(Some((Change { columns: Some(source.columns), added, properties, ..Change::default() }, progress)))
    }

    /// Returns the end of a partition's restored segments. Records from that offset on were produced after the restore.
    fn restored_end(&self, handle: &Handle, index: PartitionIndex) -> Result<Offset, Failure> {
        let is_tiered = self.cluster.topic_config(&self.cluster.image(), &handle.topic).remote_storage;
        if !is_tiered {
            return Ok(Offset::ZERO);
        }
        let Some(remote) = self.coordinators.replicas.remote.as_ref() else {
            return Ok(Offset::ZERO);
        };
        let end =
            remote.with(handle.topic_id, index, |segments| segments.restored().map(|one| one.end).max());
        end.map(Option::unwrap_or_default).ok_or(Failure::RemoteSegmentsLoading)
    }
}

/// Given the metadata files of a topic's tables, returns the newest table's metadata directory and its latest file.
fn newest_metadata(objects: &[Object]) -> Option<(String, &Object)> {
    let folder = |key: &str| key[..key.len() - names::file_name(key).len()].to_owned();
    let newest = objects.iter().max_by_key(|object| (succession(folder_of(object)), object.modified))?;
    let newest = folder(&newest.key);
    let version = |key: &str| {
        names::file_name(key).trim_start_matches('v').split(['-', '.']).next()?.parse::<u64>().ok()
    };
    let last = objects
        .iter()
        .filter(|object| folder(&object.key) == newest)
        .max_by_key(|object| (version(&object.key), object.modified))?;
    Some((newest, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_table_of_a_topic_is_known_by_its_folder() {
        let folders = ["tables/r-1/fe", "tables/r-1/r000000000000009-ab", "tables/r-1/r000000000000010-12"];
        assert!(folders.map(succession).is_sorted_by(|one, next| one < next));
    }

    #[test]
    fn a_restored_topic_copies_the_highest_version_of_the_newest_table() {
        // The folder and name of the file that is copied, and of another that was written later.
        for files in [
            [("a", "00010-x"), ("a", "00009-x")],
            [("a", "v10"), ("a", "v9")],
            [("r1-b", "00001-x"), ("a", "00009-x")],
            [("r2-a", "00001-x"), ("r1-b", "00009-x")],
        ] {
            let objects = [0, 1].map(|at: usize| Object {
                key: format!("t/{}/metadata/{}.metadata.json", files[at].0, files[at].1),
                size_bytes: 1,
                modified: Millis(at as i64),
            });
            assert_eq!(newest_metadata(&objects), Some((format!("t/{}/metadata/", files[0].0), &objects[0])));
        }
        assert_eq!(newest_metadata(&[]), None);
    }
}
