//! A client that writes keys and tombstones to partition 0 and deletes records from its start. It keeps a model of the
//! contents that every replica must converge to, however it was compacted.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{ErrorCode, Millis, Offset, SortedMap};
use chronik_wire::messages::DeleteRecordsRequest;
use chronik_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

use super::Clients;
use super::produce::{PRODUCE, request_for, topic};

/// The number of records per batch.
const BATCH_LEN: usize = 5;
const KEYS: u64 = 40;
const VALUE: [u8; 100] = [7; 100];

/// The offset of the last record of each key that has a value.
pub type Table = SortedMap<u8, i64>;

/// The expected contents of the partition. Clones share them.
#[derive(Clone, Default)]
pub struct Model(Arc<Mutex<(Table, i64)>>);

impl Model {
    fn lock(&self) -> MutexGuard<'_, (Table, i64)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The keys that have a value.
    pub fn table(&self) -> Table {
        self.lock().0.clone()
    }

    /// The partition's end offset.
    pub fn end(&self) -> i64 {
        self.lock().1
    }
}

impl Clients {
    /// Writes `batches` batches in sequence. Each record has a key below `keys_max`, and a value or a tombstone.
    pub async fn write_keys(self, model: Model, batches: u64, keys_max: Option<u64>) {
        let mut leader = self.open_leader(0).await;
        for _ in 0..batches {
            let draw = |_| (self.world.below(keys_max.unwrap_or(KEYS)) as u8, self.world.chance(70));
            let records: Vec<(u8, bool)> = (0..BATCH_LEN).map(draw).collect();
            let mut batch = BatchBuilder::new(Compression::None);
            for (key, has_value) in &records {
                let key = Some(std::slice::from_ref(key));
                let value = has_value.then_some(&VALUE[..]);
                batch.push(NewRecord { timestamp: Millis(1_700_000_000_000), key, value, headers: &[] });
            }
            let request = request_for(0, batch.build());
            let base = loop {
                if let Ok(response) = leader.call(PRODUCE, &request).await
                    && let answer = &response.responses[0].partition_responses[0]
                    && answer.error_code == ErrorCode::None
                {
                    break answer.base_offset.0;
                }
                self.pause().await;
                leader = self.open_leader(0).await;
            };
            {
                let (table, end) = &mut *model.lock();
                for (offset, (key, has_value)) in (base..).zip(records) {
                    table.remove(&key);
                    table.extend(has_value.then_some((key, offset)));
                    *end = offset + 1;
                }
            }
            self.pause().await;
        }
    }

    /// Deletes the records below this offset.
    pub async fn delete_records(self, model: Model, offset: i64) {
        let partition = DeleteRecordsPartition { offset: Offset(offset), ..Default::default() };
        let topic = DeleteRecordsTopic { name: topic(), partitions: vec![partition] };
        let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000 };
        loop {
            let response = self.open_leader(0).await.call(2, &request).await;
            if response.is_ok_and(|response| response.topics[0].partitions[0].error_code == ErrorCode::None) {
                return model.lock().0.retain(|_, at| *at >= offset);
            }
            self.pause().await;
        }
    }
}
