//! Groups from the first FindCoordinator to the last LeaveGroup, at every version, and after a restart.

use std::sync::Arc;
use std::task::{Context, Waker};

use crate::support::groups::{self, GROUP};
use crate::support::{Client, TestEnv, node, node_and_tasks};
use chronik_broker::Node;
use chronik_fakes::disk::MemoryDisk;
use chronik_types::{ErrorCode, NodeId, Offset, TopicId};
use chronik_wire::client::decode_response;
use chronik_wire::messages::*;
use chronik_wire::{ApiKey, Listener};
use uuid::Uuid;

const SET: &[(&str, &str)] =
    &[("offsets.topic.replication.factor", "1"), ("group.initial.rebalance.delay.ms", "0")];

/// Returns the version `back` below the API's newest, but at least its oldest.
fn version(api: ApiKey, back: i16) -> i16 {
    (api.info().max - back).max(api.info().min)
}

struct World {
    node: Arc<Node>,
    tasks: Arc<TestEnv>,
    client: Client,
    topic: Uuid,
}

impl World {
    fn new(disk: &MemoryDisk) -> World {
        let (node, tasks) = node_and_tasks(disk, SET);
        let mut client = Client::with_tasks(&node, Listener::Broker, &tasks);
        let topic = create_topics_request::CreatableTopic {
            name: "here".into(),
            num_partitions: 2,
            replication_factor: 1,
            ..Default::default()
        };
        let created = client.call(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
        World { node, tasks, client, topic: created.topics[0].topic_id.0 }
    }

    fn find(&mut self) {
        let found = self.client.call(6, &groups::find_coordinator(6, 0));
        let one = &found.coordinators[0];
        assert_eq!(
            (one.error_code, one.node_id, one.error_message.as_deref()),
            (ErrorCode::None, NodeId(1), Some(""))
        );
        let found = self.client.call(3, &groups::find_coordinator(3, 0));
        assert_eq!((found.node_id, found.error_message.as_deref()), (NodeId(1), Some("NONE")));
        // The coordinator learns of its partitions, and loads them.
        (0..3).for_each(|_| self.tasks.run_spawned());
    }

    fn join(&mut self, back: i16) -> (String, i32) {
        let version = version(ApiKey::JoinGroup, back);
        let mut joined = self.client.call(version, &groups::join(version, "", None));
        if version >= 4 {
            assert_eq!(joined.error_code, ErrorCode::MemberIdRequired);
            joined = self.client.call(version, &groups::join(version, &joined.member_id, None));
        }
        assert_eq!((joined.error_code, joined.leader.clone()), (ErrorCode::None, joined.member_id.clone()));
        (joined.member_id.to_string(), joined.generation_id)
    }
}

#[test]
fn a_member_comes_commits_and_goes_at_every_version() {
    let mut world = World::new(&MemoryDisk::new(1));
    world.find();
    for back in 0..10 {
        let (member, generation) = world.join(back);
        let at = version(ApiKey::SyncGroup, back);
        let synced = world.client.call(at, &groups::sync(at, &member, generation));
        assert_eq!(
            (synced.error_code, &synced.assignment[..]),
            (ErrorCode::None, &b"gets"[..]),
            "SyncGroup {at}"
        );
        let at = version(ApiKey::Heartbeat, back);
        assert_eq!(
            world.client.call(at, &groups::heartbeat(at, &member, generation)).error_code,
            ErrorCode::None
        );
        let at = version(ApiKey::OffsetCommit, back);
        let offset = 100 + i64::from(back);
        let request = groups::commit_as(at, ("here", world.topic), (&member, generation), offset);
        let committed = world.client.call(at, &request);
        let codes = committed.topics[0].partitions.iter().map(|partition| partition.error_code);
        let codes: Vec<_> = codes.collect();
        assert_eq!(codes, [ErrorCode::None, ErrorCode::UnknownTopicOrPartition], "OffsetCommit {at}");
        let at = version(ApiKey::OffsetFetch, back);
        let fetched = world.client.call(at, &groups::fetch(at, Some(("here", world.topic))));
        let offsets: Vec<i64> = if at >= 8 {
            fetched.groups[0].topics[0].partitions.iter().map(|each| each.committed_offset.0).collect()
        } else {
            fetched.topics[0].partitions.iter().map(|each| each.committed_offset.0).collect()
        };
        assert_eq!(offsets, [offset, -1], "OffsetFetch {at}");
        let at = version(ApiKey::DescribeGroups, back);
        let described = world.client.call(at, &groups::describe(at));
        assert_eq!(
            (&*described.groups[0].group_state, &*described.groups[1].group_state),
            ("Stable", "Dead")
        );
        let at = version(ApiKey::LeaveGroup, back);
        assert_eq!(
            world.client.call(at, &groups::leave(at, &member)).error_code,
            ErrorCode::None,
            "LeaveGroup {at}"
        );
    }
    let listed = world.client.call(5, &groups::list(5));
    let listed: Vec<&str> = listed.groups.iter().map(|group| &*group.group_id).collect();
    assert_eq!(listed, [GROUP]);
    let mut delete = groups::delete();
    delete.groups_names.push(delete.groups_names[0].clone());
    let deleted = world.client.call(2, &delete);
    let codes: Vec<i16> = deleted.results.iter().map(|result| result.error_code.code()).collect();
    assert_eq!(codes, [0, ErrorCode::GroupIdNotFound.code()]);
}

#[test]
fn committed_offsets_survive_a_restart() {
    restart_with_an_offset(|_| {});
}

#[test]
fn offsets_are_loaded_from_messages_of_an_old_format() {
    restart_with_an_offset(|disk| crate::support::records::downgrade(disk, "__consumer_offsets"));
}

fn restart_with_an_offset(while_stopped: impl FnOnce(&MemoryDisk)) {
    let disk = MemoryDisk::new(1);
    let mut world = World::new(&disk);
    world.find();
    let committed = world.client.call(10, &groups::commit(10, ("here", world.topic), -1));
    assert_eq!(committed.topics[0].partitions[0].error_code, ErrorCode::None);
    let topic = world.topic;
    world.tasks.finish(world.node.stop());
    drop(world);
    while_stopped(&disk);
    let (node, tasks) = node_and_tasks(&disk, SET);
    let mut client = Client::with_tasks(&node, Listener::Broker, &tasks);
    (0..3).for_each(|_| tasks.run_spawned());
    let fetched = client.call(10, &groups::fetch(10, None));
    let group = &fetched.groups[0];
    assert_eq!((group.error_code, group.topics[0].topic_id), (ErrorCode::None, TopicId(topic)));
    assert_eq!(group.topics[0].partitions[0].committed_offset, Offset(42));
}

#[test]
fn offsets_of_a_deleted_topic_do_not_count_for_the_next_of_its_name() {
    let mut world = World::new(&MemoryDisk::new(1));
    world.find();
    world.client.call(9, &groups::commit(9, ("here", world.topic), -1));
    let here = delete_topics_request::DeleteTopicState { name: Some("here".into()), ..Default::default() };
    world.client.call(6, &DeleteTopicsRequest { topics: vec![here], ..Default::default() });
    let again = create_topics_request::CreatableTopic {
        name: "here".into(),
        num_partitions: 2,
        replication_factor: 1,
        ..Default::default()
    };
    world.client.call(7, &CreateTopicsRequest { topics: vec![again], ..Default::default() });
    let fetched = world.client.call(9, &groups::fetch(9, Some(("here", world.topic))));
    assert_eq!(fetched.groups[0].topics[0].partitions[0].committed_offset, Offset::NONE);
    world.tasks.run_spawned();
    assert_eq!(world.client.call(9, &groups::fetch(9, None)).groups[0].topics, [], "it is deleted");
}

#[test]
fn the_metrics_page_tells_how_far_groups_are() {
    let mut world = World::new(&MemoryDisk::new(1));
    world.find();
    world.client.call(10, &groups::commit(10, ("here", world.topic), -1));
    let mut page = String::new();
    world.tasks.finish(async { page = world.node.lag_metrics().await.into_text() });
    let labels = format!("{{group=\"{GROUP}\",topic=\"here\",partition=\"0\"}}");
    for line in [
        format!("chronik_group_committed_offset{labels} 42"),
        // The topic is empty and the committed offset is ahead, but lag is never negative.
        format!("chronik_group_lag{labels} 0"),
        format!("chronik_group_lag_seconds{labels} 0"),
        format!("chronik_group_records_without_commit{} 0", labels.replace('0', "1")),
        "chronik_group_partitions_left_out 0".to_owned(),
    ] {
        assert!(page.contains(&line), "{line} in {page}");
    }
}

#[test]
fn offsets_in_a_deleted_topic_go_with_it() {
    let mut world = World::new(&MemoryDisk::new(1));
    world.find();
    world.client.call(10, &groups::commit(10, ("here", world.topic), -1));
    let gone = delete_topics_request::DeleteTopicState { name: Some("here".into()), ..Default::default() };
    let deleted = world.client.call(6, &DeleteTopicsRequest { topics: vec![gone], ..Default::default() });
    assert_eq!(deleted.responses[0].error_code, ErrorCode::None);
    world.tasks.run_spawned();
    assert!(world.client.call(9, &groups::fetch(9, None)).groups[0].topics.is_empty());
}

#[test]
fn requests_to_the_wrong_broker_or_too_early_are_refused() {
    let mut world = World::new(&MemoryDisk::new(1));
    let code = world.client.call(4, &groups::heartbeat(4, "nobody", 1)).error_code;
    assert_eq!(code, ErrorCode::NotCoordinator);
    world.find();
    let code = world.client.call(4, &groups::heartbeat(4, "nobody", 1)).error_code;
    assert_eq!(code, ErrorCode::UnknownMemberId);
}

#[test]
fn fewer_brokers_than_the_topic_has_replicas_make_no_coordinator() {
    let node = node(&MemoryDisk::new(1), &[("offsets.topic.replication.factor", "3")]);
    let mut client = Client::new(&node, Listener::Broker);
    let found = client.call(3, &groups::find_coordinator(3, 0));
    assert_eq!(found.error_code, ErrorCode::CoordinatorNotAvailable);
    assert_eq!((found.node_id, found.port), (NodeId(-1), -1));
}

#[test]
fn a_single_node_coordinates_groups_without_any_setting() {
    let node = node(&MemoryDisk::new(1), &[]);
    let mut client = Client::new(&node, Listener::Broker);
    assert_eq!(client.call(3, &groups::find_coordinator(3, 0)).error_code, ErrorCode::None);
}

#[test]
fn a_write_refused_by_a_full_disk_affects_only_its_client() {
    let disk = MemoryDisk::new(1);
    let mut world = World::new(&disk);
    world.find();
    let (member, generation) = world.join(0);
    world.client.call(5, &groups::sync(5, &member, generation));
    let here = ("here", world.topic);
    let commit = |world: &mut World, offset| {
        let request = groups::commit_as(10, here, (&member, generation), offset);
        world.client.call(10, &request).topics[0].partitions[0].error_code
    };
    assert_eq!(commit(&mut world, 1), ErrorCode::None);
    disk.set_capacity(1);
    assert_eq!(commit(&mut world, 2), ErrorCode::NotCoordinator);
    // The group keeps its last written state without a reload, and its member carries on.
    let offset = |world: &mut World| {
        world.client.call(10, &groups::fetch(10, None)).groups[0].topics[0].partitions[0].committed_offset
    };
    assert_eq!(offset(&mut world), Offset(1));
    assert_eq!(world.client.call(4, &groups::heartbeat(4, &member, generation)).error_code, ErrorCode::None);
    disk.set_capacity(u64::MAX);
    assert_eq!(commit(&mut world, 3), ErrorCode::None);
    assert_eq!(offset(&mut world), Offset(3));
}

#[test]
fn a_commit_that_the_disk_holds_up_times_out_and_may_still_count() {
    let mut world = World::new(&MemoryDisk::new(1));
    world.find();
    let mut request = groups::commit(10, ("here", world.topic), -1);
    // Make the commit so large that it is synced on another thread.
    let long = Some("x".repeat(4000).into());
    request.topics[0].partitions = vec![
        chronik_wire::messages::offset_commit_request::OffsetCommitRequestPartition {
            committed_metadata: long,
            ..request.topics[0].partitions[0].clone()
        };
        100
    ];
    let syncs = world
        .tasks
        .catch_syncs(|| assert_eq!(world.client.raw(crate::support::encode(10, &request)).unwrap(), None));
    let mut after = |ms| {
        world.tasks.pass(ms);
        world.tasks.wake_all();
        world.client.poll(&mut Context::from_waker(Waker::noop()))
    };
    assert_eq!(after(4999), None);
    let (_, response) = decode_response::<OffsetCommitRequest>(10, after(1).unwrap().slice(4..)).unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::CoordinatorNotAvailable);
    for sync in syncs {
        sync();
    }
    let fetched = world.client.call(10, &groups::fetch(10, None));
    assert_eq!(fetched.groups[0].topics[0].partitions[0].committed_offset, Offset(42));
}
