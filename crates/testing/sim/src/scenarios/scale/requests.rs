//! The client of the scale scenario. It sends requests for many partitions, and retries them until they succeed.

use std::sync::Arc;
use std::time::Duration;

use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{ErrorCode, Millis, NodeId, PartitionIndex};
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_wire::messages::{CreateTopicsRequest, ProduceRequest, RequestMessage};

use crate::client::{Address, Session};
use crate::network::Network;
use crate::plan::{BROKER_PORT, host};
use crate::world::{CLIENTS, EPOCH_MS, World};

const PER_TOPIC: u64 = 100;
const TOPICS_PER_REQUEST: usize = 50;
const PARTITIONS_PER_REQUEST: usize = 1_000;
const BACKOFF: Duration = Duration::from_millis(200);

/// A topic's name and a partition's index.
pub(super) type Key = (Arc<str>, PartitionIndex);

pub(super) struct Client {
    world: World,
    network: Network,
}

impl Client {
    pub(super) fn new(world: &World, network: &Network) -> Client {
        Client { world: world.clone(), network: network.clone() }
    }

    async fn call_until<R: RequestMessage>(
        &self,
        to: NodeId,
        version: i16,
        request: R,
        is_done: fn(&R::Response) -> bool,
    ) {
        let from = "client".into();
        let to = Address { host: host(to), port: BROKER_PORT };
        loop {
            if let Ok(mut session) = Session::open(&self.world, &self.network, &from, &to).await
                && session.call(version, &request).await.is_ok_and(|response| is_done(&response))
            {
                return;
            }
            self.world.sleep(CLIENTS, BACKOFF).await;
        }
    }

    /// Creates `count` partitions with two replicas.
    pub(super) async fn create_topics(self, at: NodeId, count: u64) {
        let topic = |number| CreatableTopic {
            name: format!("t-{number}").as_str().into(),
            num_partitions: PER_TOPIC as i32,
            replication_factor: 2,
            ..Default::default()
        };
        let topics: Vec<_> = (0..count / PER_TOPIC).map(topic).collect();
        for topics in topics.chunks(TOPICS_PER_REQUEST) {
            let request =
                CreateTopicsRequest { topics: topics.to_vec(), timeout_ms: 30_000, validate_only: false };
            self.call_until(at, 7, request, |response| {
                let mut codes = response.topics.iter().map(|topic| topic.error_code);
                codes.all(|code| matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists))
            })
            .await;
        }
    }

    /// Writes a record to each of the partitions, which are sorted by topic.
    pub(super) async fn write(self, leader: NodeId, partitions: Vec<Key>, acks: i16) {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(NewRecord { timestamp: Millis(EPOCH_MS), value: Some(b"record"), ..NewRecord::default() });
        let batch = batch.build();
        let data = |(_, index): &Key| PartitionProduceData { index: *index, records: Some(batch.clone()) };
        for some in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let topics = some.chunk_by(|a, b| a.0 == b.0).map(|of_topic| TopicProduceData {
                name: Arc::clone(&of_topic[0].0),
                partition_data: of_topic.iter().map(data).collect(),
                ..Default::default()
            });
            let request = ProduceRequest {
                transactional_id: None,
                acks,
                timeout_ms: 30_000,
                topic_data: topics.collect(),
            };
            self.call_until(leader, 11, request, |response| {
                let mut answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
                answers.all(|answer| answer.error_code == ErrorCode::None)
            })
            .await;
        }
    }
}
