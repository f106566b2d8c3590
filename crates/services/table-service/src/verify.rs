//! Compares a table with its topic: reads all its files, and the newest records that it should reflect.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_calls::table::Verdict;
use chronik_client::offsets::{EARLIEST, Lookup};
use chronik_client::route::TopicRef;
use chronik_client::topic_client::Retry;
use chronik_config::{BadRecords, TableConfig, TableMode};
use chronik_table::columns;
use chronik_table::maintenance;
use chronik_table::progress::{Position, Progress};
use chronik_table::rows::Rows;
use chronik_table::table::Table;
use chronik_table::upsert::{Hasher, Key, Replacements};
use chronik_types::{Offset, PartitionIndex};

use crate::ingest::Ingest;
use crate::{Entry, Failure, Tables, config_of};

/// The most offsets that are compared, of all partitions together.
const OFFSETS_MAX: i64 = 1_000_000;
const EXAMPLES_MAX: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(10);

/// The rows that a table should have of one partition.
struct Expected {
    /// The offsets that are compared.
    from: Offset,
    next: Offset,
    /// Ascending, each with whether its row was seen.
    rows: Vec<(Offset, bool)>,
    replacements: Replacements,
}

/// A comparison that is under way.
struct Comparison {
    partitions: BTreeMap<i64, Expected>,
    /// Whether the table may have rows that the topic has no record for any more.
    is_compacted: bool,
    verdict: Verdict,
}

impl Tables {
    pub(crate) async fn verify(
        &self,
        table: &Arc<Table>,
        entry: &Entry,
        progress: &Progress,
    ) -> Result<Verdict, Failure> {
        let image = self.cluster.image();
        let config = config_of(&image.state, entry.topic_id());
        let topic =
            image.state.topic(entry.topic_id()).map(|topic| self.cluster.topic_config(&image, &topic.name));
        let hasher = Hasher::new(self.env().random());
        let is_compacted = topic.as_ref().is_some_and(|topic| topic.cleanup_compact);
        let mut comparison =
            Comparison { partitions: BTreeMap::new(), is_compacted, verdict: Verdict::default() };
        if topic.is_some() {
            self.read_expected(&mut comparison, (table, &config), (entry, progress), hasher).await?;
        }
        let deletes = table.deletes()?;
        let partition = table.columns.own(columns::PARTITION)?;
        let offset = table.columns.own(columns::OFFSET)?;
        let key = table.columns.own(columns::KEY)?;
        for data in table.data_files() {
            let deleted = self.files.deleted(&data.file, &deletes.all(data)).await?;
            let mut scan = self.files.scan(&data.file, &table.columns, deleted).await?;
            while let Some(rows) = scan.next().await? {
                let mode = table.mode;
                let compare = move || {
                    let keys = if mode == TableMode::Upsert { hasher.keys(&rows, key) } else { Vec::new() };
                    comparison.add(&rows, [partition, offset], &keys);
                    comparison
                };
                comparison = self.files.compute(compare).await;
            }
        }
        let Comparison { partitions, mut verdict, .. } = comparison;
        for (index, expected) in partitions.iter().filter(|_| config.retention_ms.is_none()) {
            for (offset, _) in expected.rows.iter().filter(|(_, is_seen)| !is_seen) {
                differ(&mut verdict, *index, *offset, "has no row");
            }
        }
        let unreferenced = self.unreferenced(table, entry).await?;
        let now = self.env().now();
        let orphans = unreferenced
            .iter()
            .filter(|one| maintenance::is_garbage(&one.key, one.modified, table.version(), now));
        Ok(Verdict { files: table.entries().count() as u64, orphans: orphans.count() as u64, ..verdict })
    }

