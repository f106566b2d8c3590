//! The removal of a deleted topic's files.

use std::path::Path;

use crate::support::records::{batch, create, delete_records, fetch, produce, produce_request};
use crate::support::{Client, node_and_tasks};
use chronik_fakes::disk::{Failure, Fault, MemoryDisk, Operation};
use chronik_log::disk::Disk;
use chronik_types::ErrorCode;
use chronik_wire::Listener;
use chronik_wire::messages::{DeleteTopicsRequest, delete_topics_request};

/// Returns the topics that have live folders, and those whose folders are marked for deletion.
fn folders(disk: &MemoryDisk) -> (Vec<String>, Vec<String>) {
    let mut there = Vec::new();
    let mut deleted = Vec::new();
    for entry in disk.list(Path::new("/data")).expect("the node has made it") {
        match entry.name.split_once("-0") {
            Some((topic, "")) if !topic.starts_with("__") => there.push(topic.to_owned()),
            Some((topic, rest)) if rest.ends_with("-delete") => deleted.push(topic.to_owned()),
            _ => {}
        }
    }
    (there, deleted)
}

fn delete(client: &mut Client, topic: &str) {
    let gone = delete_topics_request::DeleteTopicState { name: Some(topic.into()), ..Default::default() };
    let deleted = client.call(6, &DeleteTopicsRequest { topics: vec![gone], ..Default::default() });
    assert_eq!(deleted.responses[0].error_code, ErrorCode::None);
}

/// Creates `orders` with a record, and deletes it while the disk has no room to rename its folder.
fn delete_on_a_full_disk(disk: &MemoryDisk, client: &mut Client) {
    create(client, "orders", &[]);
    assert_eq!(produce(client, "orders", batch(&["a"])), Ok(0));
    let operation = Some(Operation::Rename);
    let failure = Failure::Error(std::io::ErrorKind::StorageFull);
    disk.inject(Fault { operation, path: "orders-0".into(), after: 0, times: 1000, failure });
    delete(client, "orders");
}

#[test]
fn a_deleted_topics_files_are_removed_after_the_brokers_delay() {
    let disk = MemoryDisk::new(1);
    let (node, tasks) = node_and_tasks(&disk, &[("chronik.topic.undelete.ms", "0")]);
    let mut client = Client::new(&node, Listener::Broker);
    for (topic, configs) in [("eager", &[("file.delete.delay.ms", "0")][..]), ("later", &[]), ("last", &[])] {
        create(&mut client, topic, configs);
        assert_eq!(produce(&mut client, topic, batch(&["a"])), Ok(0));
    }
    let mut delete = |topic| {
        delete(&mut client, topic);
        tasks.run_spawned();
        folders(&disk)
    };
    let names = |topics: &[&str]| topics.iter().map(|topic| (*topic).to_owned()).collect::<Vec<_>>();
    assert_eq!(delete("eager"), (names(&["last", "later"]), names(&["eager"])));
    assert_eq!(delete("later"), (names(&["last"]), names(&["eager", "later"])));
    tasks.wake_all();
    assert_eq!(folders(&disk), (names(&["last"]), names(&[])));
    assert_eq!(delete("last"), (names(&[]), names(&["last"])));
    // If the node stops before the delay is over, its next start removes the files.
    drop((client, node));
    tasks.end_spawned();
    disk.kill();
    let _node = crate::support::node(&disk, &[]);
    assert_eq!(folders(&disk), (names(&[]), names(&[])));
}

#[test]
fn a_kept_log_outlasts_a_restart_and_goes_before_the_disk_is_full() {
    let disk = MemoryDisk::new(1);
    disk.set_capacity(1 << 30);
    let keeping = [("chronik.topic.undelete.ms", "86400000")];
    let node = crate::support::node(&disk, &keeping);
    let mut client = Client::new(&node, Listener::Broker);
    create(&mut client, "orders", &[]);
    assert_eq!(produce(&mut client, "orders", batch(&["a"])), Ok(0));
    delete(&mut client, "orders");
    drop((client, node));
    disk.kill();
    let (_node, tasks) = node_and_tasks(&disk, &keeping);
    tasks.run_spawned();
    tasks.wake_all();
    assert_eq!(folders(&disk).1, ["orders"]);
    let space = disk.space(Path::new("/data")).unwrap();
    disk.set_capacity((space.total_bytes - space.available_bytes) * 21 / 20);
    tasks.wake_all();
    assert_eq!(folders(&disk), (vec![], vec![]));
    tasks.end_spawned();
}

