//! The reader of all tables. It follows the committed records of `__tables`, also during faults, and reads each table
//! that it finds there straight from the store. The next check judges what it has seen.

use std::sync::Arc;
use std::time::Duration;

use chronik_admin::Address;
use chronik_config::TableMode;
use chronik_records::batch::BatchIter;
use chronik_runtime::store::Store;
use chronik_types::{Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::FetchRequest;
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use serde_json::Value;

use super::read::{Found, records_of};
use super::table_files::{Files, View};
use super::wire::{Route, Wire, check, only};
use crate::excuses::TABLES;
use crate::ledger::{Failure, Feature, Shared};

const PAUSE: Duration = Duration::from_millis(500);

/// What the reader has seen.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) is_reading: bool,
    /// The start time of the last cycle that read the catalog to its end.
    pub(crate) read_at: Duration,
    /// Whether the reader must forget the catalog, and read it again from the start.
    pub(crate) starts_over: bool,
    /// The tables, by table id.
    pub(crate) tables: SortedMap<String, History>,
}

/// What was seen of one table.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) entry: Entry,
    pub(crate) state: TableState,
    /// The last view that was checked, if any, and all views since.
    pub(crate) views: Vec<View>,
    /// The failed attempts to read the table.
    pub(crate) damage: Vec<Damage>,
    /// Whether the last attempt to read the table failed.
    pub(crate) is_damaged: bool,
    /// The keys of the objects in its folder.
    pub(crate) objects: SortedSet<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TableState {
    #[default]
    Listed,
    Dropping,
    Dropped,
    /// The table has disappeared together with its catalog.
    Forgotten,
}

/// A table's record in the catalog.
#[derive(Clone, Default)]
pub(crate) struct Entry {
    pub(crate) topic: String,
    topic_id: String,
    /// The id of the table's topic, if a new table has replaced this one.
    replaced_in: Option<String>,
    pub(crate) mode: String,
    pub(crate) next_offsets: Vec<i64>,
    location: String,
    metadata: Option<String>,
    /// The partition of `__tables` that holds this record.
    pub(crate) partition: i32,
    /// Whether the table was read since this record.
    is_read: bool,
}

/// A failed attempt to read a table. The failure is acceptable if a later commit had already replaced the version that
/// the reader knew.
pub(crate) struct Damage {
    pub(crate) text: String,
    pub(crate) found_ms: i64,
    /// The offset of the catalog's next record, and its timestamp once it is read.
    next: i64,
    pub(crate) next_ms: Option<i64>,
}

pub(crate) struct Reader {
    wire: Wire,
    ledger: Shared,
    files: Option<Files>,
    catalog: TopicId,
    /// The next offset to read in each partition of the catalog.
    next: SortedMap<i32, i64>,
}

impl Entry {
    /// Whether the table's rows come from this topic, even if it is no longer the topic's current table.
    pub(crate) fn has_records_of(&self, topic_id: TopicId) -> bool {
        u128::from_str_radix(self.replaced_in.as_ref().unwrap_or(&self.topic_id), 16)
            == Ok(topic_id.0.as_u128())
    }

    /// Whether rows may be erased or expire, in this table or in an append table that it has replaced.
    pub(crate) fn may_remove_rows(&self) -> bool {
        let is_successor = self.location.rsplit('/').next().is_some_and(|folder| folder.starts_with('r'));
        self.mode == "append" || is_successor || self.replaced_in.is_some()
    }

    pub(crate) fn is_of(&self, topic_id: TopicId) -> bool {
        u128::from_str_radix(&self.topic_id, 16) == Ok(topic_id.0.as_u128())
    }
}

impl Seen {
    fn apply(&mut self, partition: i32, record: &Found) {
        let topic_id = String::from_utf8_lossy(&record.key).into_owned();
        // The offsets of a lost catalog say nothing about this one.
        let is_here =
            |table: &&mut History| table.entry.partition == partition && table.state != TableState::Forgotten;
        for table in self.tables.values_mut().filter(is_here) {
            for damage in table.damage.iter_mut().filter(|damage| damage.next == record.offset) {
                damage.next_ms = Some(record.timestamp_ms);
            }
            if table.entry.topic_id == topic_id {
                table.state = TableState::Dropped;
            }
        }
        let Some(value) = &record.value else { return };
        let json: Value = serde_json::from_slice(value).expect("damaged: the catalog of the tables has JSON");
        let text = |name: &str| json[name].as_str().map(String::from);
        let table = self.tables.entry(text("id").unwrap_or_default()).or_default();
        table.state = if json["is_dropping"] == true { TableState::Dropping } else { TableState::Listed };
        table.entry = Entry {
            topic: text("topic").unwrap_or_default(),
            topic_id,
            replaced_in: text("replaced_in"),
            mode: text("mode").unwrap_or_default(),
            next_offsets: json["next_offsets"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_i64)
                .collect(),
            location: text("location").unwrap_or_default(),
            metadata: text("metadata"),
            partition,
            is_read: false,
        };
    }
}

