//! Moves between log directories, and cordons. The metadata log has a directory of its own, so that faults in the two
//! others do not halt the node.

use std::io::{ErrorKind, IoSlice};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Waker};

use chronik_broker::Node;
use chronik_fakes::disk::{Failure, Fault, MemoryDisk, Operation};
use chronik_log::disk::{Disk, Mode};
use chronik_records::batch::BatchIter;
use chronik_types::{ErrorCode, NodeId, PartitionIndex};
use chronik_wire::Listener;
use chronik_wire::client::decode_response;
use chronik_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use chronik_wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use chronik_wire::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, DeleteTopicsRequest,
    DescribeLogDirsRequest, IncrementalAlterConfigsRequest, create_topics_request,
    incremental_alter_configs_request,
};

use crate::support::records::{batch, create, create_request, delete_records, fetch, idempotent, produce};
use crate::support::{Client, TestEnv, encode, node_and_tasks};

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const SETTINGS: [(&str, &str); 6] = [
    ("log.dirs", "/a,/b"),
    ("metadata.log.dir", "/metadata"),
    ("chronik.change.feed.enable", "false"),
    ("chronik.journal.bytes", "32768"),
    ("log.index.interval.bytes", "200"),
    ("log.segment.delete.delay.ms", "0"),
];
const KAFKAS: &str = "t-0.0123456789abcdef0123456789abcdef-future";

/// A node with the topic `t`, and the values that it has acknowledged.
struct Rig {
    disk: MemoryDisk,
    node: Arc<Node>,
    env: Arc<TestEnv>,
    client: Client,
    start: usize,
    acked: Vec<String>,
}

impl Rig {
    fn on(disk: MemoryDisk, (start, acked): (usize, Vec<String>)) -> Rig {
        let (node, env) = node_and_tasks(&disk, &SETTINGS);
        Rig { client: Client::with_tasks(&node, Listener::Broker, &env), disk, node, env, start, acked }
    }

    /// Starts a node whose topic `t` is in `/a`. Its log has two segments, the last of which is in the journal, and its
    /// first records are deleted.
    fn new(seed: u64) -> Rig {
        let mut rig = Rig::on(MemoryDisk::new(seed), (2, Vec::new()));
        assert_eq!(rig.alter("t", "/a"), ErrorCode::UnknownTopicOrPartition);
        create(&mut rig.client, "t", &[("segment.index.bytes", "36"), ("retention.ms", "-1")]);
        (0..12).for_each(|_| rig.produce().unwrap());
        assert_eq!(delete_records(&mut rig.client, "t", 2), Ok(2));
        rig
    }

    fn produce(&mut self) -> Result<(), ErrorCode> {
        let value = format!("{:040}", self.acked.len());
        let offset = produce(&mut self.client, "t", idempotent(&[&value], 7, self.acked.len() as i32))?;
        assert_eq!(offset, self.acked.len() as i64);
        self.acked.push(value);
        Ok(())
    }

    fn alter(&mut self, topic: &str, path: &str) -> ErrorCode {
        self.client.call(2, &alter_request(topic, path)).results[0].partitions[0].error_code
    }

    fn set(&mut self, key: &str, value: Option<&str>) {
        let config = incremental_alter_configs_request::AlterableConfig {
            name: key.into(),
            config_operation: value.is_none().into(),
            value: value.map(Into::into),
        };
        let resources = vec![incremental_alter_configs_request::AlterConfigsResource {
            resource_type: 4,
            resource_name: "1".into(),
            configs: vec![config],
        }];
        let answer = self.client.call(1, &IncrementalAlterConfigsRequest { resources, ..Default::default() });
        assert_eq!(answer.responses[0].error_code, ErrorCode::None);
    }

    /// Returns the directories in which DescribeLogDirs lists the topic. A future replica is shown with its lag.
    fn places(&mut self, topic: &str) -> Vec<String> {
        let mut found = Vec::new();
        for dir in self.client.call(5, &DescribeLogDirsRequest { topics: None }).results {
            for one in dir.topics.iter().filter(|one| *one.name == *topic).flat_map(|one| &one.partitions) {
                let future =
                    if one.is_future_key { format!(" lag {}", one.offset_lag) } else { String::new() };
                found.push(format!("{}{future}", &*dir.log_dir));
            }
        }
        found
    }