    /// Reads the newest records below the table's next offsets, and notes which of them should have a row.
    async fn read_expected(
        &self,
        comparison: &mut Comparison,
        (table, config): (&Table, &TableConfig),
        (entry, progress): (&Entry, &Progress),
        hasher: Hasher,
    ) -> Result<(), Failure> {
        let indexes = (0..progress.positions.len() as i32).map(PartitionIndex);
        let all: Vec<_> =
            indexes.clone().map(|index| TopicRef::Id(entry.topic_id()).partition(index)).collect();
        let starts = self.client.offsets(&all, Lookup::at(EARLIEST), Retry::within(TIMEOUT)).await;
        let mut from = Progress::default();
        let mut ends = VecDeque::new();
        for ((index, position), start) in indexes.zip(&progress.positions).zip(starts) {
            let start = start
                .map_err(|error| Failure::Topic(format!("partition {index} cannot be read: {error}")))?;
            let first = Offset(position.next.0 - OFFSETS_MAX / all.len() as i64).max(start);
            from.positions.push(Position::at(first));
            ends.extend((first < position.next).then_some((index, position.next)));
        }
        let config = TableConfig {
            bad_records: if config.bad_records == BadRecords::Skip {
                BadRecords::Skip
            } else {
                BadRecords::Row
            },
            ..config.clone()
        };
        let topic = (entry.topic_id(), &entry.topic.as_str().into());
        let mut ingest = Ingest::new(self, topic, (table, &config), (from.clone(), hasher), None);
        ingest.read(ends).await?;
        let (_, mut batch) = ingest.finish().await?;
        if let Some(problem) = ingest.problem {
            return Err(Failure::Topic(problem));
        }
        for (index, (first, position)) in (0..).zip(from.positions.iter().zip(&progress.positions)) {
            let mut changes = batch.changes.remove(&PartitionIndex(index)).unwrap_or_default();
            let offsets =
                batch.offsets.as_mut().and_then(|all| all.remove(&PartitionIndex(index))).unwrap_or_default();
            changes.truncate(offsets.partition_point(|offset| *offset < position.next));
            comparison.verdict.records += changes.len() as u64;
            let from = first.next;
            let next = position.next;
            let expect = move || {
                let replacements = Replacements::of(&changes);
                let rows = offsets.into_iter().zip(&changes).filter(|(_, (_, has_row))| *has_row).zip(0..);
                let live = rows.filter(|(_, row)| replacements.dead.binary_search(row).is_err());
                Expected {
                    from,
                    next,
                    rows: live.map(|((offset, _), _)| (offset, false)).collect(),
                    replacements,
                }
            };
            comparison.partitions.insert(index.into(), self.files.compute(expect).await);
        }
        Ok(())
    }
}

impl Comparison {
    /// `keys` is empty for an append table.
    fn add(&mut self, rows: &Rows, [partition, offset]: [columns::ColumnId; 2], keys: &[Key]) {
        self.verdict.rows += rows.count() as u64;
        for ((row, index), (_, offset)) in rows.integers(partition).zip(rows.integers(offset)) {
            let Some(expected) = self.partitions.get_mut(&index) else { continue };
            let offset = Offset(offset);
            let problem = match expected.rows.binary_search_by_key(&offset, |(own, _)| *own) {
                Ok(at) if std::mem::replace(&mut expected.rows[at].1, true) => "has more than one row",
                Ok(_) => continue,
                Err(_) if offset >= expected.next => "has a row, but is beyond the table's next offset",
                Err(_) if keys.get(row).is_some_and(|key| expected.replacements.replaces(*key)) => {
                    "has a row, although a later record has replaced it"
                }
                Err(_) if offset >= expected.from && !self.is_compacted => {
                    "has a row, but no committed record"
                }
                Err(_) => continue,
            };
            differ(&mut self.verdict, index, offset, problem);
        }
    }
}

fn differ(verdict: &mut Verdict, index: i64, offset: Offset, problem: &str) {
    verdict.differences += 1;
    if verdict.examples.len() < EXAMPLES_MAX {
        verdict.examples.push(format!("offset {offset} of partition {index} {problem}"));
    }
}
