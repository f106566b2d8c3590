//! Erases rows of an append table: each file that has one is written again without them, in one commit.
//!
//! The old files go when the earlier snapshots have expired. The sweep that deletes them completes the erasure.

use std::sync::Arc;

use chronik_calls::table::{Erased, Selection};
use chronik_config::TableMode;
use chronik_runtime::owner::Party;
use chronik_table::filter::{Filter, Match};
use chronik_table::manifest::Content;
use chronik_table::rebuild::Origin;
use chronik_table::removals::{Erasure, Offsets, Removals};
use chronik_table::rows::Rows;
use chronik_table::table::{Change, Table};

use crate::ingest::SERVICE;
use crate::output::Output;
use crate::{Failure, Tables};

struct Search {
    filter: Filter,
    /// The least that a row must match to be erased.
    threshold: Match,
    offsets: Offsets,
    erased: Erased,
}

impl Search {
    fn erases(&mut self, rows: &Rows, row: usize) -> bool {
        let found = self.filter.test(rows, row);
        if found < self.threshold {
            self.erased.undecoded += u64::from(found == Match::Undecoded);
            return false;
        }
        if let Some(origin) = Origin::of(&self.filter.columns, rows, row) {
            self.offsets.insert(origin.partition, origin.offset);
        }
        self.erased.rows += 1;
        true
    }
}

impl Tables {
    /// Returns the change that erases the selected rows, if there are any.
    pub(crate) async fn erase(
        &self,
        table: &Table,
        selection: &Selection,
    ) -> Result<(Erased, Option<Change>), Failure> {
        if table.mode != TableMode::Append {
            return Err(Failure::NotAppend);
        }
        let mut removals = Removals::of(&table.metadata.properties)?;
        let mut search = Search {
            filter: Filter::new(&table.columns, &selection.conditions)?,
            threshold: if selection.includes_undecoded { Match::Undecoded } else { Match::Yes },
            offsets: self.files.removed(table).await?.erased,
            erased: Erased::default(),
        };
        let columns = Arc::clone(&search.filter.columns);
        let deletes = table.deletes()?;
        let bytes_max = self.rows_bytes_max();
        let _kept = self.cluster.budget.keep(Party::Service(SERVICE), bytes_max);
        let mut output = Output::new(self, table, Content::Data);
        let mut change = Change::default();
        for entry in table.data_files() {
            let before = search.erased.rows;
            let left_out;
            (search, left_out) =
                self.files.leave_out((entry, &deletes), &columns, search, Search::erases).await?;
            if search.erased.rows == before || selection.is_dry_run {
                continue;
            }
            let mut scan = self.files.scan(&entry.file, &table.columns, left_out).await?;
            let mut rows = Rows::default();
            while scan.fill(&mut rows, bytes_max).await? {
                output.write(entry.file.partition, &table.columns, std::mem::take(&mut rows)).await?;
            }
            change.removed.extend(deletes.own(entry).iter().chain([entry]).map(|one| one.file.path.clone()));
        }
        if change.removed.is_empty() {
            return Ok((search.erased, None));
        }
        change.added = output.finish().await?;
        removals.erasure = Some(self.store_erased(table, search.offsets).await?);
        change.properties = removals.properties();
        Ok((search.erased, Some(change)))
    }

    /// Writes the offsets of all erased rows, for the next commit to `table`.
    pub(crate) async fn store_erased(&self, table: &Table, mut erased: Offsets) -> Result<Erasure, Failure> {
        let encode = move || {
            erased.shrink();
            erased.encode()
        };
        let bytes = self.files.compute(encode).await;
        let offsets = table.namer(self.env().random()).erased(&bytes);
        self.files.put(vec![(offsets.clone(), bytes)]).await?;
        let erased_ms = self.env().now().0.max(table.metadata.last_updated_ms + 1);
        Ok(Erasure { offsets, sequence: table.metadata.last_sequence_number + 1, erased_ms })
    }
}
