//! Background jobs that run concurrently with a table's ingestion: merging files, and sweeping unreferenced files.
//!
//! A table has one job at a time, and a merge is committed or given up before the next job begins. So a sweep never
//! sees the files of a merge that may still be committed.

use std::sync::Arc;

use chronik_runtime::owner::Party;
use chronik_runtime::store::Object;
use chronik_table::manifest::{Content, DataFile, Entry};
use chronik_table::removals::{Erasure, Removals};
use chronik_table::rows::Rows;
use chronik_table::table::{Change, Deletes, Table};
use chronik_table::{maintenance, names};
use chronik_types::permit::{Extent, Reason};
use chronik_types::{Millis, SortedSet};
use futures_util::future::try_join_all;

use crate::files::CONCURRENT_REQUESTS;
use crate::ingest::SERVICE;
use crate::output::Output;
use crate::{Failure, Tables};

impl Tables {
    /// Writes the live rows of each group of `source`'s data files to a file for `target`, which may be the same table.
    pub(crate) async fn rewrite(
        &self,
        (source, deletes): (&Table, &Deletes),
        groups: &[Vec<Arc<Entry>>],
        target: &Table,
    ) -> Result<Vec<DataFile>, Failure> {
        let bytes_max = self.rows_bytes_max();
        let _kept = self.cluster.budget.keep(Party::Service(SERVICE), bytes_max);
        let mut output = Output::new(self, target, Content::Data);
        for group in groups {
            let partition = group[0].file.partition;
            let mut rows = Rows::default();
            for entry in group {
                assert_eq!(entry.file.partition, partition, "a merged file has the rows of one partition");
                let own = if chronik_types::planted!(MergeWithoutDeletes) {
                    Vec::new()
                } else {
                    deletes.all(entry)
                };
                let deleted = self.files.deleted(&entry.file, &own).await?;
                let mut scan = self.files.scan(&entry.file, &source.columns, deleted).await?;
                while scan.fill(&mut rows, bytes_max).await? {
                    if rows.size_bytes() >= bytes_max {
                        output.write(partition, &source.columns, std::mem::take(&mut rows)).await?;
                    }
                }
            }
            output.write(partition, &source.columns, rows).await?;
            output.close().await?;
        }
        output.finish().await
    }

    /// Merges each group of files, and returns the change that replaces them.
    pub(crate) async fn merge(&self, table: &Table, groups: &[Vec<Arc<Entry>>]) -> Result<Change, Failure> {
        let deletes = table.deletes()?;
        let added = self.rewrite((table, &deletes), groups, table).await?;
        let replaced = groups.iter().flatten().flat_map(|entry| deletes.own(entry).iter().chain([entry]));
        let removed = replaced.map(|entry| entry.file.path.clone()).collect();
        Ok(Change { added, removed, keeps_rows: true, ..Change::default() })
    }

    /// Returns the objects in a table's folder to which neither a snapshot nor `entry` refers.
    pub(crate) async fn unreferenced(
        &self,
        table: &Arc<Table>,
        entry: &crate::Entry,
    ) -> Result<Vec<Object>, Failure> {
        let metadata = &table.metadata;
        let mut objects = self.files.list(&metadata.location).await?;
        let name = |path: &str| names::file_name(path).to_owned();
        let own = metadata.former_files().chain(entry.metadata.as_deref()).chain(entry.secret.as_deref());
        let lists = metadata.snapshots.iter().map(|snapshot| snapshot.manifest_list.as_str());
        let manifests = table.manifests.iter().map(|manifest| manifest.listed.path.as_str());
        let live = table.entries().map(|entry| entry.file.path.as_str());
        let mut named: SortedSet<_> = own.chain(lists).chain(manifests).chain(live).map(name).collect();
        named.extend(Removals::of(&metadata.properties)?.erasure.map(|erasure| name(&erasure.offsets)));
        for snapshots in metadata.snapshots.chunks(CONCURRENT_REQUESTS) {
            let lists =
                try_join_all(snapshots.iter().map(|one| self.files.manifest_list(&one.manifest_list)))
                    .await?;
            let unread: Vec<_> =
                lists.into_iter().flatten().filter(|listed| named.insert(name(&listed.path))).collect();
            for some in unread.chunks(CONCURRENT_REQUESTS) {
                let manifests =
                    try_join_all(some.iter().map(|listed| self.files.manifest(table, listed.clone())))
                        .await?;
                named.extend(
                    manifests.iter().flat_map(|one| &one.entries).map(|entry| name(&entry.file.path)),
                );
            }
        }
        // An outside catalog looks after its own metadata.
        let is_catalog_metadata = |key: &str| entry.outside.is_some() && names::is_metadata(key);
        objects.retain(|object| {
            !named.contains(names::file_name(&object.key)) && !is_catalog_metadata(&object.key)
        });
        Ok(objects)
    }

    /// Deletes the files of expired snapshots, and those of commits that have failed. Returns whether the sweep was
    /// permitted and has left no file with erased rows.
    pub(crate) async fn sweep(&self, table: &Arc<Table>, entry: &crate::Entry) -> Result<bool, Failure> {
        if entry.keeps_files(&table.metadata) {
            return Ok(false);
        }
        let Some(permit) = self.permit(crate::deletion(Reason::Obsolete, entry, Extent::Rows(0))) else {
            return Ok(false);
        };
        let version = if chronik_types::planted!(SweepUndecidedFiles) { u64::MAX } else { table.version() };
        let mut objects = self.unreferenced(table, entry).await?;
        let is_garbage =
            |object: &Object, now| maintenance::is_garbage(&object.key, object.modified, version, now);
        // The files of other engines become garbage only with time.
        objects.retain(|object| is_garbage(object, Millis(i64::MAX)));
        let (garbage, young): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(|one| is_garbage(one, self.cluster.clocks.expiry_time(self.env())));
        self.files.delete(&garbage, &permit).await?;
        let sequences = table.metadata.snapshots.iter().map(|snapshot| snapshot.sequence_number);
        let erasure = Removals::of(&table.metadata.properties)?.erasure;
        Ok(erasure.is_none_or(|erasure| is_complete(&erasure, sequences, &young)))
    }
}

/// Whether the snapshots with these sequence numbers, and the `unswept` objects, are all free of the erased rows.
fn is_complete(erasure: &Erasure, mut sequences: impl Iterator<Item = i64>, unswept: &[Object]) -> bool {
    sequences.all(|sequence| sequence >= erasure.sequence)
        && unswept.iter().all(|object| object.modified.0 > erasure.erased_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_erasure_is_complete_once_no_snapshot_or_unswept_file_is_from_before_it() {
        let erasure = Erasure { offsets: String::new(), sequence: 5, erased_ms: 100 };
        let object =
            |modified: &i64| Object { key: String::new(), size_bytes: 1, modified: Millis(*modified) };
        let cases: [(&[i64], &[i64], bool); 4] =
            [(&[5, 6], &[], true), (&[4, 5], &[], false), (&[5], &[101], true), (&[5], &[101, 100], false)];
        for case @ (sequences, modified, expected) in cases {
            let unswept: Vec<_> = modified.iter().map(object).collect();
            assert_eq!(is_complete(&erasure, sequences.iter().copied(), &unswept), expected, "{case:?}");
        }
    }
}