    fn pass(&self, seconds: u64) {
        for _ in 0..seconds {
            self.env.pass(1000);
            self.env.wake_all();
        }
    }

    /// Begins a move to `/b` that copies 100 bytes per step, and returns after a few steps, with the move unfinished.
    fn begin_slowly(&mut self) {
        self.set(RATE, Some("400"));
        assert_eq!(self.alter("t", "/b"), ErrorCode::None);
        self.pass(1);
    }

    fn end(self, how: fn(&MemoryDisk)) -> (MemoryDisk, (usize, Vec<String>)) {
        self.env.end_spawned();
        drop((self.client, self.node));
        how(&self.disk);
        self.disk.clear_faults();
        (self.disk, (self.start, self.acked))
    }

    fn restart(self, how: fn(&MemoryDisk)) -> Rig {
        let (disk, records) = self.end(how);
        Rig::on(disk, records)
    }

    /// Checks that the log is in `dir` alone, that the controller knows it, and that it has what was acknowledged.
    fn assert_settled_in(&mut self, dir: &str) {
        self.pass(2);
        assert_eq!(self.places("t"), [dir]);
        assert_eq!(folders(&self.disk), [format!("{dir}/t-0")]);
        let image = self.node.inspect().image;
        let assigned =
            image.state.topic_named("t").unwrap().partitions.values().next().unwrap().directory(NodeId(1));
        let meta = self.disk.content(&Path::new(dir).join("meta.properties")).unwrap();
        assert!(String::from_utf8(meta).unwrap().contains(&chronik_types::uuid_to_text(assigned.unwrap())));
        // If the last produce was appended but its response was lost, this one repeats it and is deduplicated.
        self.produce().unwrap();
        let mut read = Vec::new();
        while self.start + read.len() < self.acked.len() {
            let more = fetch(&mut self.client, "t", (self.start + read.len()) as i64).unwrap();
            assert!(!more.is_empty(), "records are missing after {read:?}");
            read.extend(more);
        }
        assert_eq!(read, self.acked[self.start..]);
        assert_eq!(fetch(&mut self.client, "t", self.start as i64 - 1), Err(ErrorCode::OffsetOutOfRange));
    }
}

fn alter_request(topic: &str, path: &str) -> AlterReplicaLogDirsRequest {
    let topics = vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![PartitionIndex(0)] }];
    AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] }
}

fn names(disk: &MemoryDisk, dir: &str) -> Vec<String> {
    disk.list(Path::new(dir)).unwrap().into_iter().map(|entry| format!("{dir}/{}", entry.name)).collect()
}

fn folders(disk: &MemoryDisk) -> Vec<String> {
    ["/a", "/b"].iter().flat_map(|dir| names(disk, dir)).filter(|path| path.contains("/t-0")).collect()
}

fn segments(disk: &MemoryDisk, folder: &str) -> Vec<String> {
    names(disk, folder)
        .into_iter()
        .filter(|path| Path::new(path).extension().is_some_and(|end| end == "log"))
        .collect()
}

/// Checks that Kafka could continue every future folder: it has a topic id, and no segment follows a gap.
fn assert_futures_are_prefixes(disk: &MemoryDisk) {
    for folder in folders(disk).iter().filter(|folder| folder.ends_with("-future")) {
        assert!(
            disk.content(&Path::new(folder).join("partition.metadata")).unwrap().starts_with(b"version: 0")
        );
        let mut end = 0;
        for path in segments(disk, folder) {
            assert!(path.ends_with(&format!("/{end:020}.log")), "{path} does not begin at {end}");
            let content = disk.content(Path::new(&path)).unwrap();
            let sound =
                BatchIter::new(&content).map_while(|batch| batch.ok().filter(|one| one.verify_crc().is_ok()));
            end = sound.last().map_or(end, |batch| batch.header().next_offset().0);
        }
    }
}

