//! Transactions on one node, in both protocols: committed records are read, aborted ones are not, and reads stop at an
//! open transaction.

use std::sync::Arc;

use crate::support::transactions::{self, Writer};
use crate::support::{Client, TestEnv, groups, node_and_tasks, records};
use bytes::Bytes;
use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_types::{ErrorCode, Offset, PartitionIndex, TopicId};
use chronik_wire::Listener;
use chronik_wire::messages::*;
use uuid::Uuid;

const SET: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

struct World {
    node: Arc<Node>,
    tasks: Arc<TestEnv>,
    client: Client,
}

impl World {
    fn new(disk: &MemoryDisk) -> World {
        let (node, tasks) = node_and_tasks(disk, SET);
        let mut client = Client::with_tasks(&node, Listener::Broker, &tasks);
        if client.call(9, &MetadataRequest { topics: None, ..Default::default() }).topics.is_empty() {
            records::create(&mut client, "orders", &[]);
        }
        World { node, tasks, client }
    }

    fn begin(&mut self) -> Writer {
        let find = FindCoordinatorRequest::default();
        let find =
            FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![transactions::ID.into()], ..find };
        assert_eq!(self.client.call(6, &find).coordinators[0].error_code, ErrorCode::None);
        self.run();
        let ready = self.client.call(5, &transactions::init(5));
        assert_eq!(ready.error_code, ErrorCode::None);
        (ready.producer_id.0, ready.producer_epoch.0)
    }

    /// Runs the background tasks for a few rounds.
    fn run(&self) {
        (0..6).for_each(|_| self.tasks.run_spawned());
    }

    fn produce(&mut self, version: i16, writer: Writer, sequence: i32, values: &[&str]) -> ErrorCode {
        let batch = transactions::batch(writer, sequence, values);
        let answer = self.client.call(version, &transactions::produce(version, "orders", batch));
        answer.responses[0].partition_responses[0].error_code
    }

    fn end(&mut self, version: i16, writer: Writer, commit: bool) -> Result<Writer, ErrorCode> {
        let ended = self.client.call(version, &transactions::end(version, writer, commit));
        self.run();
        match ended.error_code {
            ErrorCode::None if version >= 5 => Ok((ended.producer_id.0, ended.producer_epoch.0)),
            ErrorCode::None => Ok(writer),
            code => Err(code),
        }
    }

    /// Returns the last stable offset and the first offsets of the aborted transactions, from a `READ_COMMITTED` fetch.
    fn committed(&mut self) -> (i64, Vec<i64>) {
        let request = FetchRequest { isolation_level: 1, ..records::fetch_request("orders", 0) };
        let answer = self.client.call(11, &request);
        let partition = &answer.responses[0].partitions[0];
        let aborted = partition.aborted_transactions.iter().flatten();
        (partition.last_stable_offset.0, aborted.map(|aborted| aborted.first_offset.0).collect())
    }

    /// Pipelines two requests, runs the node until both are answered, and returns the second response.
    fn wait_for<R: RequestMessage>(&mut self, version: i16, frames: [Bytes; 2]) -> R::Response {
        let mut answers = self.client.together(frames);
        for _ in 0..10 {
            self.tasks.wake_all();
            let polled = self.client.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
            answers.extend(polled.map(|frame| frame.slice(4..)));
            self.client.settle();
        }
        assert_eq!(answers.len(), 2);
        chronik_wire::client::decode_response::<R>(version, answers.remove(1)).unwrap().1
    }

    fn topic(&mut self) -> Uuid {
        let all = self.client.call(12, &MetadataRequest { topics: None, ..Default::default() });
        all.topics.iter().find(|topic| topic.name.as_deref() == Some("orders")).unwrap().topic_id.0
    }
}

#[test]
fn the_newer_protocol_adds_partitions_where_they_are_written_to() {
    let mut world = World::new(&MemoryDisk::new(1));
    let first = world.begin();
    assert_eq!(world.produce(12, first, 0, &["a", "b"]), ErrorCode::None);
    assert_eq!(world.committed(), (0, vec![]), "it is open");
    let second = world.end(5, first, true).unwrap();
    assert_eq!((second, world.committed()), ((first.0, first.1 + 1), (3, vec![])));
    assert_eq!(world.produce(12, second, 0, &["c"]), ErrorCode::None);
    let third = world.end(5, second, false).unwrap();
    assert_eq!(world.committed(), (5, vec![3]));
    assert_eq!(world.produce(12, second, 1, &["late"]), ErrorCode::InvalidProducerEpoch);
    assert_eq!(world.end(5, third, true), Err(ErrorCode::InvalidTxnState));
    let producers = describe_producers_request::TopicRequest {
        name: "orders".into(),
        partition_indexes: vec![PartitionIndex(0)],
    };
    let producers = world.client.call(0, &DescribeProducersRequest { topics: vec![producers] });
    let one = &producers.topics[0].partitions[0].active_producers[0];
    assert_eq!((one.producer_epoch, one.last_sequence, one.current_txn_start_offset), (2, -1, Offset::NONE));
}

