//! Writes the rows that have Debezium's placeholders again, with the values of their earlier versions.
//!
//! A small event can stand for a large row. So rows are read in batches, and a batch that does not fit is halved.

use std::sync::Arc;

use chronik_runtime::owner::Party;
use chronik_table::changes::{Patch, Scope, Source};
use chronik_table::columns;
use chronik_table::manifest::{Content, DataFile};
use chronik_table::progress::Progress;
use chronik_table::rows::Rows;
use chronik_table::upsert::{self, Key, Warning, placeholders};
use chronik_types::{SortedMap, SortedSet};

use super::{Place, Targets, Upsert};
use crate::Failure;
use crate::ingest::SERVICE;
use crate::output::Output;

/// Where some keys had their rows before the round.
pub(super) type OldRows = SortedMap<(Scope, Key), Option<Place>>;

/// Returns the keys whose rows `patches` need.
pub(super) fn old_rows(patches: &[Patch]) -> OldRows {
    let sources = patches.iter().flat_map(|patch| &patch.columns);
    let keys =
        sources.filter_map(|(_, source)| if let Source::Old(key) = source { Some(*key) } else { None });
    keys.chain(patches.iter().map(|patch| patch.key)).map(|key| (key, None)).collect()
}

/// A [`Patch`] whose rows are located.
#[derive(Clone)]
struct Located {
    row: Place,
    columns: Vec<(String, Sources)>,
}

#[derive(Clone, Copy)]
struct Sources {
    /// The key's row before the round. It has the value if the table has read this record before.
    replaced: Option<Place>,
    earlier: Option<Place>,
}

impl Located {
    fn new(patch: &Patch, targets: &Targets<'_>, old_rows: &OldRows) -> Located {
        let replaced =
            old_rows[&patch.key].filter(|(at, _)| targets.all[*at].file.partition == Some(patch.row.0));
        let sources = |source: &Source| match source {
            Source::New(row) => Sources { replaced: None, earlier: Some(targets.place(*row)) },
            Source::Old(key) => Sources { replaced, earlier: old_rows[key] },
            Source::Unknown => Sources { replaced, earlier: None },
        };
        let columns = patch.columns.iter().map(|(name, source)| (name.clone(), sources(source))).collect();
        Located { row: targets.place(patch.row), columns }
    }

    fn places(&self) -> impl Iterator<Item = Place> {
        self.columns.iter().flat_map(|(_, it)| [it.replaced, it.earlier]).flatten().chain([self.row])
    }
}

/// Returns the patched rows, and whether all their values were known. `read` has the rows at the sorted `places`.
fn fill(columns: &columns::Columns, batch: Vec<Located>, places: &[Place], read: &Rows) -> (Rows, bool) {
    assert_eq!(read.count(), places.len(), "each place is a row");
    let offsets = upsert::integers(columns, read, columns::OFFSET);
    let index = |place: Place| places.partition_point(|other| *other < place);
    let mut rows = Rows::default();
    let mut is_complete = true;
    for patch in batch {
        let row = index(patch.row);
        let candidates = |(name, sources): (String, Sources)| {
            let replayed = sources.replaced.map(index).filter(|old| offsets[*old] >= offsets[row]);
            (name, replayed.into_iter().chain(sources.earlier.map(index)).collect())
        };
        let sources: Vec<_> = patch.columns.into_iter().map(candidates).collect();
        is_complete &= placeholders::fill(columns, (read, row), &sources, &mut rows);
    }
    (rows, is_complete)
}

impl Upsert<'_> {
    /// Returns the files with the complete rows for `patches`, which are sorted by their partitions.
    pub(super) async fn patch(
        &self,
        targets: &Targets<'_>,
        mut patches: &[Patch],
        old_rows: &OldRows,
        progress: &mut Progress,
    ) -> Result<Vec<DataFile>, Failure> {
        let mut output = Output::new(self.tables, self.table, Content::Data);
        let bytes_max = self.tables.rows_bytes_max();
        let mut count_max = patches.len();
        while let Some(partition) = patches.first().map(|patch| patch.row.0) {
            let _kept = self.tables.cluster.budget.keep(Party::Service(SERVICE), 2 * bytes_max);
            let count = patches.partition_point(|patch| patch.row.0 == partition).min(count_max);
            let batch: Vec<_> =
                patches[..count].iter().map(|patch| Located::new(patch, targets, old_rows)).collect();
            let places = Vec::from_iter(batch.iter().flat_map(Located::places).collect::<SortedSet<_>>());
            let Some(read) =
                self.read(targets, &places, if count == 1 { usize::MAX } else { bytes_max }).await?
            else {
                count_max = count / 2;
                continue;
            };
            if read.size_bytes() < bytes_max / 4 {
                count_max = count_max.max(2 * count);
            }
            let columns = Arc::clone(self.columns);
            let (rows, is_complete) =
                self.tables.files.compute(move || fill(&columns, batch, &places, &read)).await;
            if !is_complete {
                progress.warn_of(Warning::UnavailableValue);
            }
            output.write(Some(partition), self.columns, rows).await?;
            patches = &patches[count..];
        }
        output.finish().await
    }

    /// Returns the rows at the sorted `places`, unless they take `bytes_max`.
    async fn read(
        &self,
        targets: &Targets<'_>,
        places: &[Place],
        bytes_max: usize,
    ) -> Result<Option<Rows>, Failure> {
        let mut rows = Rows::default();
        for same in places.chunk_by(|one, next| one.0 == next.0) {
            let positions = same.iter().map(|(_, position)| *position).collect();
            let file = targets.all[same[0].0].file;
            let mut scan = self.tables.files.scan(file, self.columns, positions).await?.inverted();
            while scan.fill(&mut rows, bytes_max).await? {
                if rows.size_bytes() >= bytes_max {
                    return Ok(None);
                }
            }
        }
        Ok(Some(rows))
    }
}