/// Injects a fault at each disk operation of a move under load in turn, restarts, and finishes the move.
fn at_every_step(failure: Failure, end: fn(&MemoryDisk)) {
    for after in 0.. {
        let mut rig = Rig::new(after);
        let before = rig.disk.operations();
        rig.disk.inject(Fault { operation: None, path: String::new(), after, times: 1, failure });
        let mut has_begun = false;
        let mut cx = Context::from_waker(Waker::noop());
        // The node halts if it is left without a directory.
        let _ = catch_unwind(AssertUnwindSafe(|| {
            rig.env.hold_work();
            rig.client.connection.start(encode(2, &alter_request("t", "/b")), &mut cx).unwrap();
            rig.env.do_work();
            let answer = rig.client.poll(&mut cx).unwrap().slice(4..);
            let answer = decode_response::<AlterReplicaLogDirsRequest>(2, answer).unwrap().1;
            has_begun = answer.results[0].partitions[0].error_code == ErrorCode::None;
            // A record is appended before each step of the copy, and after the switch.
            for _ in 0..5 {
                rig.env.hold_work();
                rig.env.run_spawned();
                let _ = rig.produce();
                rig.env.do_work();
            }
        }));
        let is_last = rig.disk.operations() - before <= after;
        assert!(
            !is_last || after > 60 && rig.places("t") == ["/b"],
            "the move ended after {after} operations"
        );
        let (disk, records) = rig.end(end);
        assert_futures_are_prefixes(&disk);
        let mut rig = Rig::on(disk, records);
        if !has_begun || failure == Failure::Error(ErrorKind::StorageFull) {
            assert_eq!(rig.alter("t", "/b"), ErrorCode::None);
        }
        rig.assert_settled_in("/b");
        if is_last {
            return;
        }
    }
}

#[test]
fn a_power_failure_at_any_step_loses_nothing() {
    at_every_step(Failure::PowerOff, MemoryDisk::crash);
}

#[test]
fn a_kill_at_any_step_loses_nothing() {
    at_every_step(Failure::PowerOff, MemoryDisk::kill);
}

#[test]
fn a_disk_that_fails_at_any_step_loses_nothing() {
    at_every_step(Failure::Error(ErrorKind::Other), MemoryDisk::crash);
}

#[test]
fn a_disk_that_is_full_at_any_step_loses_nothing() {
    at_every_step(Failure::Error(ErrorKind::StorageFull), MemoryDisk::crash);
}

#[test]
fn a_move_is_throttled_described_and_cancelled() {
    let mut rig = Rig::new(1);
    assert_eq!(segments(&rig.disk, "/a/t-0").len(), 2);
    let codes = ["/c", "/b/", "/metadata", "/a"].map(|path| rig.alter("t", path));
    assert_eq!(
        codes,
        [ErrorCode::LogDirNotFound, ErrorCode::LogDirNotFound, ErrorCode::LogDirNotFound, ErrorCode::None]
    );
    assert_eq!(
        ["/b", "/c"].map(|path| rig.alter(&"x".repeat(249), path)),
        [ErrorCode::InvalidTopicException; 2]
    );
    rig.begin_slowly();
    let places = rig.places("t");
    assert!(places[0] == "/a" && places[1].starts_with("/b lag ") && places[1] != "/b lag 0", "{places:?}");
    assert!(rig.node.metrics_page().contains("chronik_log_dir_moves 1"));
    assert_eq!(rig.alter("t", "/a"), ErrorCode::None);
    rig.assert_settled_in("/a");
    rig.begin_slowly();
    rig.set(RATE, None);
    rig.assert_settled_in("/b");
    assert_eq!(rig.alter("t", "/a"), ErrorCode::None);
    rig.assert_settled_in("/a");
    rig.restart(MemoryDisk::crash).assert_settled_in("/a");
}

#[test]
fn retention_and_deletion_reach_the_copy() {
    let mut rig = Rig::new(1);
    rig.begin_slowly();
    assert_eq!(delete_records(&mut rig.client, "t", 11), Ok(11));
    rig.start = 11;
    rig.pass(3);
    rig.assert_settled_in("/b");
    assert_eq!(segments(&rig.disk, "/b/t-0").len(), 1);

    let mut rig = Rig::new(1);
    rig.begin_slowly();
    rig.client.call(5, &DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() });
    rig.pass(2);
    assert_eq!(folders(&rig.disk), [""; 0]);
    assert!(rig.node.metrics_page().contains("chronik_log_dir_moves 0"));
}