#[test]
fn the_older_protocol_adds_them_first() {
    let mut world = World::new(&MemoryDisk::new(1));
    let writer = world.begin();
    assert_eq!(world.produce(10, writer, 0, &["early"]), ErrorCode::InvalidTxnState);
    assert_eq!(world.produce(11, writer, 0, &["early"]), ErrorCode::TransactionAbortable);
    for (at, commit) in [(0, true), (1, false)] {
        let added = world.client.call(3, &transactions::add_partitions(3, "orders", writer));
        assert_eq!(
            added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
            ErrorCode::None
        );
        assert_eq!(world.produce(11, writer, at, &["a"]), ErrorCode::None);
        assert_eq!(world.end(4, writer, commit), Ok(writer));
    }
    assert_eq!(world.committed(), (4, vec![2]));
    let missing = world.client.call(3, &transactions::add_partitions(3, "nowhere", writer));
    let code = missing.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code;
    assert_eq!(code, ErrorCode::UnknownTopicOrPartition);
    // A transactional batch is rejected if its Produce request has no transactional id.
    let batch = transactions::batch(writer, 2, &["a"]);
    let refused = records::produce(&mut world.client, "orders", batch);
    assert_eq!(refused, Err(ErrorCode::TransactionalIdAuthorizationFailed));
}

#[test]
fn offsets_count_when_their_transaction_is_committed() {
    let mut world = World::new(&MemoryDisk::new(1));
    let mut writer = world.begin();
    let here = ("orders", world.topic());
    assert_eq!(
        world.client.call(6, &groups::find_coordinator(6, 0)).coordinators[0].error_code,
        ErrorCode::None
    );
    world.run();
    let offset = |world: &mut World, stable: bool| {
        let request = OffsetFetchRequest { require_stable: stable, ..groups::fetch(8, Some(here)) };
        let fetched = &world.client.call(8, &request).groups[0].topics[0].partitions[0];
        (fetched.error_code, fetched.committed_offset)
    };
    for (commit, version, before, after) in [(false, 5, -1, -1), (true, 5, -1, 7), (true, 4, 7, 7)] {
        if version < 5 {
            assert_eq!(
                world.client.call(4, &transactions::add_offsets(4, writer)).error_code,
                ErrorCode::None
            );
        }
        let committed =
            world.client.call(version, &transactions::commit_offsets(version, "orders", writer, 7));
        assert_eq!(committed.topics[0].partitions[0].error_code, ErrorCode::None, "{version}");
        assert_eq!(offset(&mut world, false), (ErrorCode::None, Offset(before)));
        assert_eq!(offset(&mut world, true).0, ErrorCode::UnstableOffsetCommit);
        writer = world.end(if version < 5 { 4 } else { 5 }, writer, commit).unwrap();
        assert_eq!(offset(&mut world, true), (ErrorCode::None, Offset(after)));
    }
}

#[test]
fn markers_are_sent_after_a_restart() {
    let disk = MemoryDisk::new(1);
    let mut world = World::new(&disk);
    let writer = world.begin();
    assert_eq!(world.produce(12, writer, 0, &["a"]), ErrorCode::None);
    let ended = world.client.call(5, &transactions::end(5, writer, true));
    assert_eq!(ended.error_code, ErrorCode::None);
    // The partition has not got its marker when the node dies.
    world.tasks.end_spawned();
    let World { node, client, tasks } = world;
    drop((client, node, tasks));
    disk.kill();
    let mut world = World::new(&disk);
    world.run();
    assert_eq!(world.committed(), (2, vec![]));
    let described = world.client.call(0, &transactions::describe());
    let codes = described.transaction_states.iter().map(|one| one.error_code);
    assert_eq!(codes.collect::<Vec<_>>(), [ErrorCode::None, ErrorCode::TransactionalIdNotFound]);
    assert_eq!(&*described.transaction_states[0].transaction_state, "CompleteCommit");
}

