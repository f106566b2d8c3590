//! The share coordinator, as another broker uses it.

use std::sync::Arc;

use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_types::{ErrorCode, TopicId};
use chronik_wire::Listener;

use crate::support::records::create_request;
use crate::support::share_state::{delete, find, initialize, read, summarize, write};
use crate::support::{Client, TestEnv, encode, node_and_tasks};

fn start(disk: &MemoryDisk) -> (Arc<Node>, Arc<TestEnv>, Client) {
    let (node, env) = node_and_tasks(disk, &[("share.coordinator.state.topic.num.partitions", "1")]);
    let client = Client::with_tasks(&node, Listener::Broker, &env);
    env.run_spawned();
    (node, env, client)
}

/// Creates a topic and the state of its partition.
fn initialized(client: &mut Client, env: &TestEnv) -> TopicId {
    let topic = client.call(7, &create_request("t", &[])).topics[0].topic_id;
    assert_eq!(client.call(6, &find("g")).coordinators[0].error_code, ErrorCode::InvalidRequest);
    assert_eq!(client.call(6, &find(&format!("g:{topic}:0"))).coordinators[0].error_code, ErrorCode::None);
    env.run_spawned();
    assert_eq!(client.call(0, &initialize(topic, 1, 0)).results[0].partitions[0].error_code, ErrorCode::None);
    topic
}

fn stored(client: &mut Client, topic: TopicId) -> (i64, Vec<(i64, i64, i8)>) {
    let result = client.call(0, &read(topic, 0)).results.remove(0).partitions.remove(0);
    assert_eq!(result.error_code, ErrorCode::None);
    let batches = result.state_batches.iter();
    (
        result.start_offset.0,
        batches.map(|at| (at.first_offset.0, at.last_offset.0, at.delivery_state)).collect(),
    )
}

#[test]
fn concurrent_writes_share_syncs_and_survive_a_power_failure() {
    let disk = MemoryDisk::new(1);
    let (node, env, mut client) = start(&disk);
    let topic = initialized(&mut client, &env);
    let syncs = node.metrics.syncs.get();
    let mut answers =
        client.together((1..=100).map(|offset| encode(1, &write(topic, 0, &[(offset, offset, 2)]))));
    env.run_spawned();
    answers.extend(client.together([]));
    assert_eq!((answers.len(), node.metrics.syncs.get() - syncs), (100, 2));
    assert!(node.metrics_page().contains("chronik_share_coordinator_writes_total 100\n"));
    let unknown_state = client.call(1, &write(topic, 0, &[(0, 0, 9)]));
    assert_eq!(unknown_state.results[0].partitions[0].error_code, ErrorCode::InvalidRequest);

    env.end_spawned();
    drop((node, client));
    disk.crash();
    let (_node, _env, mut client) = start(&disk);
    assert_eq!(stored(&mut client, topic), (0, vec![(1, 100, 2)]));
    assert_eq!(client.call(0, &delete(topic)).results[0].partitions[0].error_code, ErrorCode::None);
    assert_eq!(client.call(1, &summarize(topic)).results[0].partitions[0].start_offset.0, -1);
}

#[test]
fn the_topic_is_pruned_up_to_the_latest_snapshot() {
    let disk = MemoryDisk::new(1);
    let (node, env, mut client) = start(&disk);
    let topic = initialized(&mut client, &env);
    for start in 1..10 {
        client.call(1, &write(topic, start, &[(20, 21, 3)]));
    }
    for _ in 0..2 {
        for _ in 0..300 {
            env.pass(1000);
            env.wake_all();
        }
        env.run_spawned();
        env.run_spawned();
    }
    let page = node.metrics_page();
    assert!(page.contains("chronik_share_coordinator_pruned_offset{partition=\"0\"} 10\n"), "{page}");

    env.end_spawned();
    drop((node, client));
    disk.crash();
    let (_node, _env, mut client) = start(&disk);
    assert_eq!(stored(&mut client, topic), (9, vec![(20, 21, 3)]));
}