impl Reader {
    /// Creates a reader. Without `store`, it only follows the catalog and reads no table.
    pub(crate) fn new(wire: Wire, ledger: Shared, store: Option<Arc<dyn Store>>) -> Reader {
        Reader { wire, ledger, files: store.map(Files::new), catalog: TopicId::ZERO, next: SortedMap::new() }
    }

    pub(crate) async fn run(mut self) {
        loop {
            let began = self.wire.env.elapsed();
            let followed = self.follow().await;
            self.read_tables().await;
            match followed {
                Ok(true) => self.ledger.lock().tables.read_at = began,
                _ => self.wire.forget_routes(),
            }
            self.wire.env.sleep(PAUSE).await;
        }
    }

    /// Reads the catalog's new records. Returns whether it has reached the end.
    async fn follow(&mut self) -> Result<bool, Failure> {
        let route = self.wire.route(TABLES).await?;
        let starts_over = std::mem::take(&mut self.ledger.lock().tables.starts_over);
        if std::mem::replace(&mut self.catalog, route.id) != route.id || starts_over {
            self.next.clear();
            self.ledger
                .lock()
                .tables
                .tables
                .values_mut()
                .for_each(|table| table.state = TableState::Forgotten);
        }
        let mut is_complete = true;
        for (partition, leader) in route.leaders() {
            if route.leaders().take(partition as usize).all(|(_, earlier)| earlier != leader) {
                is_complete &= self.fetch(&route, leader).await.unwrap_or(false);
            }
        }
        Ok(is_complete)
    }

    /// Fetches the partitions of one leader.
    async fn fetch(&mut self, route: &Route, leader: &Address) -> Result<bool, Failure> {
        let led = route.leaders().filter(|(_, address)| *address == leader);
        let partitions = led.map(|(index, _)| FetchPartition {
            partition: PartitionIndex(index),
            fetch_offset: Offset(self.next.get(&index).copied().unwrap_or(0)),
            partition_max_bytes: 1 << 20,
            ..Default::default()
        });
        let topics =
            vec![FetchTopic { topic_id: route.id, partitions: partitions.collect(), ..Default::default() }];
        let request = FetchRequest { topics, rack_id: super::read::NOWHERE.into(), ..Default::default() };
        let response = self.wire.call(leader, 13, request).await?;
        let seen = &mut self.ledger.lock().tables;
        let mut is_complete = true;
        for answer in only(response.responses)?.partitions {
            check("Fetch", answer.error_code)?;
            let partition = answer.partition_index.0;
            let next = self.next.entry(partition).or_default();
            for batch in BatchIter::new(answer.records.as_deref().unwrap_or_default()).map_while(Result::ok) {
                let from = std::mem::replace(next, batch.header().next_offset().0.max(*next));
                for record in records_of(batch).iter().filter(|record| record.offset >= from) {
                    seen.apply(partition, record);
                }
            }
            is_complete &= *next >= answer.high_watermark.0;
        }
        Ok(is_complete)
    }

    /// Reads each table whose record or folder has changed. No simulated time passes during this call.
    async fn read_tables(&mut self) {
        let Some(files) = &mut self.files else { return };
        let mut tables = std::mem::take(&mut self.ledger.lock().tables.tables);
        for table in tables.values_mut().filter(|table| table.state != TableState::Forgotten) {
            let entry = &mut table.entry;
            let before = std::mem::replace(&mut table.objects, files.list(&entry.location).await);
            let is_known = std::mem::replace(&mut entry.is_read, true) && before.is_subset(&table.objects);
            let (Some(url), Some(mode)) = (&entry.metadata, TableMode::named(&entry.mode)) else { continue };
            if is_known || table.state != TableState::Listed {
                continue;
            }
            let view = files.view(url, mode, &table.objects).await;
            table.is_damaged = view.is_err();
            match view {
                Ok(view) => {
                    assert_eq!(view.next_offsets, entry.next_offsets, "table differs: from its record");
                    if !view.rows.is_empty() {
                        self.ledger.lock().meet(&entry.topic, Feature::Tables);
                    }
                    table.views.push(view);
                }
                Err(error) => table.damage.push(Damage {
                    text: format!("{error:#}"),
                    found_ms: self.wire.env.now().0,
                    next: self.next[&entry.partition],
                    next_ms: None,
                }),
            }
        }
        self.ledger.lock().tables.tables = tables;
    }
}
