//! Adopts the state of a table from the object store when that is newer than what `__tables` records, as it is after a
//! restore from a backup.
//!
//! A commit writes its metadata file last, and that file contains the table's next offsets. So a metadata file is a
//! valid state of the table even if the commit was never recorded, as long as the files it refers to exist.

use chronik_calls::table::FOLDER;
use chronik_config::TableMode;
use chronik_runtime::store::{Object, StoreError};
use chronik_table::names;
use chronik_table::progress::Progress;
use chronik_table::table::Table;
use chronik_types::permit::{Deletion, Extent, Reason};
use chronik_types::{SortedSet, TopicId};

use crate::catalog::FORMAT;
use crate::create::{CLUSTER_ID, ID, succession};
use crate::status::Handle;
use crate::{Entry, Failure, Tables};

impl Tables {
    /// Points `entry` at the newest complete state of its table, and returns whether `entry` has changed. If this
    /// fails, nothing may be committed to the table, because a sweep would then delete the newer files.
    pub(crate) async fn adopt_newer(&self, handle: &Handle, entry: &mut Entry) -> Result<bool, Failure> {
        if entry.outside.is_some() || chronik_types::planted!(KeepStaleTable) {
            return Ok(false);
        }
        let own = self.files.key(&entry.location)?.to_owned();
        let topic_folder = own.trim_end_matches(names::file_name(&own));
        let objects = self.files.store.list(topic_folder).await?;
        let present: SortedSet<&str> = objects.iter().map(|object| &*object.key).collect();
        let mut newer: Vec<_> = objects.iter().filter(|object| names::is_metadata(&object.key)).collect();
        // If the entry's folder has no metadata, the table may have been created since the backup, or dropped and
        // created again in another folder.
        let has_own = newer.iter().any(|object| folder_of(object) == own);
        let known = if has_own { entry.metadata.as_deref().and_then(names::version).unwrap_or(0) } else { 0 };
        // A table that replaces this one may have been created since the backup too. Its predecessors have folders
        // under the same topic, so only a folder that is newer than all known ones counts.
        let mut tables = self.catalog.entries();
        tables.retain(|one| one.source_id() == entry.source_id() && (has_own || one.id != entry.id));
        let latest = tables.iter().map(|one| &*one.location).max_by_key(|folder| succession(folder));
        keep_newer(&mut newer, (&own, known), entry.replaced_in.is_some(), latest);
        while let Some(object) = newer.pop() {
            let folder = folder_of(object);
            // Skip a folder without a secret: its table was dropped, and a deposed committer has left files behind.
            let keys = format!("{folder}/keys/");
            let Some(secret) = present.iter().find(|key| key.starts_with(&keys)) else { continue };
            let [location, url] = [folder, &object.key].map(|key| self.files.url(key, false));
            let table = match self.load_any(&location, &url).await {
                Err(Failure::Store(StoreError::NotFound(_))) => continue,
                table => table?,
            };
            let properties = &table.metadata.properties;
            // Skip another cluster's table: a mirrored topic has its source's id, and both clusters may share a bucket.
            let is_other = folder != own;
            if is_other && properties.get(CLUSTER_ID).is_none_or(|id| **id != *self.cluster.cluster_id) {
                newer.retain(|other| folder_of(other) != folder);
                continue;
            }
            let is_whole = table
                .entries()
                .all(|one| self.files.key(&one.file.path).is_ok_and(|key| present.contains(key)));
            if !is_whole || table.version() == known + 1 && ends_with_merge(&table) {
                continue;
            }
            tracing::info!(
                topic = entry.topic,
                url,
                "the table goes on from a newer state in the object store"
            );
            let replaced = (has_own && is_other).then(|| entry.replaced());
            if is_other {
                entry.id = properties.get(ID).cloned().unwrap_or_default();
                entry.location = location;
                table.mode.name().clone_into(&mut entry.mode);
            }
            if is_other || entry.secret.is_none() {
                entry.secret = Some(self.files.url(secret, false));
            }
            entry.metadata = Some(url);
            if let Some(old) = replaced {
                *entry =
                    Entry { format: FORMAT, created_ms: old.created_ms + 1, stop: None, ..entry.clone() };
                self.store_entries(
                    handle.leadership,
                    &[&old, &*entry].map(|one| (one.topic_id(), Some(one))),
                )
                .await?;
            }
            return Ok(true);
        }
        if !has_own && entry.metadata.is_some() {
            return Err(Failure::Gone);
        }
        Ok(false)
    }

    /// Returns the tables in the store that `__tables` lacks. Their files stay, and nothing serves them.
    pub(crate) async fn unknown_tables(&self) -> Result<Vec<Deletion>, Failure> {
        let prefix = format!("{}{FOLDER}", self.prefix());
        let objects = self.files.store.list(&prefix).await?;
        let metadata = objects.iter().filter(|object| names::is_metadata(&object.key));
        let folders: SortedSet<_> =
            metadata.filter_map(|object| object.key.strip_prefix(&prefix)?.split('/').next()).collect();
        let known: SortedSet<_> = self.catalog.entries().iter().map(|entry| entry.source_id()).collect();
        let unknown = folders.iter().filter_map(|folder| {
            let (topic, id) = folder.rsplit_once('-')?;
            let id = Some(TopicId(id.parse().ok()?)).filter(|id| !known.contains(id))?;
            Some(Deletion {
                reason: Reason::Unserved,
                topic: topic.into(),
                topic_id: id,
                extent: Extent::Rows(0),
            })
        });
        Ok(unknown.collect())
    }

