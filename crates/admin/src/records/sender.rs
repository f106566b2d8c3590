//! Collects records into one batch per partition and sends the batches to their leaders.
//!
//! Each leader gets one request with all its batches, and the leaders are called one after another. With acks=all the
//! producer is idempotent: a batch that is retried after a lost response has the same sequence number, so the broker
//! stores it once and in order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{ErrorCode, NodeId, PartitionIndex, ProducerEpoch, ProducerId};
use chronik_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_wire::messages::{InitProducerIdRequest, ProduceRequest};

use crate::{Client, Error, Topic};

const PRODUCE_VERSION_MAX: i16 = 13;
/// From version 13 on Produce names topics by id (KIP-516).
const PRODUCE_BY_ID: i16 = 13;
const INIT_VERSION_MAX: i16 = 5;

/// How batches are made and sent.
#[derive(Debug, Clone, Copy)]
pub struct SenderOptions {
    /// -1 for all in-sync replicas, 1 for the leader, 0 for no response.
    pub acks: i16,
    pub compression: Compression,
    /// The uncompressed size at which [`Sender::push`] reports a batch as full.
    pub batch_bytes_max: usize,
    /// How long the broker may wait for its replicas.
    pub timeout_ms: i32,
}

/// The records written to one partition so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Written {
    pub records: u64,
    /// The offsets of the first and last record written; `None` with acks=0.
    pub offsets: Option<(i64, i64)>,
}

pub struct Sender {
    client: Client,
    topic: Topic,
    options: SenderOptions,
    producer: Option<(ProducerId, ProducerEpoch)>,
    next_sequence: BTreeMap<i32, i32>,
    open: BTreeMap<i32, BatchBuilder>,
    pub written: BTreeMap<i32, Written>,
}

/// An encoded batch that has not been acknowledged yet.
struct Ready {
    partition: i32,
    records: usize,
    bytes: Bytes,
}

impl Sender {
    /// Creates a producer for a topic. A missing topic is created if the broker allows auto-creation.
    pub fn open(mut client: Client, topic: &str, options: SenderOptions) -> Result<Self, Error> {
        let topic = match client.topic(topic, false) {
            Err(Error::MissingTopic { .. }) => {
                client.topic(topic, true).inspect(|_| eprintln!("created topic {topic}"))
            }
            found => found,
        }?;
        let producer = if options.acks == -1 { Some(client.retry(init_producer)?) } else { None };
        let (next_sequence, open, written) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Ok(Self { client, topic, options, producer, next_sequence, open, written })
    }

    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// Adds a record; returns whether its batch is full.
    pub fn push(&mut self, partition: i32, record: NewRecord<'_>) -> bool {
        let batch = self.open.entry(partition).or_insert_with(|| {
            let builder = BatchBuilder::new(self.options.compression);
            match self.producer {
                Some((id, epoch)) => {
                    let sequence = self.next_sequence.get(&partition).copied().unwrap_or(0);
                    builder.producer(id, epoch, sequence)
                }
                None => builder,
            }
        });
        batch.push(record);
        batch.size_uncompressed() >= self.options.batch_bytes_max
    }

    /// Sends all pending batches and waits for the responses.
    pub fn flush(&mut self) -> Result<(), Error> {
        let mut waiting: Vec<Ready> = Vec::new();
        for (partition, builder) in std::mem::take(&mut self.open) {
            let records = builder.len();
            // Sequence numbers wrap to 0 after `i32::MAX` (`DefaultRecordBatch.incrementSequence`).
            let next = self.next_sequence.entry(partition).or_default();
            *next = ((i64::from(*next) + records as i64) % (1 << 31)) as i32;
            waiting.push(Ready { partition, records, bytes: builder.build() });
        }
        let name = self.topic.name.clone();
        let mut fresh = true;
        let (options, topic, written) = (self.options, &mut self.topic, &mut self.written);
        self.client.retry(|client| {
            if !std::mem::take(&mut fresh) {
                *topic = client.topic(&name, true)?;
            }
            send(client, topic, options, &mut waiting, written)
        })
    }
}