#[test]
fn a_move_does_not_fill_its_destination() {
    let mut rig = Rig::new(1);
    rig.disk.set_capacity(rig.disk.used_bytes() + 1000);
    assert_eq!(rig.alter("t", "/b"), ErrorCode::None);
    rig.env.run_spawned();
    assert!(rig.node.metrics_page().contains("chronik_log_dirs_full 0"));
    rig.disk.set_capacity(u64::MAX);
    rig.assert_settled_in("/a");
}

#[test]
fn a_clean_stop_hides_the_copy_from_kafka_and_keeps_it() {
    let mut rig = Rig::new(1);
    rig.begin_slowly();
    rig.pass(1);
    rig.set(RATE, None);
    rig.env.finish(rig.node.stop());
    let (disk, records) = rig.end(MemoryDisk::crash);
    assert_eq!(segments(&disk, &folders(&disk)[1]), [""; 0]);
    assert!(disk.exists(Path::new("/b/.kafka_cleanshutdown")).unwrap());
    Rig::on(disk, records).assert_settled_in("/b");
}

#[test]
fn a_move_that_kafka_began_starts_again() {
    let (disk, records) = Rig::new(1).end(MemoryDisk::kill);
    let write = |path: &str, bytes: &[u8]| {
        disk.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
        disk.open(Path::new(path), Mode::Create)
            .unwrap()
            .write_all_at(&mut [IoSlice::new(bytes)], 0)
            .unwrap();
    };
    write(
        &format!("/b/{KAFKAS}/partition.metadata"),
        &disk.content(Path::new("/a/t-0/partition.metadata")).unwrap(),
    );
    write(&format!("/b/{KAFKAS}/00000000000000000000.log"), &batch(&["truncated long ago"]));
    write(&format!("/b/{KAFKAS}/00000000000000000001.snapshot"), b"stale");
    write("/b/t-0.ffffffffffffffffffffffffffffffff-future/00000000000000000000.log", b"without a topic id");
    Rig::on(disk, records).assert_settled_in("/b");
}

#[test]
fn a_future_log_replaces_an_original_that_is_gone_if_the_controller_has_its_directory() {
    let rig = Rig::new(1);
    rig.pass(1);
    rig.env.finish(rig.node.stop());
    let (disk, records) = rig.end(MemoryDisk::kill);
    disk.rename(Path::new("/a/t-0"), &Path::new("/a").join(KAFKAS)).unwrap();
    Rig::on(disk, records).assert_settled_in("/a");
}

#[test]
fn a_future_log_without_an_original_is_set_aside_if_the_metadata_may_be_older() {
    for has_original in [false, true] {
        let rig = Rig::new(1);
        rig.pass(1);
        rig.env.finish(rig.node.stop());
        let (disk, _) = rig.end(MemoryDisk::kill);
        // The directories of a new cluster record no position in the metadata log, like those that Kafka has used.
        let new = MemoryDisk::new(2);
        node_and_tasks(&new, &SETTINGS).1.end_spawned();
        new.kill();
        for (dir, folder) in [("/b", KAFKAS), ("/a", "t-0")].into_iter().take(1 + usize::from(has_original)) {
            new.remove_file(&Path::new(dir).join("log-bounds")).ok();
            new.create_dir_all(&Path::new(dir).join(folder)).unwrap();
            for file in disk.list(Path::new("/a/t-0")).unwrap() {
                let content = disk.content(&Path::new("/a/t-0").join(&file.name)).unwrap();
                let copy = new.open(&Path::new(dir).join(folder).join(&file.name), Mode::Create).unwrap();
                copy.write_all_at(&mut [IoSlice::new(&content)], 0).unwrap();
            }
        }
        let rig = Rig::on(new, (0, Vec::new()));
        rig.pass(2);
        let [stray] = &folders(&rig.disk)[..] else { panic!("{:?}", folders(&rig.disk)) };
        assert!(
            stray.starts_with(if has_original { "/a" } else { "/b" }) && stray.ends_with("-stray"),
            "{stray}"
        );
        assert_eq!(segments(&rig.disk, stray).len(), 2);
    }
}