#[test]
fn a_marker_that_comes_again_ends_no_other_transaction() {
    let mut world = World::new(&MemoryDisk::new(1));
    let first = world.begin();
    assert_eq!(world.produce(12, first, 0, &["a"]), ErrorCode::None);
    let second = world.end(5, first, true).unwrap();
    let again = transactions::markers(2, "orders", second, true);
    let code = |world: &mut World| {
        let answer = world.client.call(2, &again);
        answer.markers[0].topics[0].partitions[0].error_code
    };
    assert_eq!(code(&mut world), ErrorCode::None, "nothing is open");
    assert_eq!(world.produce(12, second, 0, &["b"]), ErrorCode::None);
    assert_eq!(code(&mut world), ErrorCode::InvalidProducerEpoch);
    let listed = world.client.call(2, &transactions::list(2));
    assert_eq!((listed.transaction_states.len(), listed.unknown_state_filters.len()), (1, 1));
}

/// The next transaction's first batch arrives before the partition has the previous one's marker.
#[test]
fn the_next_transaction_waits_until_the_last_is_over() {
    let mut world = World::new(&MemoryDisk::new(1));
    let first = world.begin();
    assert_eq!(world.produce(12, first, 0, &["a"]), ErrorCode::None);
    let end = crate::support::encode(5, &transactions::end(5, first, true));
    let second = (first.0, first.1 + 1);
    let next = transactions::produce(12, "orders", transactions::batch(second, 0, &["b"]));
    let answer = world.wait_for::<ProduceRequest>(12, [end, crate::support::encode(12, &next)]);
    let answer = &answer.responses[0].partition_responses[0];
    assert_eq!((answer.error_code, answer.base_offset), (ErrorCode::None, Offset(2)));
}

#[test]
fn offsets_of_the_next_transaction_wait_too() {
    let mut world = World::new(&MemoryDisk::new(1));
    let first = world.begin();
    assert_eq!(
        world.client.call(6, &groups::find_coordinator(6, 0)).coordinators[0].error_code,
        ErrorCode::None
    );
    world.run();
    let committed = world.client.call(5, &transactions::commit_offsets(5, "orders", first, 1));
    assert_eq!(committed.topics[0].partitions[0].error_code, ErrorCode::None);
    let end = crate::support::encode(5, &transactions::end(5, first, true));
    let next = transactions::commit_offsets(5, "orders", (first.0, first.1 + 1), 2);
    let answer = world.wait_for::<TxnOffsetCommitRequest>(5, [end, crate::support::encode(5, &next)]);
    assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::None);
}

