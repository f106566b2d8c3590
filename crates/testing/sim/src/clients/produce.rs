//! Idempotent producers that retry unanswered batches.
//!
//! A producer keeps up to five batches in flight once its first is acknowledged. Before that, the partition has no
//! sequence number to check against, and could reject the first batch on a full disk but accept the second, as Kafka
//! would. After a broken connection, all unanswered batches are resent in order with the same sequence numbers, as by
//! Kafka's clients. Errors that no client should ever see are violations.
//!
//! After a clean shutdown a broker remembers only a producer's last batch (Kafka's producer snapshots hold no more),
//! and rejects retries of earlier ones. The producer then gives up, as Kafka's does, and a new one starts; the
//! unanswered batches have an unknown outcome.

use std::collections::VecDeque;

use bytes::Bytes;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{ErrorCode, Millis, Name, NodeId, PartitionIndex, ProducerEpoch, ProducerId};
use chronik_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_wire::messages::metadata_request::MetadataRequestTopic;
use chronik_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_wire::messages::{CreateTopicsRequest, InitProducerIdRequest, MetadataRequest, ProduceRequest};

use super::Clients;
use super::records::{Oracle, Partition, RecordId};
use crate::client::{Address, Lost, Session};
use crate::world::EPOCH_MS;

/// The workload's topic.
pub const TOPIC: &str = "orders";
const IN_FLIGHT_MAX: usize = 5;
pub(crate) const PRODUCE: i16 = 11;
const METADATA: i16 = 9;

/// Records that have keys and various timestamps.
#[derive(Clone, Copy, Debug)]
pub struct Style {
    /// A batch's timestamp lies within a span of this length, around the time when it is sent.
    pub time_spread_ms: u64,
    /// Whether every third record is a tombstone.
    pub has_tombstones: bool,
}

impl Clients {
    /// Creates the workload's topic, retrying until it exists.
    pub async fn create_topic(&self, partitions: i32, replication_factor: i16) {
        self.create_topic_with(partitions, replication_factor, &[]).await;
    }

    /// Creates the workload's topic with these config overrides, retrying until it exists. Unless they say otherwise,
    /// its segments are small, so that rolls, indexes and producer snapshots meet the faults.
    pub async fn create_topic_with(
        &self,
        partitions: i32,
        replication_factor: i16,
        configs: &[(&'static str, &'static str)],
    ) {
        let mut configs = configs.to_vec();
        if !configs.iter().any(|(key, _)| key.ends_with("segment.bytes")) {
            // `segment.bytes` is never below 1 MiB.
            configs.push(("internal.segment.bytes", "4096"));
        }
        self.create_named_topic(&self.topic, partitions, replication_factor, &configs).await;
    }