    /// Loads a table, and infers its mode (append or upsert) from its partitioning.
    async fn load_any(&self, location: &str, url: &str) -> Result<Table, Failure> {
        let metadata = self.files.metadata(url).await?;
        let is_upsert = Table::new(metadata.clone(), TableMode::Upsert).is_ok();
        self.files
            .load(location, metadata, if is_upsert { TableMode::Upsert } else { TableMode::Append })
            .await
    }

    /// Returns an adopted table's progress with its leader epochs lowered, or `None` if no change is needed. A single
    /// node that is started from a backup reuses the epochs that followed the backup, which would hide that it has lost
    /// records. Fetching with an earlier epoch makes the leader report the offset at which its log diverges.
    pub(crate) fn without_reused_epochs(&self, topic_id: TopicId, table: &Table) -> Option<Progress> {
        let image = self.cluster.image();
        // A cluster of several nodes is restored by a recovery of the quorum, which raises the epochs and so reuses
        // none.
        if image.state.brokers().len() > 1 || table.metadata.last_updated_ms >= self.started.0 {
            return None;
        }
        let before = Progress::of(&table.metadata.properties)?;
        let mut progress = before.clone();
        for (position, partition) in
            progress.positions.iter_mut().zip(image.state.topic(topic_id)?.partitions.values())
        {
            *position = position.before(partition.leader_epoch);
        }
        (progress != before).then_some(progress)
    }
}

/// Keeps the metadata files that may be adopted, and sorts the newest last. In the folder `own`, a file qualifies if
/// its version is above `known`. In another folder, a file qualifies if its version is above 0, the folder sorts after
/// `latest` by [`succession`], and `is_replaced` is false.
fn keep_newer(newer: &mut Vec<&Object>, (own, known): (&str, u64), is_replaced: bool, latest: Option<&str>) {
    newer.retain(|object| match folder_of(object) {
        folder if folder == own => names::version(&object.key) > Some(known),
        folder => {
            Some(succession(folder)) > latest.map(succession)
                && names::version(&object.key) > Some(0)
                && !is_replaced
        }
    });
    newer.sort_by_key(|object| (succession(folder_of(object)), names::version(&object.key), object.modified));
}

/// Returns the key of the table folder that contains this metadata file.
pub(crate) fn folder_of(object: &Object) -> &str {
    object.key.rsplit_once("/metadata/").map_or("", |(folder, _)| folder)
}

/// Whether the table's last commit is a merge. A merge adds no rows, so it need not be adopted. Adopting it would also
/// be unsafe: its files carry an earlier version, so a deposed committer may delete them as garbage.
fn ends_with_merge(table: &Table) -> bool {
    table.metadata.current().is_some_and(|snapshot| {
        names::version(&snapshot.manifest_list) == Some(table.version())
            && snapshot.summary.get("operation").is_some_and(|operation| operation == "replace")
    })
}

#[cfg(test)]
mod tests {
    use chronik_types::Millis;

    use super::*;

    /// A metadata file: its folder, its version, and when it was written.
    type File = (&'static str, u64, i64);

    /// Returns the positions in `files` of those that the table in `r2` at version 5 may adopt, the newest last.
    fn adoptable(files: &[File], is_replaced: bool, latest: &str) -> Vec<usize> {
        let object = |&(folder, version, modified): &File| Object {
            key: names::Namer::new(&format!("t/{folder}"), version, 0).metadata(b"{}"),
            size_bytes: 2,
            modified: Millis(modified),
        };
        let objects: Vec<_> = files.iter().map(object).collect();
        let mut newer = objects.iter().collect();
        keep_newer(&mut newer, ("t/r2", 5), is_replaced, Some(latest));
        newer.into_iter().map(|kept| objects.iter().position(|one| one == kept).unwrap()).collect()
    }

    #[test]
    fn only_a_later_version_or_a_commit_of_an_unknown_successor_is_adopted() {
        // The file, whether the table has been replaced, and the newest folder that the catalog knows.
        for case @ (file, is_replaced, latest, expected) in [
            (("r2", 5, 0), false, "r2", false),
            (("r2", 6, 0), false, "r2", true),
            (("r2", 6, 0), true, "r3", true),
            (("first", 9, 0), false, "r2", false),
            (("r1", 9, 0), false, "r2", false),
            (("r3", 0, 0), false, "r2", false),
            (("r3", 1, 0), false, "r2", true),
            (("r3", 1, 0), false, "r3", false),
            (("r4", 1, 0), true, "r3", false),
        ] {
            assert_eq!(adoptable(&[file], is_replaced, latest).len(), usize::from(expected), "{case:?}");
        }
    }

    #[test]
    fn states_are_ranked_by_table_then_by_version_then_by_time() {
        let files = [("r3", 1, 10), ("r2", 7, 30), ("r2", 7, 20), ("r2", 6, 40)];
        assert_eq!(adoptable(&files, false, "r2"), [3, 2, 1, 0]);
    }
}
