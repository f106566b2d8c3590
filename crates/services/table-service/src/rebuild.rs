//! Writes a table anew, from its topic and from those old rows whose records the topic no longer has.
//!
//! The ordinary rounds fill a *staged* table, whose files are in the store and whose metadata is only in memory. It is
//! compared with the old table. If the client has accepted all that differs, one commit replaces all files and the
//! schema. Until then readers see the old table, and a failure changes nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_calls::table::{Rebuilt, Rewrite};
use chronik_client::offsets::EARLIEST;
use chronik_config::{TableConfig, TableMode};
use chronik_runtime::owner::Party;
use chronik_table::columns::{Columns, ERROR, OFFSET, PARTITION};
use chronik_table::convert::Converter;
use chronik_table::diff::{self, Tally};
use chronik_table::manifest::Content;
use chronik_table::progress::{Position, Progress};
use chronik_table::rebuild::{ORIGIN, Origin, Pass, Replay};
use chronik_table::rows::Rows;
use chronik_table::table::{Change, Table};
use chronik_table::upsert::Warning;
use chronik_table::upsert::placeholders::UNAVAILABLE;
use chronik_types::{Offset, PartitionIndex};
use parking_lot::Mutex;

use crate::ingest::SERVICE;
use crate::output::Output;
use crate::status::Handle;
use crate::upsert::KeyCache;
use crate::{Failure, Tables};

/// How many of each partition's last offsets are searched for the newest record.
const SURVEY_OFFSETS: i64 = 1000;
const TIMEOUT: Duration = Duration::from_secs(10);

struct Rebuild<'a> {
    tables: &'a Tables,
    handle: &'a Handle,
    old: &'a Table,
    before: &'a Progress,
    config: &'a TableConfig,
    staged: Arc<Table>,
    replay: Arc<Mutex<Replay>>,
}

/// Chooses the old rows that stay.
struct Choice {
    replay: Arc<Mutex<Replay>>,
    columns: Arc<Columns>,
    /// The logs' starts for an upsert table, and none for an append table.
    starts: Vec<Offset>,
    /// Whether the records that are read again need values that only their old rows have.
    has_placeholders: bool,
    /// The number of such rows, which the replay replaces.
    lent: u64,
}

impl Choice {
    fn drops(&mut self, rows: &Rows, row: usize) -> bool {
        let Some(origin) = Origin::of(&self.columns, rows, row) else { return false };
        let replay = self.replay.lock();
        let start = self.starts.get(origin.partition.0 as usize);
        match replay.has_read(&origin) {
            _ if start.is_some_and(|start| origin.offset < *start) => false,
            true => !self.has_placeholders,
            // Compaction has removed the record, so a later one has replaced or deleted the row of an upsert table.
            false => start.is_some() && !replay.has_diverged_at(&origin),
        }
    }

    fn count_lent(&mut self, rows: &Rows) {
        let replay = self.replay.lock();
        let origins = (0..rows.count()).filter_map(|row| Origin::of(&self.columns, rows, row));
        self.lent += origins.filter(|origin| replay.has_read(origin)).count() as u64;
    }
}

impl Tables {
    /// Returns the change that replaces all of a table, unless `rewrite` does not allow that.
    pub(crate) async fn rebuild(
        &self,
        handle: &Handle,
        old: &Arc<Table>,
        config: &TableConfig,
        (before, rewrite): (&Progress, &Rewrite),
    ) -> Result<(Rebuilt, Option<Change>), Failure> {
        if before.warns_of(Warning::Replaying) {
            return Err(Failure::Interrupted);
        }
        old.deletes()?;
        let replay = Arc::new(Mutex::new(Replay::new(before.clone(), self.files.removed(old).await?)));
        let mut rebuild =
            Rebuild { tables: self, handle, old, before, config, staged: Arc::clone(old), replay };
        rebuild.clear(Arc::new(old.columns.anew(&config.excluded, &rewrite.retyped)?)).await?;
        if !rewrite.retyped.is_empty() {
            rebuild.take_newest_types().await?;
        }
        let (mut progress, kept_rows) = rebuild.fill().await?;
        let new = Arc::clone(&rebuild.staged);
        let [old_tally, new_tally] = self.tally([old, &new]).await?;
        // The old positions have the epochs by which a leader tells whether the old rows were of this log.
        rebuild.read(Pass::Survey, before.clone(), &before.next_offsets()).await?;
        progress.inherit_warnings(before, [&old.columns, &new.columns], &new_tally, kept_rows > 0);
        if config.unwraps_debezium && old.mode == TableMode::Upsert {
            progress.warn_of_unfollowed([&old.columns, &new.columns], &new_tally);
        }
        // A later round may have replaced the row that an earlier one has warned of, and a kept row has no round.
        if progress.upserts.has_placeholders {
            progress.end_warning(Warning::UnavailableValue);
            if self.lacks_values(&new).await? {
                progress.warn_of(Warning::UnavailableValue);
            }
        }
        let mut differences = diff::describe((&old.columns, &old_tally), (&new.columns, &new_tally));
        if let Some(count) = differences.get_mut(diff::ROWS_COME).filter(|_| before.upserts.keys_move) {
            count.push_str(", which may be of keys that were deleted under another key schema");
        }
        let is_accepted =
            |subject| rewrite.accepted.as_ref().is_none_or(|accepted| accepted.contains(subject));
        let is_replaced = !rewrite.is_dry_run && differences.keys().all(is_accepted);
        let sums = new.sums();
        let rows = sums.records.saturating_sub(sums.position_deletes);
        let rebuilt = Rebuilt { rows, kept_rows, differences, is_replaced };
        if !is_replaced {
            // No sweep would take them before the next commit.
            let paths: Vec<String> = new.entries().map(|entry| entry.file.path.clone()).collect();
            for path in paths {
                self.files.store.delete(self.files.key(&path)?).await?;
            }
            return Ok((rebuilt, None));
        }
        let change = Change {
            columns: Some(Arc::clone(&new.columns)),
            added: new.entries().map(|entry| entry.file.clone()).collect(),
            properties: progress.properties(),
            ..old.emptied()
        };
        Ok((rebuilt, Some(change)))
    }

