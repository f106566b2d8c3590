//! Idempotent producers that retry unanswered batches.
//!
//! A producer keeps up to five batches in flight. After a broken connection, all unanswered batches are resent with the
//! same sequence numbers. Errors that no client should ever see are violations.
//!
//! A polite producer sends its first batch alone, and resends in order. A *rude* one behaves like real clients:
//! - It has five batches in flight from the start.
//! - After a batch is refused, it still reads the responses to the later batches.
//! - It sometimes returns to a former leader, as if its metadata were stale.
//! - It sends new batches to a new leader before it retries the batches that the old leader did not answer.

use std::collections::VecDeque;
use std::time::Duration;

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
use crate::invariants::tiered::Replica;
use crate::network::Host;
use crate::world::EPOCH_MS;

/// The workload's topic.
pub const TOPIC: &str = "orders";
const IN_FLIGHT_MAX: usize = 5;
pub(crate) const PRODUCE: i16 = 11;
const METADATA: i16 = 9;
/// For this long after the previous leader accepted a batch, a new leader must not report OUT_OF_ORDER_SEQUENCE_NUMBER.
const NEW_LEADER_MIN: Duration = Duration::from_secs(4);

/// How a producer varies its records. With a style, records have keys and differing timestamps.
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
    /// its segments are small, so that faults also hit segment rolls, indexes and producer snapshots.
    pub async fn create_topic_with(
        &self,
        partitions: i32,
        replication_factor: i16,
        configs: &[(&'static str, &'static str)],
    ) {
        let mut configs = configs.to_vec();
        if !configs.iter().any(|(key, _)| key.ends_with("segment.bytes")) {
            // Use the internal key, because `segment.bytes` cannot be below 1 MiB.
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
        self.find_and_open(topic, partition).await.1
    }

    async fn find_and_open(&self, topic: &Name, partition: Partition) -> (Address, Session) {
        loop {
            let mut session = self.open_any().await;
            if let Some((_, leader)) = find_leader(&mut session, topic, partition).await
                && let Ok(session) = self.open(&leader).await
            {
                return (leader, session);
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
        let unanswered = VecDeque::new();
        let mut producer = Producer {
            oracle,
            partition,
            id,
            unanswered,
            next: 0,
            leader: None,
            former: None,
            strays: false,
        };
        loop {
            self.does("find the leader, to produce");
            let (address, mut session) = match producer.former.clone() {
                Some(former) if std::mem::take(&mut producer.strays) => match self.open(&former).await {
                    Ok(session) => (former, session),
                    Err(Lost) => continue,
                },
                _ => self.find_and_open(&self.topic, partition).await,
            };
            self.does("produce");
            match producer.run_session(&self, &mut session, &address).await {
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

/// Whether a record is committed, and lies before the local files of `broker`. That broker may not recognize its retry.
fn is_only_remote(clients: &Clients, partition: Partition, id: RecordId, broker: &Address) -> bool {
    let Some(history) = &clients.tiered else { return false };
    let values =
        history.committed_values(&clients.topic).remove(&PartitionIndex(partition)).unwrap_or_default();
    let Some((offset, _)) = values.iter().find(|(_, value)| RecordId::parse(value) == Some(id)) else {
        return false;
    };
    history.replicas().iter().any(|Replica { node, view, .. }| {
        (&view.name.topic, view.name.partition.0) == (&clients.topic, partition)
            && *broker.host == *format!("n{node}")
            && *offset < view.local_start.0
    })
}

struct Producer {
    oracle: Oracle,
    partition: Partition,
    id: i64,
    unanswered: VecDeque<Batch>,
    next: u64,
    /// The broker that has last acknowledged a batch, and the time at which it was known to lead.
    leader: Option<(Address, Duration)>,
    /// The broker that acknowledged batches before `leader` did.
    former: Option<Address>,
    /// Whether the next session is with the former leader.
    strays: bool,
}

struct Batch {
    /// The number of the batch's first record.
    first: u64,
    count: u64,
    /// The brokers that the batch was sent to, and when.
    sent: Vec<(Host, Duration)>,
}

impl Producer {
    /// Sends batches and receives responses until the clients stop and everything is acknowledged.
    async fn run_session(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        to: &Address,
    ) -> Result<(), Lost> {
        if clients.is_rude && clients.world.chance(50) {
            self.overtake(clients, session, to).await?;
        }
        let mut sent = 0;
        loop {
            let in_flight_max = if clients.is_rude || self.leader.is_some() { IN_FLIGHT_MAX } else { 1 };
            if sent < self.unanswered.len()
                || (!clients.is_stopping() && self.unanswered.len() < in_flight_max)
            {
                if sent == self.unanswered.len() {
                    self.add_batch(clients);
                }
                self.send(clients, session, to, sent)?;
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
                self.answer_oldest(clients, session, to, sent).await?;
                sent -= 1;
                if !clients.think_time.is_zero() {
                    clients.pause_briefly().await;
                }
            }
        }
    }

    fn add_batch(&mut self, clients: &Clients) {
        let count = 1 + clients.world.below(3);
        self.unanswered.push_back(Batch { first: self.next, count, sent: Vec::new() });
        self.next += count;
    }

    /// Sends the unanswered batch at position `at`.
    fn send(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        to: &Address,
        at: usize,
    ) -> Result<(), Lost> {
        let batch = &mut self.unanswered[at];
        batch.sent.push((to.host.clone(), clients.world.now()));
        session.send(PRODUCE, &request(clients, self.partition, self.id, batch.first, batch.count))
    }

    /// Receives the response to the unanswered batch at position `at`. OUT_OF_ORDER_SEQUENCE_NUMBER counts as a
    /// violation unless `may_be_out_of_order` returns true.
    async fn answer(
        &mut self,
        session: &mut Session,
        from: &Address,
        at: usize,
        may_be_out_of_order: impl FnOnce() -> bool,
    ) -> Result<ErrorCode, Lost> {
        let response = session.receive::<ProduceRequest>(PRODUCE).await?;
        let answer = &response.responses[0].partition_responses[0];
        let batch = &self.unanswered[at];
        match answer.error_code {
            ErrorCode::None => {
                let id = RecordId { producer: self.id as u64, number: batch.first };
                self.oracle.acked(self.partition, answer.base_offset.0, id, batch.count);
                // Even a replaced leader acknowledges a duplicate, so only a first attempt proves that the broker led.
                let led_at = if let [(_, at)] = batch.sent[..] { at } else { Duration::ZERO };
                let before = self.leader.replace((from.clone(), led_at)).map(|(address, _)| address);
                self.former = before.filter(|before| before != from).or(self.former.take());
            }
            ErrorCode::OutOfOrderSequenceNumber if may_be_out_of_order() => {}
            code if code.is_retriable() => {}
            code => self.oracle.violated(format!("producer {} batch {}: {code}", self.id, batch.first)),
        }
        Ok(answer.error_code)
    }

    /// Receives the response to the oldest of the `sent` batches.
    async fn answer_oldest(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        from: &Address,
        sent: usize,
    ) -> Result<(), Lost> {
        let mut is_written = false;
        let id = RecordId { producer: self.id as u64, number: self.unanswered[0].first };
        let partition = self.partition;
        let may_be_forgotten = || {
            is_written = is_only_remote(clients, partition, id, from);
            is_written
        };
        let code = self.answer(session, from, 0, may_be_forgotten).await?;
        if is_written {
            self.unanswered.pop_front();
            return Err(Lost);
        }
        if code == ErrorCode::None {
            self.unanswered.pop_front();
            self.strays = clients.is_rude && self.former.is_some() && clients.world.chance(2);
            return if self.strays { Err(Lost) } else { Ok(()) };
        }
        if clients.is_rude {
            for at in 1..sent {
                self.answer(session, from, at, || false).await?;
            }
        }
        Err(Lost)
    }

    /// Sends later batches to a new leader ahead of some unanswered ones.
    ///
    /// If the leader accepts them, it must have the skipped batches, and must recognize their retries as duplicates.
    /// Java's producer relies on that. If the leader is missing the skipped batches, it must return a retriable error
    /// instead of reporting the sequence gap, because librdkafka can leave such a gap.
    async fn overtake(&mut self, clients: &Clients, session: &mut Session, to: &Address) -> Result<(), Lost> {
        let Some(&(_, led_at)) = self.leader.as_ref().filter(|(leader, _)| leader != to) else {
            return Ok(());
        };
        let was_here = self.unanswered.iter().flat_map(|batch| &batch.sent).any(|(host, _)| *host == to.host);
        if was_here || clients.is_stopping() || !(1..IN_FLIGHT_MAX).contains(&self.unanswered.len()) {
            return Ok(());
        }
        let mut at = 1 + clients.world.below(self.unanswered.len() as u64) as usize;
        let mut overtaken = Vec::new();
        for _ in 0..=clients.world.below(2 * IN_FLIGHT_MAX as u64) {
            if at == self.unanswered.len() {
                self.add_batch(clients);
            }
            self.send(clients, session, to, at)?;
            let is_late = || clients.world.now() > led_at + NEW_LEADER_MIN;
            if self.answer(session, to, at, is_late).await? != ErrorCode::None {
                return Err(Lost);
            }
            overtaken.extend(self.unanswered.drain(..std::mem::take(&mut at)));
            self.unanswered.pop_front();
        }
        // The skipped batches are known to be in the log, so they are not retried again if this session ends.
        for batch in overtaken {
            self.unanswered.push_front(batch);
            let answer = match self.send(clients, session, to, 0) {
                Ok(()) => self.answer(session, to, 0, || false).await,
                Err(lost) => Err(lost),
            };
            self.unanswered.pop_front();
            answer?;
        }
        Ok(())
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