    /// Creates a topic with these config overrides, retrying until it exists.
    pub async fn create_named_topic(
        &self,
        name: &Name,
        partitions: i32,
        replication_factor: i16,
        configs: &[(&'static str, &'static str)],
    ) {
        let config = |&(name, value): &(&'static str, &'static str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        loop {
            let mut session = self.open_any().await;
            let topic = CreatableTopic {
                name: name.clone(),
                num_partitions: partitions,
                replication_factor,
                configs: configs.iter().map(config).collect(),
                ..Default::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
            if let Ok(response) = session.call(7, &request).await {
                match response.topics[0].error_code {
                    ErrorCode::None | ErrorCode::TopicAlreadyExists => return,
                    _ => {}
                }
            }
            self.pause().await;
        }
    }

    /// Connects to the broker that leads a partition of the workload's topic.
    pub async fn open_leader(&self, partition: Partition) -> Session {
        self.open_leader_of(&self.topic, partition).await
    }

    /// Connects to the broker that leads a partition.
    pub async fn open_leader_of(&self, topic: &Name, partition: Partition) -> Session {
        loop {
            let mut session = self.open_any().await;
            if let Some((_, leader)) = find_leader(&mut session, topic, partition).await
                && let Ok(session) = self.open(&leader).await
            {
                return session;
            }
            self.pause().await;
        }
    }

    async fn producer_id(&self) -> i64 {
        loop {
            let mut session = self.open_any().await;
            let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            if let Ok(response) = session.call(4, &request).await
                && response.error_code == ErrorCode::None
            {
                return response.producer_id.0;
            }
            self.pause().await;
        }
    }

    /// Produces to one partition until stopped, then until everything is acknowledged.
    pub async fn produce(self, oracle: Oracle, partition: Partition) {
        self.does("get a producer id");
        let id = self.producer_id().await;
        let mut producer =
            Producer { oracle, partition, id, unanswered: VecDeque::new(), next: 0, in_flight_max: 1 };
        loop {
            self.does("find the leader, to produce");
            let mut session = self.open_leader(partition).await;
            self.does("produce");
            match producer.run_session(&self, &mut session).await {
                Ok(()) => return,
                Err(Lost) => self.pause().await,
            }
        }
    }
}

pub(super) async fn find_leader(
    session: &mut Session,
    topic: &Name,
    partition: Partition,
) -> Option<(NodeId, Address)> {
    let wanted = MetadataRequestTopic { name: Some(topic.clone()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![wanted]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let response = session.call(METADATA, &request).await.ok()?;
    let found = response
        .topics
        .first()?
        .partitions
        .iter()
        .find(|found| found.partition_index == PartitionIndex(partition))?;
    let broker = response.brokers.iter().find(|broker| broker.node_id == found.leader_id)?;
    Some((broker.node_id, Address { host: broker.host.clone(), port: u16::try_from(broker.port).ok()? }))
}

struct Producer {
    oracle: Oracle,
    partition: Partition,
    id: i64,
    /// The first record number and record count of each unacknowledged batch.
    unanswered: VecDeque<(u64, u64)>,
    next: u64,
    in_flight_max: usize,
}

impl Producer {
    /// Sends batches and receives responses until the clients stop and everything is acknowledged.
    async fn run_session(&mut self, clients: &Clients, session: &mut Session) -> Result<(), Lost> {
        let mut sent = 0;
        loop {
            let has_room = self.unanswered.len() < self.in_flight_max;
            if sent < self.unanswered.len() || (!clients.is_stopping() && has_room) {
                if sent == self.unanswered.len() {
                    let count = 1 + clients.world.below(3);
                    self.unanswered.push_back((self.next, count));
                    self.next += count;
                }
                let (first, count) = self.unanswered[sent];
                session.send(PRODUCE, &request(clients, self.partition, self.id, first, count))?;
                sent += 1;
                if clients.world.chance(60) {
                    clients.pause_briefly().await;
                    continue;
                }
            }
            if self.unanswered.is_empty() && clients.is_stopping() {
                return Ok(());
            }
            if sent > 0 {
                self.answer(session).await?;
                sent -= 1;
                if !clients.think_time.is_zero() {
                    clients.pause_briefly().await;
                }
            }
        }
    }

    /// Receives the response to the oldest batch.
    async fn answer(&mut self, session: &mut Session) -> Result<(), Lost> {
        let (first, count) = self.unanswered[0];
        let response = session.receive::<ProduceRequest>(PRODUCE).await?;
        let answer = &response.responses[0].partition_responses[0];
        match answer.error_code {
            ErrorCode::None => {
                let id = RecordId { producer: self.id as u64, number: first };
                self.oracle.acked(self.partition, answer.base_offset.0, id, count);
                self.unanswered.pop_front();
                self.in_flight_max = IN_FLIGHT_MAX;
                Ok(())
            }
            code if code.is_retriable() => Err(Lost),
            code => {
                self.oracle.violated(format!("producer {} batch {first}: {code}", self.id));
                Err(Lost)
            }
        }
    }
}

pub(crate) fn topic() -> Name {
    TOPIC.into()
}

fn request(clients: &Clients, partition: Partition, producer: i64, first: u64, count: u64) -> ProduceRequest {
    let sequence = i32::try_from(first).unwrap_or(i32::MAX);
    let mut batch =
        BatchBuilder::new(Compression::None).producer(ProducerId(producer), ProducerEpoch(0), sequence);
    let timestamp = Millis(clients.style.map_or(EPOCH_MS, |style| {
        let ahead_ms = clients.world.below(style.time_spread_ms) as i64 - style.time_spread_ms as i64 / 2;
        EPOCH_MS + clients.world.now().as_millis() as i64 + ahead_ms
    }));
    for number in first..first + count {
        let value = format!("{producer}:{number}");
        // Each key is written a few times and then never again.
        let key = clients.style.map(|_| format!("{:040}", number / 8 + number % 4));
        let is_tombstone = clients.style.is_some_and(|style| style.has_tombstones) && number % 3 == 0;
        let key = key.as_ref().map(String::as_bytes);
        let value = (!is_tombstone).then_some(value.as_bytes());
        batch.push(NewRecord { timestamp, key, value, headers: &[] });
    }
    let mut request = request_for(partition, batch.build());
    request.topic_data[0].name = clients.topic.clone();
    request
}

/// A request with acks=all for one batch.
pub(crate) fn request_for(partition: Partition, batch: Bytes) -> ProduceRequest {
    let data = PartitionProduceData { index: PartitionIndex(partition), records: Some(batch) };
    let topic = TopicProduceData { name: topic(), partition_data: vec![data], ..Default::default() };
    ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data: vec![topic] }
}