#[test]
fn a_deletion_that_finds_the_disk_full_is_repeated_before_the_name_is_used_again() {
    let disk = MemoryDisk::new(1);
    let (node, tasks) = node_and_tasks(&disk, &[]);
    let mut client = Client::new(&node, Listener::Broker);
    delete_on_a_full_disk(&disk, &mut client);
    create(&mut client, "orders", &[]);
    assert!(produce(&mut client, "orders", batch(&["b"])).is_err());
    disk.clear_faults();
    tasks.run_spawned();
    tasks.wake_all();
    assert_eq!(produce(&mut client, "orders", batch(&["b"])), Ok(0));
    tasks.end_spawned();
}

#[test]
fn a_start_deletes_the_log_of_a_topic_whose_creation_and_deletion_it_replays() {
    let disk = MemoryDisk::new(1);
    let node = crate::support::node(&disk, &[]);
    let mut client = Client::new(&node, Listener::Broker);
    delete_on_a_full_disk(&disk, &mut client);
    drop((client, node));
    disk.kill();
    disk.clear_faults();
    assert_eq!(folders(&disk), (vec!["orders".to_owned()], vec![]));
    let _node = crate::support::node(&disk, &[]);
    assert_eq!(folders(&disk), (vec![], vec!["orders".to_owned()]), "it is not kept as a stray log");
}

/// Checkpoints are keyed by topic name, so a deleted topic's entries must not apply to a new topic of that name.
#[test]
fn a_recreated_topic_keeps_its_records_through_a_crash() {
    let disk = MemoryDisk::new(1);
    let node = crate::support::node(&disk, &[]);
    let mut client = Client::new(&node, Listener::Broker);
    create(&mut client, "orders", &[]);
    assert_eq!(produce(&mut client, "orders", batch(&["a", "b", "c"])), Ok(0));
    assert_eq!(delete_records(&mut client, "orders", 2), Ok(2));
    delete(&mut client, "orders");
    create(&mut client, "orders", &[]);
    assert_eq!(produce(&mut client, "orders", batch(&["x"])), Ok(0));
    assert_eq!(produce(&mut client, "orders", batch(&["y"])), Ok(1));
    drop((client, node));
    disk.kill();
    let node = crate::support::node(&disk, &[]);
    let mut client = Client::new(&node, Listener::Broker);
    assert_eq!(fetch(&mut client, "orders", 0).unwrap(), ["x", "y"]);
    // From here on the checkpoints include the new log.
    assert_eq!(delete_records(&mut client, "orders", 1), Ok(1));
    drop((client, node));
    disk.kill();
    let node = crate::support::node(&disk, &[]);
    let mut client = Client::new(&node, Listener::Broker);
    assert_eq!(fetch(&mut client, "orders", 0), Err(ErrorCode::OffsetOutOfRange));
}

#[test]
fn a_topic_that_is_deleted_before_its_sync_does_not_fail_the_others() {
    let disk = MemoryDisk::new(1);
    // On a small disk an append creates the files, so that acks=1 is answered before the sync.
    disk.set_capacity(1 << 30);
    let (node, tasks) = node_and_tasks(&disk, &[]);
    let mut client = Client::with_tasks(&node, Listener::Broker, &tasks);
    let mut request = produce_request("gone", 1, batch(&["a"]));
    create(&mut client, "gone", &[]);
    for topic in ["a", "b", "c", "d"] {
        create(&mut client, topic, &[]);
        request.topic_data.extend(produce_request(topic, 1, batch(&["a"])).topic_data);
    }
    let mut rounds = tasks.catch_syncs(|| {
        client.call(11, &request);
        client.settle();
    });
    assert_eq!(rounds.len(), 1);
    delete(&mut client, "gone");
    assert_eq!(folders(&disk).1, ["gone"]);
    rounds.remove(0)();
    assert_eq!(node.health_problem(), None);
    assert_eq!(produce(&mut client, "d", batch(&["b"])), Ok(1));
    tasks.end_spawned();
}
