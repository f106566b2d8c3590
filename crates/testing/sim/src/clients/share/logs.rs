//! A plain producer for the share groups' topic, and an ordinary consumer that reads whole logs at the end.

use std::time::Duration;

use chronik_records::batch::{BatchBuilder, BatchIter, Compression, NewRecord};
use chronik_types::{ErrorCode, Millis, Name, NodeId, Offset, PartitionIndex, SortedMap};
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_wire::messages::{FetchRequest, ListOffsetsRequest};

use crate::client::Session;
use crate::clients::Clients;
use crate::clients::produce::{PRODUCE, request_for};
use crate::invariants::share::{Log, entries};
use crate::world::{CLIENTS, EPOCH_MS};

const FETCH: i16 = 11;
const EARLIEST: i64 = -2;

impl Clients {
    /// Writes batches of various sizes and codecs to a partition until stopped. Half of the records have one of a few
    /// keys. A batch is sent once, whatever the outcome.
    pub async fn produce_work(self, partition: i32) {
        let world = &self.world;
        while !self.is_stopping() {
            self.does("produce");
            let mut leader = self.open_leader(partition).await;
            while !self.is_stopping() {
                let codecs = [Compression::None, Compression::None, Compression::Snappy, Compression::Lz4];
                let mut batch = BatchBuilder::new(codecs[world.below(4) as usize]);
                let timestamp = Millis(EPOCH_MS + world.now().as_millis() as i64);
                let most = [2, 12][world.below(2) as usize];
                for _ in 0..=world.below(most) {
                    let value = format!("{:x}", world.bits());
                    let key = if world.chance(50) { &value[..1] } else { &value }.as_bytes();
                    let headers = &[(&b"attempt"[..], Some(key))][..world.below(2) as usize];
                    batch.push(NewRecord {
                        timestamp,
                        key: Some(key),
                        value: Some(value.as_bytes()),
                        headers,
                    });
                }
                let response = leader.call(PRODUCE, &request_for(partition, batch.build())).await;
                world.sleep(CLIENTS, world.duration(Duration::from_millis(5), self.think_time)).await;
                if !response
                    .is_ok_and(|it| it.responses[0].partition_responses[0].error_code == ErrorCode::None)
                {
                    break;
                }
            }
        }
    }

    /// Reads a partition from its start, until it has no open transaction and nothing more.
    pub async fn read_log(&self, topic: &Name, partition: i32, is_compacted: bool) -> Log {
        let mut all = SortedMap::new();
        let mut start = 0;
        let mut leader = self.open_leader_of(topic, partition).await;
        let mut at = Offset::ZERO;
        loop {
            self.does("read a whole log");
            let wanted = FetchPartition {
                partition: PartitionIndex(partition),
                fetch_offset: at,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            };
            let request = FetchRequest {
                max_bytes: 1 << 20,
                session_epoch: -1,
                topics: vec![FetchTopic {
                    topic: topic.clone(),
                    partitions: vec![wanted],
                    ..Default::default()
                }],
                ..Default::default()
            };
            let response = leader.call(FETCH, &request).await;
            match response.as_ref().map(|response| &response.responses[0].partitions[0]) {
                Ok(answer) if answer.error_code == ErrorCode::None => {
                    let bytes = answer.records.as_deref().unwrap_or_default();
                    all.extend(entries(bytes).expect("the log holds what was sent"));
                    let last = BatchIter::new(bytes).map_while(Result::ok).last();
                    at = last.map_or(at, |batch| batch.header().next_offset());
                    if at == answer.high_watermark && at == answer.last_stable_offset {
                        return Log::new(start, all.split_off(&start), is_compacted);
                    }
                    if last.is_some() {
                        continue;
                    }
                }
                Ok(answer) if answer.error_code == ErrorCode::OffsetOutOfRange => {
                    start = log_start(&mut leader, topic, partition).await.unwrap_or(start);
                    at = at.max(Offset(start));
                }
                _ => leader = self.open_leader_of(topic, partition).await,
            }
            self.pause().await;
        }
    }
}

async fn log_start(leader: &mut Session, topic: &Name, partition: i32) -> Option<i64> {
    let wanted = ListOffsetsPartition {
        partition_index: PartitionIndex(partition),
        timestamp: EARLIEST,
        ..Default::default()
    };
    let topics = vec![ListOffsetsTopic { name: topic.clone(), partitions: vec![wanted] }];
    let request = ListOffsetsRequest { replica_id: NodeId(-1), topics, ..Default::default() };
    let response = leader.call(7, &request).await.ok()?;
    let answer = &response.topics[0].partitions[0];
    (answer.error_code == ErrorCode::None).then_some(answer.offset.0)
}