fn init_producer(client: &mut Client) -> Result<(ProducerId, ProducerEpoch), Error> {
    let response = client.call_any(INIT_VERSION_MAX, |_| InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    })?;
    Error::check("get a producer id", response.error_code, None)?;
    Ok((response.producer_id, response.producer_epoch))
}

/// Makes one attempt to send the waiting batches, and removes the acknowledged ones from `waiting`, which is sorted by
/// partition. Stops at the first leader that cannot be reached.
fn send(
    client: &mut Client,
    topic: &Topic,
    options: SenderOptions,
    waiting: &mut Vec<Ready>,
    written: &mut BTreeMap<i32, Written>,
) -> Result<(), Error> {
    let partitions: Vec<i32> = waiting.iter().map(|ready| ready.partition).collect();
    let mut failed = None;
    for (leader, partitions) in topic.by_leader(&partitions)? {
        let results = send_to(client, topic, options, leader, waiting, &partitions)?;
        let mut acknowledged = BTreeSet::new();
        for (partition, result) in results {
            let Some(ready) = find(waiting, partition) else { continue };
            match result {
                Ok(first_offset) if acknowledged.insert(partition) => {
                    note(written.entry(partition).or_default(), ready.records, first_offset);
                }
                Ok(_) => {}
                Err(error) => failed = Some(error),
            }
        }
        waiting.retain(|ready| !acknowledged.contains(&ready.partition));
    }
    failed.map_or(Ok(()), Err)
}

fn find(waiting: &[Ready], partition: i32) -> Option<&Ready> {
    waiting.binary_search_by_key(&partition, |ready| ready.partition).ok().map(|at| &waiting[at])
}

fn note(written: &mut Written, records: usize, first_offset: Option<i64>) {
    written.records += records as u64;
    if let Some(first) = first_offset {
        let last = first + records as i64 - 1;
        written.offsets = Some((written.offsets.map_or(first, |(first, _)| first), last));
    }
}

/// For each partition, the base offset of its batch or the error.
type Results = Vec<(i32, Result<Option<i64>, Error>)>;

fn send_to(
    client: &mut Client,
    topic: &Topic,
    options: SenderOptions,
    leader: NodeId,
    waiting: &[Ready],
    partitions: &[i32],
) -> Result<Results, Error> {
    let build = |version: i16| {
        let ready = partitions.iter().filter_map(|partition| find(waiting, *partition));
        let data = ready.map(|ready| PartitionProduceData {
            index: PartitionIndex(ready.partition),
            records: Some(ready.bytes.clone()),
        });
        let data = TopicProduceData { partition_data: data.collect(), ..Default::default() };
        let data = if version >= PRODUCE_BY_ID {
            TopicProduceData { topic_id: topic.id, ..data }
        } else {
            TopicProduceData { name: topic.name.as_str().into(), ..data }
        };
        ProduceRequest {
            transactional_id: None,
            acks: options.acks,
            timeout_ms: options.timeout_ms,
            topic_data: vec![data],
        }
    };
    if options.acks == 0 {
        client.post_node(leader, PRODUCE_VERSION_MAX, build)?;
        return Ok(partitions.iter().map(|&partition| (partition, Ok(None))).collect());
    }
    let response = client.call_node(leader, PRODUCE_VERSION_MAX, build)?;
    let answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let result = answers.map(|answer| {
        let subject = format!("write to {}-{}", topic.name, answer.index);
        // A duplicate means that an earlier attempt succeeded and only its response was lost.
        let code = match answer.error_code {
            ErrorCode::DuplicateSequenceNumber => ErrorCode::None,
            code => code,
        };
        let result = Error::check(subject, code, answer.error_message.as_deref());
        (answer.index.0, result.map(|()| Some(answer.base_offset.0).filter(|offset| *offset >= 0)))
    });
    Ok(result.collect())
}
