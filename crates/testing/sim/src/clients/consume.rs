//! Consumers that tail a partition and report the records to the oracle.

use chronik_records::batch::{BatchIter, Records};
use chronik_types::{ErrorCode, Offset, PartitionIndex};
use chronik_wire::messages::FetchRequest;
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};

use super::Clients;
use super::produce::topic;
use super::records::{Oracle, Partition, RecordId};
use crate::client::{Lost, Session};

const FETCH: i16 = 11;

impl Clients {
    /// Consumes a partition from its start until stopped. Resumes after errors, and now and then starts over at
    /// its first record.
    pub async fn follow(self, oracle: Oracle, partition: Partition) {
        let mut at = 0;
        while !self.is_stopping() {
            self.does("find the leader, to read");
            let mut session = self.open_leader(partition).await;
            self.does("read");
            while !self.is_stopping()
                && let Ok(records) = read(&oracle, &mut session, partition, at).await
            {
                for (offset, id) in records {
                    oracle.saw(partition, offset, id);
                    at = offset + 1;
                }
                if self.world.chance(5) {
                    at = 0;
                }
            }
            self.pause().await;
        }
    }

    /// Reads a whole partition, once the cluster has settled.
    pub async fn read_all(&self, oracle: &Oracle, partition: Partition) -> Vec<(i64, RecordId)> {
        let mut all: Vec<(i64, RecordId)> = Vec::new();
        loop {
            let mut session = self.open_leader(partition).await;
            while let Ok(records) = read(oracle, &mut session, partition, all.len() as i64).await {
                if records.is_empty() {
                    return all;
                }
                all.extend(records);
            }
            self.pause().await;
        }
    }
}

async fn read(
    oracle: &Oracle,
    session: &mut Session,
    partition: Partition,
    at: i64,
) -> Result<Vec<(i64, RecordId)>, Lost> {
    let wanted = FetchPartition {
        partition: PartitionIndex(partition),
        fetch_offset: Offset(at),
        partition_max_bytes: 1 << 14,
        ..Default::default()
    };
    let request = FetchRequest {
        max_wait_ms: 100,
        min_bytes: 1,
        max_bytes: 1 << 16,
        session_epoch: -1,
        topics: vec![FetchTopic { topic: topic(), partitions: vec![wanted], ..Default::default() }],
        ..Default::default()
    };
    let response = session.call(FETCH, &request).await?;
    let answer = &response.responses[0].partitions[0];
    match answer.error_code {
        ErrorCode::None => Ok(records(answer.records.as_deref().unwrap_or_default())
            .into_iter()
            .filter(|(offset, _)| *offset >= at)
            .collect()),
        code if code.is_retriable() => Err(Lost),
        code => {
            oracle.violated(format!("reader of {partition} at {at}: {code}"));
            Err(Lost)
        }
    }
}

fn records(bytes: &[u8]) -> Vec<(i64, RecordId)> {
    let mut found = Vec::new();
    for batch in BatchIter::new(bytes) {
        let Ok(batch) = batch else { break };
        for record in Records::new(batch.header(), batch.body()) {
            let record = record.expect("the log holds what was sent");
            let id = RecordId::parse(record.value.unwrap_or_default());
            found.push((record.offset.0, id.expect("the log holds what was sent")));
        }
    }
    found
}
