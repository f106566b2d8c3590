//! Stopping a node: whatever happens while it closes its logs, the next start has nothing to recover and has
//! lost nothing.

use std::path::Path;
use std::sync::Arc;

use crate::support::records::{batch, create, delete_records, fetch, produce};
use crate::support::{Client, TestEnv, node_and_tasks, options};
use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_types::NodeId;
use chronik_wire::Listener;
use chronik_wire::messages::MetadataRequest;

const TOPICS: [&str; 3] = ["one", "three", "two"];

/// Returns the offsets that a checkpoint file has for the test topics, sorted by name.
fn checkpoint(disk: &MemoryDisk, name: &str) -> Vec<(String, i64)> {
    let text = disk.content(&Path::new("/data").join(name)).expect("it has been written");
    let text = String::from_utf8(text).expect("it is text");
    let lines = text.lines().skip(2).filter_map(|line| {
        let mut words = line.split(' ');
        let topic = words.next().filter(|topic| TOPICS.contains(topic))?;
        Some((topic.to_owned(), words.nth(1)?.parse().ok()?))
    });
    let mut lines: Vec<(String, i64)> = lines.collect();
    lines.sort_unstable();
    lines
}

#[test]
fn a_single_node_gives_up_its_partitions_before_it_stops() {
    let (node, tasks) = node_and_tasks(&MemoryDisk::new(1), &[]);
    let mut client = Client::new(&node, Listener::Broker);
    create(&mut client, "one", &[]);
    tasks.finish(node.leave());
    let topics = client.call(12, &MetadataRequest { topics: None, ..Default::default() }).topics;
    let topic = topics.iter().find(|topic| topic.name.as_deref() == Some("one")).expect("it is listed");
    assert_eq!(topic.partitions[0].leader_id, NodeId::NONE);
}

#[test]
fn a_checkpoint_while_the_logs_are_closed_keeps_all_of_them() {
    let disk = MemoryDisk::new(1);
    let (node, tasks) = node_and_tasks(&disk, &[]);
    let mut client = Client::new(&node, Listener::Broker);
    for topic in TOPICS {
        create(&mut client, topic, &[]);
        assert_eq!(produce(&mut client, topic, batch(&["a", "b", "c"])), Ok(0));
        assert_eq!(delete_records(&mut client, topic, 1), Ok(1));
    }
    tasks.finish(node.leave());
    let all = |offset: i64| TOPICS.map(|topic| (topic.to_owned(), offset));
    let is_whole = |when: &str| {
        assert_eq!(checkpoint(&disk, "recovery-point-offset-checkpoint"), all(3), "{when}");
        assert_eq!(checkpoint(&disk, "replication-offset-checkpoint"), all(3), "{when}");
        assert_eq!(checkpoint(&disk, "log-start-offset-checkpoint"), all(1), "{when}");
    };
    // Run all maintenance tasks once more, while the logs are closed.
    tasks.wake_all();
    assert!(disk.content(Path::new("/data/.kafka_cleanshutdown")).is_err(), "it has not stopped yet");
    tasks.finish(node.stop());
    is_whole("when it has stopped");
    assert!(disk.content(Path::new("/data/.kafka_cleanshutdown")).is_ok());
    drop((client, node));
    disk.kill();

    // A node that is stopped during startup keeps the previous run's checkpoints.
    let env = Arc::new(TestEnv::default());
    let second = Node::boot(Arc::<TestEnv>::clone(&env), options(&disk, &[])).expect("it boots");
    env.finish(second.stop());
    is_whole("when it was not up");
    drop(second);
    disk.kill();

    let third = crate::support::node(&disk, &[]);
    let mut client = Client::new(&third, Listener::Broker);
    for topic in TOPICS {
        assert_eq!(fetch(&mut client, topic, 1), Ok(vec!["b".to_owned(), "c".to_owned()]));
    }
}
