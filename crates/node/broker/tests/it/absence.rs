//! Metadata after a partition leader dies: another broker answers once the controller has elected a new leader, and
//! still lists the dead broker for a moment, because clients have connections to it.

use std::sync::Arc;
use std::task::{Context, Waker};

use crate::support::records::{batch, fetch_request, produce_request};
use crate::support::{Client, TestEnv, encode, node_and_tasks};
use bytes::{Buf, Bytes};
use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_metadata::cluster::SUPPORTED_FEATURES;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId, Offset, TopicId};
use chronik_wire::Listener;
use chronik_wire::client::decode_response;
use chronik_wire::messages::broker_registration_request::{Feature, Listener as Advertised};
use chronik_wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use chronik_wire::messages::metadata_request::MetadataRequestTopic;
use chronik_wire::messages::*;
use uuid::Uuid;

const OTHER: NodeId = NodeId(2);
const VERSION: i16 = 12;

/// Registers and unfences a second broker, at an address where nothing listens. Returns its heartbeat request.
fn register(node: &Arc<Node>, controller: &mut Client) -> BrokerHeartbeatRequest {
    register_as(node, controller, OTHER.0)
}

/// Returns the registration of the first process of broker `id`.
pub fn registration(node: &Arc<Node>, id: i32) -> BrokerRegistrationRequest {
    let listener =
        Advertised { name: "PLAINTEXT".into(), host: "dead".into(), port: 9092, ..Default::default() };
    let features = SUPPORTED_FEATURES.iter().map(|feature| Feature {
        name: feature.name.into(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    BrokerRegistrationRequest {
        broker_id: NodeId(id),
        cluster_id: node.cluster_id().clone(),
        incarnation_id: Uuid::from_u128(id as u128),
        listeners: vec![listener],
        features: features.collect(),
        log_dirs: vec![Uuid::from_u128(100 * id as u128)],
        ..Default::default()
    }
}

/// Like [`register`], with this broker id.
pub fn register_as(node: &Arc<Node>, controller: &mut Client, id: i32) -> BrokerHeartbeatRequest {
    let registered = controller.call(4, &registration(node, id));
    assert_eq!(registered.error_code, ErrorCode::None, "{registered:?}");
    let alive = BrokerHeartbeatRequest {
        broker_id: NodeId(id),
        broker_epoch: registered.broker_epoch,
        current_metadata_offset: Offset(i64::MAX),
        ..Default::default()
    };
    let beaten = controller.call(1, &alive);
    assert_eq!((beaten.error_code, beaten.is_fenced), (ErrorCode::None, false), "{beaten:?}");
    alive
}

fn create(client: &mut Client, name: &str, replicas: Vec<NodeId>) -> Uuid {
    let assignment = CreatableReplicaAssignment { broker_ids: replicas, ..Default::default() };
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![assignment],
        ..Default::default()
    };
    let created = client.call(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    assert_eq!(created.topics[0].error_code, ErrorCode::None, "{created:?}");
    created.topics[0].topic_id.0
}

fn question() -> Bytes {
    let topic = MetadataRequestTopic { name: Some("orders".into()), ..Default::default() };
    encode(VERSION, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() })
}

/// Returns the leader and the listed brokers of a Metadata response.
fn decode_leader_and_brokers(answer: Bytes) -> (NodeId, Vec<NodeId>) {
    let (_, response) = decode_response::<MetadataRequest>(VERSION, answer).expect("it can be read");
    let partition = &response.topics[0].partitions[0];
    assert_eq!(partition.error_code, ErrorCode::None);
    (partition.leader_id, response.brokers.iter().map(|broker| broker.node_id).collect())
}

/// A cluster in which broker 2 leads the requested topic; nothing listens at its address.
fn led_by_other(tasks: &Arc<TestEnv>, node: &Arc<Node>) -> (Client, BrokerHeartbeatRequest) {
    let mut controller = Client::with_tasks(node, Listener::Controller, tasks);
    let alive = register(node, &mut controller);
    create(&mut controller, "orders", vec![OTHER, NodeId(1)]);
    (controller, alive)
}

#[test]
fn a_client_that_learns_of_a_death_first_is_not_sent_to_the_dead_leader() {
    let (node, tasks) = node_and_tasks(&MemoryDisk::new(1), &[]);
    let (mut controller, alive) = led_by_other(&tasks, &node);
    // Stop the local fetcher, so that it cannot be the one to notice the death.
    tasks.end_spawned();
    let mut client = Client::new(&node, Listener::Broker);
    let mut cx = Context::from_waker(Waker::noop());
    assert!(client.raw(question()).expect("it is taken").is_none(), "the leader is asked for a sign of life");
    // The probe fails on the existing connection, then on a new one.
    for _ in 0..3 {
        tasks.run_spawned();
        assert!(client.poll(&mut cx).is_none(), "nobody is there: the answer would send it to the dead");
    }

    let fenced = controller.call(1, &BrokerHeartbeatRequest { want_fence: true, ..alive });
    assert!(fenced.is_fenced, "{fenced:?}");
    let mut answer = client.poll(&mut cx).expect("the controller has decided");
    answer.advance(4);
    assert_eq!(decode_leader_and_brokers(answer), (NodeId(1), vec![NodeId(1), OTHER]));
}

#[test]
fn the_last_broker_lists_itself_after_it_is_fenced() {
    let (node, tasks) = node_and_tasks(&MemoryDisk::new(1), &[]);
    let mut client = Client::new(&node, Listener::Broker);
    let mut controller = Client::new(&node, Listener::Controller);
    // Stop the broker's tasks, or its next heartbeat would unfence it again.
    tasks.end_spawned();
    let fence = BrokerHeartbeatRequest { broker_id: NodeId(1), want_fence: true, ..Default::default() };
    // No response reveals the broker's epoch, so try every likely one.
    for broker_epoch in (0..50).map(BrokerEpoch) {
        controller.call(1, &BrokerHeartbeatRequest { broker_epoch, ..fence.clone() });
    }
    tasks.pass(3_000);
    let answer = client.call(VERSION, &MetadataRequest::default());
    let brokers: Vec<_> = answer.brokers.iter().map(|broker| broker.node_id).collect();
    assert_eq!((brokers, answer.controller_id), (vec![NodeId(1)], NodeId::NONE));
}

#[test]
fn a_leader_that_does_not_answer_is_waited_for_only_for_a_while() {
    let (node, tasks) = node_and_tasks(&MemoryDisk::new(1), &[]);
    drop(led_by_other(&tasks, &node));
    tasks.end_spawned();
    let mut client = Client::new(&node, Listener::Broker);
    let mut cx = Context::from_waker(Waker::noop());
    assert!(client.raw(question()).expect("it is taken").is_none());
    // Drop the probe, as if the leader never answered.
    tasks.end_spawned();
    assert!(client.poll(&mut cx).is_none());
    tasks.wake_all();
    let mut answer = client.poll(&mut cx).expect("it may be frozen, and nothing is known");
    answer.advance(4);
    assert_eq!(decode_leader_and_brokers(answer).0, OTHER);
}

#[test]
fn an_answer_that_waited_for_its_turn_is_not_stale() {
    let (node, tasks) = node_and_tasks(&MemoryDisk::new(1), &[]);
    let mut controller = Client::new(&node, Listener::Controller);
    let mut client = Client::new(&node, Listener::Broker);
    let alive = register(&node, &mut controller);
    create(&mut client, "orders", vec![OTHER, NodeId(1)]);
    create(&mut client, "here", vec![NodeId(1), OTHER]);
    let produce = encode(11, &produce_request("here", -1, batch(&["a"])));
    assert!(client.raw(produce).expect("it is taken").is_none(), "the other replica does not have it");
    assert!(client.raw(question()).expect("it is taken").is_none(), "answers go out in order");

    let fenced = controller.call(1, &BrokerHeartbeatRequest { want_fence: true, ..alive });
    assert!(fenced.is_fenced, "{fenced:?}");
    let mut cx = Context::from_waker(Waker::noop());
    client.poll(&mut cx).expect("the dead replica is waited for no longer");
    let mut answer = client.poll(&mut cx).expect("the next one's turn");
    answer.advance(4);
    assert_eq!(decode_leader_and_brokers(answer).0, NodeId(1));
    tasks.end_spawned();
}

#[test]
fn a_client_of_any_version_that_asks_the_wrong_broker_is_told_so() {
    let (node, env) = node_and_tasks(&MemoryDisk::new(1), &[]);
    let mut controller = Client::with_tasks(&node, Listener::Controller, &env);
    register(&node, &mut controller);
    let mut client = Client::with_tasks(&node, Listener::Broker, &env);
    let id = create(&mut client, "orders", vec![OTHER]);
    let refused = ErrorCode::NotLeaderOrFollower;
    for version in 3..=13 {
        let mut request = produce_request("orders", -1, batch(&["a"]));
        request.topic_data[0].topic_id = TopicId(id);
        let response = client.call(version, &request);
        let answer = &response.responses[0].partition_responses[0];
        assert_eq!((answer.error_code, answer.current_leader.leader_id == OTHER), (refused, version >= 10));
        let endpoint = response.node_endpoints.first().map(|at| (at.node_id, &*at.host, at.port));
        assert_eq!(endpoint, (version >= 10).then_some((OTHER, "dead", 9092)));
    }
    for version in 4..=18 {
        let mut request = fetch_request("orders", 0);
        request.topics[0].topic_id = TopicId(id);
        let response = client.call(version, &request);
        let answer = &response.responses[0].partitions[0];
        assert_eq!((answer.error_code, answer.current_leader.leader_id == OTHER), (refused, version >= 16));
        let endpoint = response.node_endpoints.first().map(|at| (at.node_id, &*at.host, at.port));
        assert_eq!(endpoint, (version >= 16).then_some((OTHER, "dead", 9092)));
    }
    env.end_spawned();
}

#[test]
fn a_follower_lists_its_offsets_to_a_debugging_client() {
    let (node, tasks) = node_and_tasks(&MemoryDisk::new(1), &[]);
    drop(led_by_other(&tasks, &node));
    tasks.end_spawned();
    let mut client = Client::new(&node, Listener::Broker);
    let answers = [-1, -2].map(|replica| {
        let request = ListOffsetsRequest {
            replica_id: NodeId(replica),
            ..crate::support::records::list_offsets_request("orders", -1)
        };
        let answer = &client.call(5, &request).topics[0].partitions[0];
        (answer.error_code, answer.offset)
    });
    assert_eq!(answers, [(ErrorCode::NotLeaderOrFollower, Offset::NONE), (ErrorCode::None, Offset(0))]);
}

#[test]
fn version_0_of_metadata_reports_a_replica_that_is_down() {
    let (node, tasks) = node_and_tasks(&MemoryDisk::new(1), &[]);
    let (mut controller, alive) = led_by_other(&tasks, &node);
    assert!(controller.call(1, &BrokerHeartbeatRequest { want_fence: true, ..alive }).is_fenced);
    let mut client = Client::with_tasks(&node, Listener::Broker, &tasks);
    let answers = [0, 1].map(|version| {
        let topic = MetadataRequestTopic { name: Some("orders".into()), ..Default::default() };
        let mut response =
            client.call(version, &MetadataRequest { topics: Some(vec![topic]), ..Default::default() });
        let partition = response.topics.remove(0).partitions.remove(0);
        (partition.error_code, partition.replica_nodes)
    });
    let expected =
        [(ErrorCode::ReplicaNotAvailable, vec![NodeId(1)]), (ErrorCode::None, vec![OTHER, NodeId(1)])];
    assert_eq!(answers, expected);
    tasks.end_spawned();
}