#[test]
fn offsets_name_their_topic_by_id_and_have_precise_errors_from_version_6_on() {
    let mut world = World::new(&MemoryDisk::new(1));
    let writer = world.begin();
    assert_eq!(
        world.client.call(6, &groups::find_coordinator(6, 0)).coordinators[0].error_code,
        ErrorCode::None
    );
    world.run();
    let orders = world.node.inspect().image.state.topic_id("orders").unwrap().0;
    let commit = |world: &mut World, version, id, epoch| {
        let mut request = transactions::commit_offsets(version, "orders", writer, 1);
        request.topics[0].topic_id = id;
        let request =
            TxnOffsetCommitRequest { member_id: "m".into(), generation_id_or_member_epoch: epoch, ..request };
        let answer = world.client.call(version, &request);
        assert!(version < 6 || answer.topics[0].topic_id == id);
        answer.topics[0].partitions[0].error_code
    };
    assert_eq!(commit(&mut world, 6, TopicId(uuid::Uuid::from_u128(777)), -1), ErrorCode::UnknownTopicId);
    assert_eq!(commit(&mut world, 5, TopicId(orders), 9), ErrorCode::IllegalGeneration);
    assert_eq!(commit(&mut world, 6, TopicId(orders), 9), ErrorCode::GroupIdNotFound);
    let join = ConsumerGroupHeartbeatRequest {
        group_id: transactions::add_offsets(0, writer).group_id,
        member_id: "m".into(),
        rebalance_timeout_ms: 1000,
        subscribed_topic_names: Some(vec!["orders".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let epoch = world.client.call(1, &join).member_epoch;
    assert_eq!(commit(&mut world, 5, TopicId(orders), epoch + 1), ErrorCode::IllegalGeneration);
    assert_eq!(commit(&mut world, 6, TopicId(orders), epoch + 1), ErrorCode::StaleMemberEpoch);
    assert_eq!(commit(&mut world, 6, TopicId(orders), epoch), ErrorCode::None);
}

#[test]
fn a_marker_behind_one_of_a_fenced_coordinator_is_not_taken_for_fenced() {
    /// The test group's partition of `__consumer_offsets`.
    const PARTITION_OF_GROUP: i32 = 28;
    let mut world = World::new(&MemoryDisk::new(1));
    world.begin();
    assert_eq!(
        world.client.call(6, &groups::find_coordinator(6, 0)).coordinators[0].error_code,
        ErrorCode::None
    );
    world.run();
    let markers = |producer, coordinator_epoch| {
        let mut request = transactions::markers(1, "__consumer_offsets", (producer, 0), true);
        request.markers[0].coordinator_epoch = coordinator_epoch;
        request.markers[0].topics[0].partition_indexes = vec![PartitionIndex(PARTITION_OF_GROUP)];
        request
    };
    world.client.call(1, &markers(70, 5));
    let mut both = markers(70, 4);
    both.markers.extend(markers(71, 5).markers);
    // Both markers are handled while this offset commit is still pending.
    let commit = crate::support::encode(8, &groups::commit(8, ("orders", world.topic()), -1));
    let answer = world.wait_for::<WriteTxnMarkersRequest>(1, [commit, crate::support::encode(1, &both)]);
    let code = |at: usize| answer.markers[at].topics[0].partitions[0].error_code;
    assert_eq!(
        [code(0), code(1)],
        [ErrorCode::TransactionCoordinatorFenced, ErrorCode::CoordinatorNotAvailable]
    );
}

#[test]
fn a_commit_that_arrives_late_on_an_abandoned_connection_does_not_end_the_next_transaction() {
    let mut world = World::new(&MemoryDisk::new(1));
    let writer = world.begin();
    world.client.call(3, &transactions::add_partitions(3, "orders", writer));
    let again = Client::with_tasks(&world.node, Listener::Broker, &world.tasks);
    let mut abandoned = std::mem::replace(&mut world.client, again);
    assert_eq!(world.end(3, writer, true), Ok(writer));
    world.client.call(3, &transactions::add_partitions(3, "orders", writer));
    assert!(abandoned.raw(crate::support::encode(3, &transactions::end(3, writer, true))).is_err());
    assert_eq!(world.end(3, writer, false), Ok(writer));
}

#[test]
fn an_open_transaction_gets_older_until_it_ends() {
    let mut world = World::new(&MemoryDisk::new(1));
    let page = |world: &World| {
        world.tasks.wake_all();
        let page = world.node.metrics_page();
        let line =
            page.lines().find(|line| line.starts_with("chronik_last_stable_offset_age_seconds ")).unwrap();
        line.split(' ').nth(1).unwrap().parse::<u64>().unwrap()
    };
    let first = world.begin();
    assert_eq!(world.produce(12, first, 0, &["a"]), ErrorCode::None);
    assert_eq!(page(&world), 0);
    world.tasks.pass(40_000);
    assert_eq!(world.produce(12, first, 1, &["b"]), ErrorCode::None);
    assert_eq!(page(&world), 40);
    let second = world.end(5, first, true).unwrap();
    assert_eq!(page(&world), 0);
    // The age starts again from zero for the next transaction.
    assert_eq!(world.produce(12, second, 0, &["c"]), ErrorCode::None);
    assert_eq!(page(&world), 0);
    world.tasks.pass(5_000);
    assert_eq!(page(&world), 5);
}

#[test]
fn a_first_batch_must_have_sequence_0_in_the_newer_protocol() {
    let mut world = World::new(&MemoryDisk::new(1));
    let writer = world.begin();
    let codes = [1, 0, 1].map(|sequence| world.produce(12, writer, sequence, &["a"]).code());
    assert_eq!(codes, [45, 0, 0]);
    assert_eq!(records::fetch(&mut world.client, "orders", 0).unwrap(), ["a", "a"]);
}

#[test]
fn a_batch_cannot_overtake_one_that_was_told_to_try_again() {
    let mut world = World::new(&MemoryDisk::new(1));
    // There is no coordinator yet. (0, 0) is the id and epoch that the first producer will get.
    assert_eq!(world.produce(11, (0, 0), 0, &["a"]), ErrorCode::NotEnoughReplicas);
    let writer = world.begin();
    assert_eq!(writer, (0, 0));
    world.client.call(3, &transactions::add_partitions(3, "orders", writer));
    let codes = [1, 0, 1].map(|sequence| world.produce(11, writer, sequence, &["a"]).code());
    assert_eq!(codes, [45, 0, 0]);
}

#[test]
fn a_fetch_lists_only_the_aborted_transactions_that_it_touches() {
    let mut world = World::new(&MemoryDisk::new(1));
    let mut writer = world.begin();
    let value = "x".repeat(5000);
    for _ in 0..20 {
        assert_eq!(world.produce(12, writer, 0, &[&value]), ErrorCode::None);
        writer = world.end(5, writer, false).unwrap();
    }
    // Each transaction is a record and a marker.
    for (from, bytes, expected) in [(0, 12_000, vec![0, 2]), (11, 6000, vec![10, 12]), (38, 1, vec![38])] {
        let request =
            FetchRequest { isolation_level: 1, max_bytes: bytes, ..records::fetch_request("orders", from) };
        let response = world.client.call(11, &request);
        let aborted = response.responses[0].partitions[0].aborted_transactions.iter().flatten();
        assert_eq!(aborted.map(|aborted| aborted.first_offset.0).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_fetch_that_begins_with_old_messages_lists_the_aborted_transactions_after_them() {
    let disk = MemoryDisk::new(1);
    let mut world = World::new(&disk);
    assert_eq!(records::produce(&mut world.client, "orders", records::batch(&["old"])), Ok(0));
    let writer = world.begin();
    assert_eq!(world.produce(12, writer, 0, &["aborted"]), ErrorCode::None);
    world.end(5, writer, false).unwrap();
    world.tasks.finish(world.node.stop());
    drop(world);
    records::downgrade(&disk, "orders");
    assert_eq!(World::new(&disk).committed(), (3, vec![1]));
}

#[test]
fn only_existing_partitions_are_added_and_internal_ones_only_by_brokers() {
    let mut world = World::new(&MemoryDisk::new(1));
    let writer = world.begin();
    assert_eq!(
        world.client.call(6, &groups::find_coordinator(6, 0)).coordinators[0].error_code,
        ErrorCode::None
    );
    let mut add = |version, topic| {
        let mut added = world.client.call(version, &transactions::add_partitions(version, topic, writer));
        let topics = added
            .results_by_transaction
            .pop()
            .map_or(added.results_by_topic_v3_and_below, |of| of.topic_results);
        topics[0].results_by_partition[0].partition_error_code
    };
    assert_eq!(
        [add(4, "nowhere"), add(3, "__consumer_offsets"), add(4, "__consumer_offsets")],
        [ErrorCode::UnknownTopicOrPartition, ErrorCode::TopicAuthorizationFailed, ErrorCode::None]
    );
}

#[test]
fn a_name_that_is_repeated_does_not_multiply_the_response() {
    let mut world = World::new(&MemoryDisk::new(1));
    world.begin();
    assert_eq!(
        world.client.call(6, &groups::find_coordinator(6, 0)).coordinators[0].error_code,
        ErrorCode::None
    );
    world.run();
    let mut offsets = groups::fetch(8, Some(("orders", world.topic())));
    offsets.groups[0].topics.as_mut().unwrap()[0].partition_indexes = vec![PartitionIndex(0); 100];
    offsets.groups = vec![offsets.groups[0].clone(); 100];
    let fetched = world.client.call(8, &offsets).groups;
    assert_eq!((fetched.len(), fetched[0].topics[0].partitions.len()), (4, 4));
    let names = vec![offsets.groups[0].group_id.clone(); 100];
    assert_eq!(
        world
            .client
            .call(5, &DescribeGroupsRequest { groups: names.clone(), ..Default::default() })
            .groups
            .len(),
        4
    );
    assert_eq!(
        world
            .client
            .call(1, &ConsumerGroupDescribeRequest { group_ids: names, ..Default::default() })
            .groups
            .len(),
        4
    );
    let ids = DescribeTransactionsRequest { transactional_ids: vec!["a".into(); 100] };
    assert_eq!(world.client.call(0, &ids).transaction_states.len(), 4);
    let topic = describe_producers_request::TopicRequest { name: "orders".into(), ..Default::default() };
    let producers = DescribeProducersRequest {
        topics: vec![describe_producers_request::TopicRequest {
            partition_indexes: vec![PartitionIndex(0); 100],
            ..topic
        }],
    };
    assert_eq!(world.client.call(0, &producers).topics[0].partitions.len(), 4);
}