#[test]
fn a_future_log_without_an_original_is_not_overwritten_if_the_metadata_names_another_directory() {
    assert_orphan_is_set_aside(&[]);
}

#[test]
fn a_future_log_without_an_original_and_without_a_topic_id_is_not_deleted() {
    assert_orphan_is_set_aside(&["partition.metadata"]);
}

/// Turns the log in `/a` into a future log in `/b` that lacks the files `missing`, and starts the node.
fn assert_orphan_is_set_aside(missing: &[&str]) {
    let rig = Rig::new(1);
    rig.pass(1);
    rig.env.finish(rig.node.stop());
    let (disk, records) = rig.end(MemoryDisk::kill);
    let future = Path::new("/b").join(KAFKAS);
    disk.rename(Path::new("/a/t-0"), &future).unwrap();
    for file in missing {
        disk.remove_file(&future.join(file)).unwrap();
    }
    // Kafka keeps no such file, by which the start would know that a log is missing.
    disk.remove_file(Path::new("/a/log-bounds")).unwrap();
    let content = |folder: &str| {
        segments(&disk, folder).iter().map(|path| disk.content(Path::new(path)).unwrap()).collect()
    };
    let before: Vec<_> = content(future.to_str().unwrap());
    Rig::on(disk.clone(), records).pass(2);
    let stray = folders(&disk).into_iter().find(|folder| folder.ends_with("-stray")).unwrap();
    assert_eq!((before.len(), content(&stray)), (2, before.clone()));
}

#[test]
fn a_log_stays_offline_if_its_new_directory_is_missing_before_the_controller_knows_of_the_move() {
    let mut rig = Rig::new(1);
    rig.pass(2);
    let failure = Failure::Error(ErrorKind::StorageFull);
    rig.disk.inject(Fault { operation: None, path: "/metadata/".into(), after: 0, times: u64::MAX, failure });
    assert_eq!(rig.alter("t", "/b"), ErrorCode::None);
    rig.pass(1);
    assert_eq!(rig.places("t"), ["/b"]);
    rig.produce().unwrap();
    let mut rig = rig.restart(|disk| {
        disk.kill();
        disk.rename(Path::new("/b"), Path::new("/unmounted")).unwrap();
    });
    rig.pass(2);
    assert!(rig.produce().is_err());
    let mut rig = rig.restart(|disk| {
        disk.kill();
        disk.remove_dir_all(Path::new("/b")).unwrap();
        disk.rename(Path::new("/unmounted"), Path::new("/b")).unwrap();
    });
    rig.assert_settled_in("/b");
    assert!(names(&rig.disk, "/a").iter().all(|name| !name.contains(".moved")));
}

#[test]
fn a_response_names_a_topic_once() {
    let mut rig = Rig::new(1);
    let mut request = alter_request("t", "/a");
    request.dirs.extend(alter_request("t", "/b").dirs);
    request.dirs[1].topics[0].partitions = vec![PartitionIndex(1)];
    let results = rig.client.call(2, &request).results;
    assert_eq!((results.len(), results[0].partitions.len()), (1, 2));
}

#[test]
fn an_offline_directory_has_no_size() {
    let mut rig = Rig::new(1);
    let failure = Failure::Error(ErrorKind::Other);
    rig.disk.inject(Fault { operation: None, path: "/a/".into(), after: 0, times: 1, failure });
    assert!(rig.produce().is_err());
    let offline = rig.client.call(5, &DescribeLogDirsRequest { topics: None }).results.remove(0);
    assert_eq!(
        (offline.error_code, offline.total_bytes, offline.usable_bytes),
        (ErrorCode::KafkaStorageError, -1, -1)
    );
}

#[test]
#[should_panic(expected = "log.dir.failure.timeout.ms")]
fn a_broker_that_cannot_report_a_failed_directory_halts() {
    let mut rig = Rig::new(1);
    rig.pass(2);
    for (path, kind) in [("/metadata/", ErrorKind::StorageFull), ("/a/", ErrorKind::Other)] {
        rig.disk.inject(Fault {
            operation: Some(Operation::Write),
            path: path.into(),
            after: 0,
            times: u64::MAX,
            failure: Failure::Error(kind),
        });
    }
    assert!(rig.produce().is_err());
    rig.pass(40);
}

