//! Fuzzes what an outside catalog and other engines may write into a table. Nothing may panic while that is read, or
//! while the next commit is built on it.
//!
//! An input is a table's metadata in JSON, or a manifest list that is followed by its first manifest.

use std::sync::{Arc, LazyLock};

use chronik_config::TableMode;
use chronik_table::manifest::decode_list;
use chronik_table::metadata::{Metadata, Properties, Update};
use chronik_table::progress::Progress;
use chronik_table::table::{Change, Table};
use chronik_types::Millis;
use chronik_types::permit::Permit;

const AVRO_MAGIC: &[u8] = b"Obj\x01";
const NOW: Millis = Millis(1_900_000_000_000);

static EMPTY: LazyLock<Table> = LazyLock::new(|| {
    let metadata =
        Metadata::new("id".to_owned(), "s3://a/b".to_owned(), TableMode::Append, Properties::new(), NOW);
    Table::new(metadata, TableMode::Append).expect("a new table is valid")
});

pub(crate) fn run(bytes: &[u8]) {
    if bytes.starts_with(AVRO_MAGIC) {
        manifests(bytes);
    } else if let Ok(parsed) = Metadata::parse(bytes) {
        metadata(&parsed);
    }
}

fn metadata(metadata: &Metadata) {
    let _ = Progress::of(&metadata.properties).map(|progress| progress.properties());
    let expired = metadata.snapshots.first().map(|snapshot| snapshot.snapshot_id);
    let expired = expired.filter(|id| Some(*id) != metadata.current_snapshot_id);
    let _ = metadata
        .apply(
            &[Update::remove_snapshots(expired.into_iter().collect(), &Permit::for_own_log())],
            Some("file"),
            NOW,
        )
        .encode();
    for mode in [TableMode::Append, TableMode::Upsert] {
        if let Ok(table) = Table::new(metadata.clone(), mode) {
            let _ = table.prepare(Change::default(), NOW, 0);
        }
    }
}

fn manifests(bytes: &[u8]) {
    let second = bytes.windows(AVRO_MAGIC.len()).rposition(|start| start == AVRO_MAGIC).filter(|at| *at > 0);
    let (list, manifest) = bytes.split_at(second.unwrap_or(bytes.len()));
    let Some(listed) = decode_list(list).unwrap_or_default().into_iter().next() else { return };
    let Ok(manifest) = EMPTY.decode(listed, manifest) else { return };
    let mut table = EMPTY.clone();
    table.manifests.push(Arc::new(manifest));
    let _ = table.sums();
    if table.deletes().is_ok() {
        let removed = table.entries().map(|entry| entry.file.path.clone()).collect();
        let _ = table.prepare(Change { removed, ..Change::default() }, NOW, 0);
    }
}