    /// Reads the old and the new table twice: for their offsets, and for the values at those that both have.
    async fn tally(&self, both: [&Table; 2]) -> Result<[Tally; 2], Failure> {
        let mut tallies = [Tally::default(), Tally::default()];
        for has_offsets in [false, true] {
            for table in both {
                let ids: Vec<_> =
                    [PARTITION, OFFSET].iter().flat_map(|name| table.columns.own(name)).collect();
                let columns =
                    if has_offsets { Arc::clone(&table.columns) } else { table.columns.select(&ids) };
                let deletes = table.deletes()?;
                for entry in table.data_files() {
                    let deleted = self.files.deleted(&entry.file, &deletes.all(entry)).await?;
                    let mut scan = self.files.scan(&entry.file, &columns, deleted).await?;
                    while let Some(rows) = scan.next().await? {
                        let columns = Arc::clone(&columns);
                        let add = move || {
                            let [own, other] = &mut tallies;
                            if has_offsets {
                                own.add(&columns, &rows, other);
                            } else {
                                own.note(&columns, &rows);
                            }
                            tallies
                        };
                        tallies = self.files.compute(add).await;
                    }
                }
                tallies.reverse();
            }
        }
        Ok(tallies)
    }

    /// Whether a live row lacks a value for which Debezium has sent a placeholder.
    async fn lacks_values(&self, table: &Table) -> Result<bool, Failure> {
        let errors = table.columns.own(ERROR)?;
        let deletes = table.deletes()?;
        for entry in table.data_files() {
            let deleted = self.files.deleted(&entry.file, &deletes.all(entry)).await?;
            let mut scan = self.files.scan(&entry.file, &table.columns.select(&[errors]), deleted).await?;
            while let Some(rows) = scan.next().await? {
                if rows.slices(errors).any(|(_, text)| String::from_utf8_lossy(text).contains(UNAVAILABLE)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

impl Rebuild<'_> {
    /// Fills the staged table. Returns its progress, and the number of rows that only the old table had.
    async fn fill(&mut self) -> Result<(Progress, u64), Failure> {
        let ends = self.before.next_offsets();
        let mut progress = self.before.anew();
        if self.old.mode == TableMode::Append {
            progress = self.read(Pass::Append, progress, &ends).await?;
            let kept_rows = self.carry(Vec::new(), &mut progress).await?;
            return Ok((progress, kept_rows));
        }
        self.read(Pass::Survey, progress.clone(), &ends).await?;
        let starts = self.starts().await?;
        let kept_rows = self.carry(starts.clone(), &mut progress).await?;
        // A log that no longer starts there has lost records whose rows were not kept.
        for (position, start) in progress.positions.iter_mut().zip(starts) {
            *position = Position::at(start);
        }
        Ok((self.read(Pass::Upsert, progress, &ends).await?, kept_rows))
    }

    async fn starts(&self) -> Result<Vec<Offset>, Failure> {
        let mut starts = Vec::new();
        for index in (0..self.before.positions.len() as i32).map(PartitionIndex) {
            let start = self.tables.client.offset(self.handle.topic_id, index, EARLIEST, TIMEOUT).await;
            starts.push(
                start.map_err(|code| Failure::Topic(format!("partition {index} cannot be read: {code}")))?,
            );
        }
        Ok(starts)
    }

    /// Gives the old columns that the staged table lacks the types of the newest record.
    async fn take_newest_types(&mut self) -> Result<(), Failure> {
        let start = Arc::clone(&self.staged.columns);
        let ends = self.before.next_offsets();
        let mut tails = self.before.anew();
        for ((position, end), first) in tails.positions.iter_mut().zip(&ends).zip(self.starts().await?) {
            *position =
                Some(Offset(end - SURVEY_OFFSETS)).filter(|it| *it > first).map_or(*position, Position::at);
        }
        self.read(Pass::Survey, tails, &ends).await?;
        let Some((index, offset)) = self.replay.lock().newest() else { return Ok(()) };
        let mut from = self.before.anew();
        let mut ends = vec![0; from.positions.len()];
        from.positions[index.0 as usize] = Position::at(offset);
        ends[index.0 as usize] = offset.next().0;
        self.read(Pass::Newest, from, &ends).await?;
        self.clear(Arc::new(self.staged.columns.complete(&start, &self.old.columns))).await
    }

    async fn clear(&mut self, columns: Arc<Columns>) -> Result<(), Failure> {
        self.stage(Change { columns: Some(columns), ..self.staged.emptied() }).await
    }

    async fn stage(&mut self, change: Change) -> Result<(), Failure> {
        let staged = Arc::clone(&self.staged);
        let replay = Arc::clone(&self.replay);
        let stage = move || {
            replay.lock().shrink();
            staged.stage(change)
        };
        self.staged = Arc::new(self.tables.files.compute(stage).await?);
        Ok(())
    }

    /// Makes rounds until each partition has reached its end. Fails if the topic loses records meanwhile.
    async fn read(&mut self, pass: Pass, mut progress: Progress, ends: &[i64]) -> Result<Progress, Failure> {
        self.replay.lock().begin(pass);
        let cache = KeyCache::new(self.tables);
        let all = (0..).map(PartitionIndex).zip(ends.iter().copied().map(Offset));
        let mut due: VecDeque<_> = all.filter(|(_, end)| *end > Offset::ZERO).collect();
        while !due.is_empty() {
            let table = (&*self.staged, self.config);
            let replay = Some(Arc::clone(&self.replay));
            let round = self.tables.ingest(self.handle, table, &cache, (progress, replay), due.clone());
            let round = Box::pin(round).await?;
            progress = round.progress;
            let losses = |one: &Progress| (one.missed_offsets, one.diverged_offsets);
            if losses(&progress) != losses(self.before) {
                return Err(Failure::Interrupted);
            }
            round.problem.map_or(Ok(()), |problem| Err(Failure::Topic(problem)))?;
            due.retain(|(index, _)| !round.reached.contains(index));
            self.stage(round.change).await?;
            cache.retain(Some(&self.staged));
        }
        Ok(progress)
    }

    /// Moves the old rows that stay into the staged table. Returns how many of them have no record.
    async fn carry(&mut self, starts: Vec<Offset>, progress: &mut Progress) -> Result<u64, Failure> {
        let Rebuild { tables, old, .. } = *self;
        let ids: Vec<_> = ORIGIN.iter().flat_map(|name| old.columns.own(name)).collect();
        let columns = old.columns.select(&ids);
        let mut choice = Choice {
            replay: Arc::clone(&self.replay),
            columns: Arc::clone(&columns),
            starts,
            has_placeholders: self.before.upserts.has_placeholders,
            lent: 0,
        };
        let deletes = old.deletes()?;
        let bytes_max = tables.rows_bytes_max();
        let _kept = tables.cluster.budget.keep(Party::Service(SERVICE), bytes_max);
        let mut converter = Converter::new(&self.staged.columns, self.config.clone());
        let mut output = Output::new(tables, &self.staged, Content::Data);
        let mut entries: Vec<_> = old.data_files().collect();
        entries.sort_by_key(|entry| (entry.file.partition, entry.sequence));
        for entry in entries {
            let left_out;
            (choice, left_out) =
                tables.files.leave_out((entry, &deletes), &columns, choice, Choice::drops).await?;
            if left_out.len() as u64 == entry.file.rows {
                continue;
            }
            let mut scan = tables.files.scan(&entry.file, &old.columns, left_out).await?;
            let mut rows = Rows::default();
            while scan.fill(&mut rows, bytes_max / 2).await? {
                let from = Arc::clone(&old.columns);
                let carry = move || {
                    choice.count_lent(&rows);
                    (converter.carry(&from, &rows), converter, choice)
                };
                (rows, converter, choice) = tables.files.compute(carry).await;
                output.write(entry.file.partition, converter.columns(), std::mem::take(&mut rows)).await?;
            }
        }
        progress.warn_of_rows(&converter);
        let added = output.finish().await?;
        let count: u64 = added.iter().map(|file| file.rows).sum();
        let mut change =
            Change { columns: Some(Arc::clone(converter.columns())), added, ..Change::default() };
        tables.retype(&self.staged, &mut change).await?;
        self.stage(change).await?;
        Ok(count - choice.lent)
    }
}