#[test]
fn an_idle_directory_that_is_gone_or_takes_no_writes_goes_offline() {
    for (writes_fail, seconds, code) in [
        (None, 4, ErrorCode::KafkaStorageError),
        (Some(ErrorKind::Other), 40, ErrorCode::KafkaStorageError),
        (Some(ErrorKind::StorageFull), 40, ErrorCode::None),
    ] {
        let mut rig = Rig::new(1);
        rig.pass(70);
        match writes_fail.map(Failure::Error) {
            None => rig.disk.remove_dir_all(Path::new("/b")).unwrap(),
            Some(failure) => rig.disk.inject(Fault {
                operation: None,
                path: "/b/".into(),
                after: 0,
                times: u64::MAX,
                failure,
            }),
        }
        rig.pass(seconds);
        let dirs = rig.client.call(5, &DescribeLogDirsRequest { topics: None }).results;
        assert_eq!(dirs[1].error_code, code, "{writes_fail:?}");
        create(&mut rig.client, "new", &[]);
        assert!(code.is_none() || rig.places("new") == ["/a"]);
    }
}

#[test]
fn new_replicas_go_where_they_are_wanted_and_not_where_it_is_cordoned() {
    let mut rig = Rig::new(1);
    assert_eq!(rig.alter("wanted", "/a"), ErrorCode::UnknownTopicOrPartition);
    create(&mut rig.client, "wanted", &[]);
    rig.set("cordoned.log.dirs", Some("/b"));
    create(&mut rig.client, "other", &[]);
    assert_eq!([rig.places("wanted"), rig.places("other")], [["/a"], ["/a"]]);
    assert_eq!(rig.alter("t", "/b"), ErrorCode::InvalidReplicaAssignment);
    let dirs = rig.client.call(5, &DescribeLogDirsRequest { topics: None }).results;
    assert_eq!(dirs.iter().map(|dir| dir.is_cordoned).collect::<Vec<_>>(), [false, true]);

    // Setting or removing a cordon is in effect as soon as the request is answered.
    rig.set("cordoned.log.dirs", Some("*"));
    let mut request = create_request("refused", &[]);
    assert_eq!(rig.client.call(7, &request).topics[0].error_code, ErrorCode::InvalidReplicationFactor);
    let topic = &mut request.topics[0];
    (topic.num_partitions, topic.replication_factor) = (-1, -1);
    topic.assignments = vec![create_topics_request::CreatableReplicaAssignment {
        broker_ids: vec![NodeId(1)],
        ..Default::default()
    }];
    assert_eq!(rig.client.call(7, &request).topics[0].error_code, ErrorCode::InvalidReplicaAssignment);
    let partitions = vec![ReassignablePartition { replicas: Some(vec![NodeId(1)]), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: "t".into(), partitions }];
    let answer = rig.client.call(1, &AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    assert_eq!(answer.responses[0].partitions[0].error_code, ErrorCode::None, "a replica may stay");
    rig.set("cordoned.log.dirs", None);
    assert_eq!(rig.client.call(7, &request).topics[0].error_code, ErrorCode::None);
    assert_eq!(rig.places("refused"), ["/b"]);
    // A log without files moves too.
    assert_eq!(rig.alter("refused", "/a"), ErrorCode::None);
    rig.pass(1);
    assert_eq!(produce(&mut rig.client, "refused", batch(&["x"])), Ok(0));
    let mut rig = rig.restart(MemoryDisk::crash);
    assert_eq!(
        (rig.places("refused"), fetch(&mut rig.client, "refused", 0)),
        (vec!["/a".into()], Ok(vec!["x".into()]))
    );
}

#[test]
fn a_move_finds_a_directory_that_has_failed_unnoticed() {
    for (gone, to) in [("/a", "/a"), ("/a", "/b"), ("/b", "/b")] {
        let mut rig = Rig::new(1);
        rig.disk.remove_dir_all(Path::new(gone)).unwrap();
        assert_eq!(rig.alter("t", to), ErrorCode::KafkaStorageError, "{gone} is gone, to {to}");
    }
}
