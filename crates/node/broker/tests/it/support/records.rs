//! Producing to and fetching from one partition.

use std::path::Path;

use bytes::Bytes;
use chronik_log::disk::{Disk, read_file, replace_file};
use chronik_records::batch::{BatchBuilder, BatchIter, Compression, NewRecord, Records};
use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset, ProducerEpoch, ProducerId};
use chronik_wire::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, FetchRequest, ListOffsetsRequest, ProduceRequest,
    create_topics_request, delete_records_request, fetch_request, list_offsets_request, produce_request,
};

use super::{Client, NOW};

/// Creates a topic of one partition with these overrides.
pub fn create(client: &mut Client, topic: &str, configs: &[(&str, &str)]) {
    let created = client.call(7, &create_request(topic, configs));
    assert_eq!(created.topics[0].error_code, ErrorCode::None, "{:?}", created.topics[0].error_message);
}

/// Builds a CreateTopics request for one partition with these overrides.
pub fn create_request(topic: &str, configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let configs = configs.iter().map(|(key, value)| create_topics_request::CreatableTopicConfig {
        name: (*key).into(),
        value: Some((*value).into()),
    });
    let topic = create_topics_request::CreatableTopic {
        name: topic.into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: configs.collect(),
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

pub fn batch(values: &[&str]) -> Bytes {
    builder(values).build()
}

pub fn compressed(compression: Compression, values: &[&str]) -> Bytes {
    fill(BatchBuilder::new(compression), values).build()
}

/// A batch of an idempotent producer.
pub fn idempotent(values: &[&str], producer: i64, sequence: i32) -> Bytes {
    let builder =
        BatchBuilder::new(Compression::None).producer(ProducerId(producer), ProducerEpoch(0), sequence);
    fill(builder, values).build()
}

fn builder(values: &[&str]) -> BatchBuilder {
    fill(BatchBuilder::new(Compression::None), values)
}

fn fill(mut builder: BatchBuilder, values: &[&str]) -> BatchBuilder {
    for value in values {
        builder.push(NewRecord { timestamp: NOW, value: Some(value.as_bytes()), ..NewRecord::default() });
    }
    builder
}

/// Returns a batch with a valid header and checksum but garbage records.
pub fn garbage_batch() -> Bytes {
    let mut bytes = batch(&["a value"]).to_vec();
    bytes[61..].fill(0xff);
    let crc = crc_fast::crc32_iscsi(&bytes[21..]).to_be_bytes();
    bytes[17..21].copy_from_slice(&crc);
    bytes.into()
}

pub fn list_offsets_request(topic: &str, timestamp: i64) -> ListOffsetsRequest {
    let wanted = list_offsets_request::ListOffsetsPartition {
        current_leader_epoch: LeaderEpoch::NONE,
        timestamp,
        ..Default::default()
    };
    let topic = list_offsets_request::ListOffsetsTopic { name: topic.into(), partitions: vec![wanted] };
    ListOffsetsRequest { replica_id: NodeId(-1), topics: vec![topic], ..Default::default() }
}

pub fn produce_request(topic: &str, acks: i16, records: Bytes) -> ProduceRequest {
    let data = produce_request::PartitionProduceData { records: Some(records), ..Default::default() };
    let topic = produce_request::TopicProduceData {
        name: topic.into(),
        partition_data: vec![data],
        ..Default::default()
    };
    ProduceRequest { transactional_id: None, acks, timeout_ms: 1000, topic_data: vec![topic] }
}

/// Produces with acks=all. Returns the base offset or the error.
pub fn produce(client: &mut Client, topic: &str, records: Bytes) -> Result<i64, ErrorCode> {
    let response = client.call(11, &produce_request(topic, -1, records));
    let answer = &response.responses[0].partition_responses[0];
    match answer.error_code {
        ErrorCode::None => Ok(answer.base_offset.0),
        code => Err(code),
    }
}

/// Deletes the records below `offset`. Returns the new log start offset or the error.
pub fn delete_records(client: &mut Client, topic: &str, offset: i64) -> Result<i64, ErrorCode> {
    let partition =
        delete_records_request::DeleteRecordsPartition { offset: Offset(offset), ..Default::default() };
    let topic =
        delete_records_request::DeleteRecordsTopic { name: topic.into(), partitions: vec![partition] };
    let answer = client.call(2, &DeleteRecordsRequest { topics: vec![topic], ..Default::default() });
    let answer = &answer.topics[0].partitions[0];
    match answer.error_code {
        ErrorCode::None => Ok(answer.low_watermark.0),
        code => Err(code),
    }
}

pub fn fetch_request(topic: &str, at: i64) -> FetchRequest {
    let wanted = fetch_request::FetchPartition {
        fetch_offset: Offset(at),
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let topic =
        fetch_request::FetchTopic { topic: topic.into(), partitions: vec![wanted], ..Default::default() };
    FetchRequest { max_bytes: 1 << 20, session_epoch: -1, topics: vec![topic], ..Default::default() }
}

/// Fetches from offset `at` and returns the record values as strings.
pub fn fetch(client: &mut Client, topic: &str, at: i64) -> Result<Vec<String>, ErrorCode> {
    let response = client.call(11, &fetch_request(topic, at));
    let answer = &response.responses[0].partitions[0];
    match answer.error_code {
        ErrorCode::None => Ok(values(answer.records.as_deref().unwrap_or_default(), at)),
        code => Err(code),
    }
}

pub fn values(bytes: &[u8], from: i64) -> Vec<String> {
    let mut values = Vec::new();
    for batch in BatchIter::new(bytes) {
        let batch = batch.unwrap();
        for record in Records::new(batch.header(), batch.body()) {
            let record = record.unwrap();
            if record.offset.0 >= from {
                values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
            }
        }
    }
    values
}

/// Rewrites a stopped node's logs of `topic` as Kafka 0.10 would have written them: each record that has no producer
/// becomes a message of format 1.
pub fn downgrade(disk: &dyn Disk, topic: &str) {
    let folders =
        disk.list("/data".as_ref()).unwrap().into_iter().filter(|entry| entry.name.starts_with(topic));
    for folder in folders.map(|entry| Path::new("/data").join(entry.name)) {
        let segment = folder.join("00000000000000000000.log");
        let mut old = Vec::new();
        for batch in BatchIter::new(&read_file(disk, &segment).unwrap()).map(Result::unwrap) {
            if batch.header().has_producer() {
                old.extend(batch.as_bytes());
                continue;
            }
            for record in Records::new(batch.header(), batch.body()).map(Result::unwrap) {
                let mut message = [&[1, 0][..], &record.timestamp.0.to_be_bytes()].concat();
                for field in [record.key, record.value] {
                    message.extend(field.map_or(-1, |field| field.len() as i32).to_be_bytes());
                    message.extend(field.unwrap_or_default());
                }
                old.extend(record.offset.0.to_be_bytes());
                old.extend((message.len() as i32 + 4).to_be_bytes());
                old.extend(crc_fast::crc32_iso_hdlc(&message).to_be_bytes());
                old.extend(message);
            }
        }
        replace_file(disk, &segment, &old).unwrap();
    }
}
