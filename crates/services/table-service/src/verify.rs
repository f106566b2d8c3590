//! Compares a table with its topic: reads all its files, and the newest records that it should reflect.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::table::Verdict;
use chronik_client::fetch::Read;
use chronik_client::offsets::EARLIEST;
use chronik_config::TableConfig;
use chronik_records::batch::Record;
use chronik_runtime::owner::Owner;
use chronik_table::convert::{Lookup, Schemas};
use chronik_table::maintenance;
use chronik_table::progress::Progress;
use chronik_table::table::Table;
use chronik_table::verify::{Comparison, Findings, Place};
use chronik_types::{ErrorCode, Name, Offset, PartitionIndex, TopicId};

use crate::ingest::SERVICE;
use crate::{Entry, Failure, SchemaLookup, Tables, config_of};

/// The most offsets that are compared, of all partitions together.
const OFFSETS_MAX: i64 = 1_000_000;
const TIMEOUT: Duration = Duration::from_secs(10);
const READ: Read = Read { bytes_max: 256 << 10, wait: Duration::from_millis(500), is_committed: true };
/// After so many fetches in a row without a record, a partition counts as unreadable.
const IDLE_FETCHES_MAX: usize = 20;

/// One of the two passes over records.
type Pass = fn(&mut Comparison, PartitionIndex, &Record<'_>, Schemas<'_>);

/// Feeds a comparison.
struct Verifier<'a> {
    tables: &'a Tables,
    topic: Name,
    topic_id: TopicId,
    schemas: SchemaLookup,
    /// `None` while a compute thread is working on it.
    comparison: Option<Box<Comparison>>,
}

fn unreadable(index: PartitionIndex, code: ErrorCode) -> Failure {
    Failure::Topic(format!("partition {index} cannot be read: {code}"))
}

impl Tables {
    pub(crate) async fn verify(
        &self,
        table: &Arc<Table>,
        entry: &Entry,
        progress: &Progress,
    ) -> Result<Verdict, Failure> {
        let image = self.cluster.image();
        let topic_id = entry.source_id();
        let topic: Name = entry.topic.as_str().into();
        let config = TableConfig { mode: Some(table.mode), ..config_of(&image.state, topic_id) };
        let removed = self.files.removed(table).await?;
        let settings =
            image.state.topic(topic_id).map(|topic| self.cluster.topic_config(&image, &topic.name));
        let is_compacted = settings.as_ref().is_some_and(|topic| topic.cleanup_compact);
        let schemas: SchemaLookup = match self.registry.clone() {
            Some(registry) => registry.schemas(Arc::clone(&topic), true).await.map_err(Failure::Topic)?,
            None => Arc::new(|_, _| Lookup::Opaque),
        };
        let comparison = Some(Box::new(Comparison::new(
            &table.columns,
            (config, progress.clone()),
            is_compacted,
            self.env().random(),
        )));
        let mut verifier = Verifier { tables: self, topic, topic_id, schemas, comparison };
        if settings.is_some() {
            verifier.note_records(progress).await?;
        }
        verifier.compare_rows(table).await?;
        let finish = move |comparison: &mut Comparison, _: Schemas<'_>| comparison.finish(&removed);
        let Findings { rows, records, differences, examples, incomplete, unchecked } =
            verifier.compute(finish).await;
        let unreferenced = if entry.keeps_files(&table.metadata) {
            Vec::new()
        } else {
            self.unreferenced(table, entry).await?
        };
        let now = self.env().now();
        let orphans = unreferenced
            .iter()
            .filter(|one| maintenance::is_garbage(&one.key, one.modified, table.version(), now));
        let files = table.entries().count() as u64;
        Ok(Verdict {
            files,
            rows,
            records,
            orphans: orphans.count() as u64,
            differences,
            examples,
            incomplete,
            unchecked,
        })
    }
}

impl Verifier<'_> {
    fn comparison(&mut self) -> &mut Comparison {
        self.comparison.as_mut().expect("the other thread has returned it")
    }

    async fn compute<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Comparison, Schemas<'_>) -> T + Send + 'static,
    ) -> T {
        let mut comparison = self.comparison.take().expect("the other thread has returned it");
        let schemas = Arc::clone(&self.schemas);
        let (result, comparison) =
            self.tables.files.compute(move || (work(&mut comparison, &*schemas), comparison)).await;
        self.comparison = Some(comparison);
        result
    }

    async fn log_start(&self, index: PartitionIndex) -> Result<Offset, Failure> {
        self.tables
            .client
            .offset(self.topic_id, index, EARLIEST, TIMEOUT)
            .await
            .map_err(|code| unreadable(index, code))
    }

    /// Reads the newest records below the table's next offsets.
    async fn note_records(&mut self, progress: &Progress) -> Result<(), Failure> {
        for (index, position) in (0..).map(PartitionIndex).zip(&progress.positions) {
            let end = position.next;
            let mut from = Offset(end.0 - OFFSETS_MAX / progress.positions.len() as i64)
                .max(self.log_start(index).await?);
            self.comparison().cover(index, from..end);
            while from < end {
                from = self
                    .read((index, from), |comparison, index, record, _| comparison.note(index, record))
                    .await?;
            }
        }
        Ok(())
    }

    async fn compare_rows(&mut self, table: &Table) -> Result<(), Failure> {
        let files = &self.tables.files;
        let deletes = table.deletes()?;
        for data in table.data_files() {
            let deleted = files.deleted(&data.file, &deletes.all(data)).await?;
            let mut scan = files.scan(&data.file, &table.columns, deleted).await?;
            while let Some(rows) = scan.next().await? {
                self.compute(move |comparison, _| comparison.add(rows)).await;
                while let Some(place) = self.comparison().next_wanted() {
                    let next = self.read(place, Comparison::compare).await?;
                    self.comparison().skip_to((place.0, next));
                }
            }
        }
        Ok(())
    }

    /// Fetches records at `from`, calls `pass` for each, and returns the offset after them.
    async fn read(&mut self, (index, from): Place, pass: Pass) -> Result<Offset, Failure> {
        for _ in 0..IDLE_FETCHES_MAX {
            let fetched = match self.tables.client.read(self.topic_id, index, from, READ, TIMEOUT).await {
                Ok(fetched) if fetched.next > from => fetched,
                Ok(_) => continue,
                Err(ErrorCode::OffsetOutOfRange) => {
                    let start = self.log_start(index).await?;
                    self.comparison().trim((index, start));
                    return if start > from {
                        Ok(start)
                    } else {
                        Err(unreadable(index, ErrorCode::OffsetOutOfRange))
                    };
                }
                Err(code) => return Err(unreadable(index, code)),
            };
            let owner = Owner::service(SERVICE, &self.topic);
            let _memory = self.tables.cluster.budget.reserve(&owner, 2 * fetched.decompressed_bound()).await;
            let visit = move |comparison: &mut Comparison, schemas: Schemas<'_>| {
                for batch in fetched.batches() {
                    let end = batch.entry().next_offset();
                    // The rest of an unreadable batch has one row, which matches no record. So require a record only
                    // for the rows after this batch.
                    if batch.for_each_record(|record| pass(comparison, index, &record, schemas)).is_err() {
                        comparison.trim((index, end));
                    }
                }
                fetched.next
            };
            return Ok(self.compute(visit).await);
        }
        Err(Failure::Topic(format!("partition {index} returns no records")))
    }
}
