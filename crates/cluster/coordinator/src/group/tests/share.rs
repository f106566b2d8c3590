//! Share groups: heartbeats, the initialization of partitions, and the admin requests.

use chronik_types::ErrorCode;
use chronik_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use chronik_wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;

use super::*;
use crate::group::records::Change;

/// A shard with the topics `a` of two partitions and `b` of one.
pub(super) fn world() -> World {
    let mut world = World::new(GroupConfig::default());
    world.cluster.create("a", 2);
    world.cluster.create("b", 1);
    world
}

/// A heartbeat to the group `g`. Without topics, it carries no subscription.
pub(super) fn beat(member: &str, member_epoch: i32, topics: &[&str]) -> GroupRequest {
    let names = topics.iter().map(|topic| Name::from(*topic));
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: (!topics.is_empty()).then(|| names.collect()),
    };
    from_member(request, 1, 0).into()
}

pub(super) fn reset(topic: &str, starts: &[(i32, i64)]) -> GroupRequest {
    let partitions = starts.iter().map(|(index, start)| AlterShareGroupOffsetsRequestPartition {
        partition_index: PartitionIndex(*index),
        start_offset: Offset(*start),
    });
    let topic =
        AlterShareGroupOffsetsRequestTopic { topic_name: topic.into(), partitions: partitions.collect() };
    AlterShareGroupOffsetsRequest { group_id: "g".into(), topics: vec![topic] }.into()
}

pub(super) fn delete_offsets(topics: &[&str]) -> GroupRequest {
    let topics = topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic { topic_name: (*name).into() });
    DeleteShareGroupOffsetsRequest { group_id: "g".into(), topics: topics.collect() }.into()
}

pub(super) fn delete() -> GroupRequest {
    DeleteGroup("g".into()).into()
}

/// Returns the one job that is due.
fn job(world: &mut World) -> ShareJob {
    let mut jobs = world.shard.share_jobs();
    assert_eq!(jobs.len(), 1, "{jobs:?}");
    jobs.remove(0)
}

fn finish(world: &mut World, mut job: ShareJob, error: ErrorCode) {
    job.partitions.iter_mut().for_each(|one| one.error = error);
    world.ask(job.into());
}

/// Sends a request, carries out its jobs with this result, and describes the reply.
fn run(world: &mut World, request: GroupRequest, error: ErrorCode) -> String {
    let token = world.start(request);
    for job in world.shard.share_jobs() {
        finish(world, job, error);
    }
    told(world, token)
}

fn ask(world: &mut World, request: GroupRequest) -> String {
    run(world, request, ErrorCode::None)
}

fn told(world: &mut World, token: u64) -> String {
    match world.answer(token) {
        GroupReply::ShareHeartbeat(Ok(response)) => {
            let topics = response.assignment.iter().flat_map(|of| &of.topic_partitions).flat_map(|topic| {
                let name = world.cluster.topic_by_id(topic.topic_id).unwrap().name;
                topic.partitions.iter().map(move |index| format!("{name}{index}"))
            });
            let topics = topics.collect::<Vec<_>>().join(" ");
            let assignment =
                if response.assignment.is_some() { format!(" [{topics}]") } else { String::new() };
            format!("epoch {}{assignment}, next in {}", response.member_epoch, response.heartbeat_interval_ms)
        }
        GroupReply::AlterShareOffsets(Ok(response)) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            format!("{:?}", partitions.map(|one| one.error_code).collect::<Vec<_>>())
        }
        GroupReply::DeleteShareOffsets(Ok(response)) => {
            format!("{:?}", response.responses.iter().map(|topic| topic.error_code).collect::<Vec<_>>())
        }
        GroupReply::ShareHeartbeat(Err(GroupError { code, .. }))
        | GroupReply::AlterShareOffsets(Err(GroupError { code, .. }))
        | GroupReply::DeleteShareOffsets(Err(GroupError { code, .. }))
        | GroupReply::DeleteGroup(code) => format!("{code:?}"),
        other => panic!("{other:?}"),
    }
}

fn initialized(world: &mut World) -> Vec<(String, usize)> {
    let topics = ListSharePartitions::reply(world.ask(ListSharePartitions("g".into()).into())).unwrap();
    topics.iter().map(|(topic, partitions)| (topic.name.to_string(), partitions.len())).collect()
}

/// A group that has read `a` and `b`, and has no members.
fn empty_group() -> World {
    let mut world = world();
    ask(&mut world, beat("m", 0, &["a", "b"]));
    ask(&mut world, beat("m", -1, &[]));
    world
}

#[test]
fn a_partition_that_older_metadata_lacks_is_not_listed() {
    let mut world = empty_group();
    world.cluster.topics.get_mut("a").unwrap().1.truncate(1);
    assert_eq!(initialized(&mut world), [("a".to_owned(), 1), ("b".to_owned(), 1)]);
}

#[test]
fn the_first_response_has_the_partitions() {
    let mut world = world();
    assert_eq!(ask(&mut world, beat("m", 0, &["a"])), "epoch 3 [a0 a1], next in 5000");
    let written = world.log.len();
    assert_eq!(ask(&mut world, beat("m", 3, &[])), "epoch 3, next in 5000");
    assert_eq!(ask(&mut world, beat("m", 0, &["a"])), "epoch 3 [a0 a1], next in 5000");
    assert_eq!(world.log.len(), written);
}

#[test]
fn a_job_starts_only_when_its_records_are_committed() {
    let mut world = world();
    world.with(|shard, at| shard.handle(at, beat("m", 0, &["a"]), 77));
    assert_eq!(world.shard.share_jobs(), []);
    world.refuses = true;
    world.settle();
    assert_eq!((world.shard.share_jobs(), &world.refused), (Vec::new(), &vec![77]));
    world.refuses = false;
    assert_eq!(ask(&mut world, beat("m", 0, &["a"])), "epoch 3 [a0 a1], next in 5000");
}

#[test]
fn a_topic_that_appears_under_a_running_group_is_read_from_its_beginning() {
    let mut world = world();
    ask(&mut world, beat("m", 0, &["a", "b", "later"]));
    let told = world.cluster.topics.remove("a").unwrap().0;
    world.with(|shard, at| shard.topics_deleted(at.view, &[(told, "a".into())]));
    world.settle();
    // The deletion of `b` has not reached the group yet.
    for (at, topic) in ["a", "b", "later"].into_iter().enumerate() {
        let id = TopicId(Uuid::from_u128(5000 + at as u128));
        world.cluster.topics.insert(topic.into(), (id, vec![Vec::new()]));
    }
    world.start(beat("m", 0, &["a", "b", "later", "old"]));
    let starts: Vec<_> = job(&mut world).partitions.iter().map(|one| one.start).collect();
    assert_eq!(starts, [Start::At(Offset::ZERO); 3]);
}

#[test]
fn a_new_coordinator_reads_an_awaited_topic_from_its_beginning() {
    let mut world = world();
    ask(&mut world, beat("m", 0, &["a", "later"]));
    let id = world.cluster.topics.remove("a").unwrap().0;
    world.with(|shard, at| shard.topics_deleted(at.view, &[(id, "a".into())]));
    world.settle();
    world.fail_over();
    for (at, topic) in ["a", "later"].into_iter().enumerate() {
        let id = TopicId(Uuid::from_u128(5000 + at as u128));
        world.cluster.topics.insert(topic.into(), (id, vec![Vec::new()]));
    }
    // Each coordinator fails before it has initialized the partitions.
    for _ in 0..2 {
        world.start(beat("m", 0, &["a", "later"]));
        let starts: Vec<_> = job(&mut world).partitions.iter().map(|one| one.start).collect();
        assert_eq!(starts, [Start::At(Offset::ZERO); 2]);
        world.fail_over();
    }
    ask(&mut world, beat("m", 0, &["a", "later"]));
    assert!(world.shard.state().share["g"].own.partitions.awaited.is_empty());
}

#[test]
fn a_slow_initialization_gives_a_short_interval() {
    let mut world = world();
    let token = world.start(beat("m", 0, &["a"]));
    let job = job(&mut world);
    assert_eq!(job.kind, JobKind::Initialize { state_epoch: 2 });
    world.pass(999);
    assert!(world.waits(token));
    world.pass(1);
    assert_eq!(told(&mut world, token), "epoch 2 [], next in 500");
    finish(&mut world, job.clone(), ErrorCode::None);
    finish(&mut world, job, ErrorCode::None);
    assert_eq!(ask(&mut world, beat("m", 2, &[])), "epoch 3 [a0 a1], next in 5000");
}

#[test]
fn members_that_outnumber_the_partitions_share_them() {
    let mut world = world();
    ask(&mut world, beat("m", 0, &["b"]));
    assert_eq!(ask(&mut world, beat("n", 0, &["b"])), "epoch 3 [], next in 500", "the assignment interval");
    world.pass(1_000);
    assert_eq!(ask(&mut world, beat("n", 3, &[])), "epoch 4 [b0], next in 5000");
    assert_eq!(ask(&mut world, beat("m", 3, &[])), "epoch 4, next in 5000");
    assert_eq!(ask(&mut world, beat("m", 3, &[])), "epoch 4, next in 5000", "the response was lost");
    assert_eq!(ask(&mut world, beat("m", 2, &[])), "FENCED_MEMBER_EPOCH");
}

#[test]
fn a_silent_member_loses_its_partitions_also_after_a_failover() {
    let mut world = world();
    ask(&mut world, beat("m", 0, &["a"]));
    world.pass(1_000);
    assert_eq!(ask(&mut world, beat("n", 0, &["a"])), "epoch 4 [a1], next in 5000");
    world.fail_over();
    world.pass(30_000);
    assert_eq!(ask(&mut world, beat("n", 4, &[])), "epoch 4, next in 5000");
    world.pass(30_000);
    assert_eq!(ask(&mut world, beat("n", 4, &[])), "epoch 5 [a0 a1], next in 5000");
    assert_eq!(ask(&mut world, beat("m", 3, &[])), "UNKNOWN_MEMBER_ID");
}

#[test]
fn a_retry_has_a_new_state_epoch_and_keeps_the_end_offsets() {
    let mut world = world();
    let token = world.start(beat("m", 0, &["a"]));
    let mut first = job(&mut world);
    let start = Start::ByPolicy { end: Some(Offset(7)) };
    first.partitions.iter_mut().for_each(|one| one.start = start);
    first.partitions[0].error = ErrorCode::None;
    world.ask(first.into());
    assert_eq!(told(&mut world, token), "epoch 2 [], next in 5000");
    world.ask(beat("m", 2, &[]));
    assert_eq!(world.shard.share_jobs(), [], "it pauses");
    world.pass(1_000);
    world.ask(beat("m", 2, &[]));
    let second = job(&mut world);
    assert_eq!(second.kind, JobKind::Initialize { state_epoch: 3 });
    assert_eq!(second.partitions.iter().map(|one| one.start).collect::<Vec<_>>(), [start; 2]);
}

#[test]
fn a_new_coordinator_repeats_an_interrupted_initialization() {
    let mut world = world();
    let token = world.start(beat("m", 0, &["a"]));
    assert_eq!(world.fail_over(), [token]);
    let token = world.start(beat("m", 0, &["a"]));
    let job = job(&mut world);
    assert_eq!(
        (job.kind, job.partitions[0].start),
        (JobKind::Initialize { state_epoch: 3 }, Start::ByPolicy { end: None })
    );
    finish(&mut world, job, ErrorCode::None);
    assert_eq!(told(&mut world, token), "epoch 4 [a0 a1], next in 5000");
}

#[test]
fn an_added_partition_starts_at_zero_and_a_deleted_topic_is_forgotten() {
    let mut world = world();
    ask(&mut world, beat("m", 0, &["a", "b"]));
    let id = world.cluster.create("b", 2);
    world.ask(beat("m", 3, &[]));
    let job = job(&mut world);
    assert_eq!(job.partitions, [JobPartition::new(id, PartitionIndex(1), Start::At(Offset(0)))]);
    finish(&mut world, job, ErrorCode::None);
    assert_eq!(ask(&mut world, beat("m", 3, &[])), "epoch 5 [a0 a1 b0 b1], next in 5000");
    world.cluster.topics.remove("b");
    world.cluster.version += 1;
    world.shard.topics_deleted(&world.cluster, &[(id, "b".into())]);
    world.pass(1_000);
    assert_eq!(ask(&mut world, beat("m", 5, &[])), "epoch 6 [a0 a1], next in 5000");
    assert_eq!(world.shard.state().share["g"].own.partitions.topics().len(), 1);
}

#[test]
fn a_compacted_log_gives_the_same_group() {
    let mut world = empty_group();
    ask(&mut world, beat("n", 0, &["a"]));
    let mut machine = Machine::<GroupState>::default();
    for (at, record) in world.log.iter().enumerate() {
        if world.log[at + 1..].iter().all(|later| later.key != record.key) {
            machine.replay(None, &record.key, record.value.as_ref()).unwrap();
        }
    }
    assert_eq!(machine.state(), world.shard.state());
}

#[test]
fn offsets_are_reset_only_in_an_empty_group_and_in_a_new_state_epoch() {
    let mut world = world();
    assert_eq!(ask(&mut world, reset("none", &[(0, 1)])), "[UNKNOWN_TOPIC_OR_PARTITION]");
    assert_eq!(world.log, []);
    let answer = ask(&mut world, reset("a", &[(0, 5), (1, -2), (2, 5), (-1, 5)]));
    assert_eq!(answer, "[NONE, INVALID_REQUEST, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_OR_PARTITION]");
    assert_eq!(initialized(&mut world), [("a".to_owned(), 1)]);
    let token = world.start(reset("a", &[(0, 3)]));
    let job = job(&mut world);
    assert_eq!(
        (job.kind, job.partitions[0].start),
        (JobKind::Reset { state_epoch: 3 }, Start::At(Offset(3)))
    );
    for request in [beat("m", 0, &["a"]), delete(), reset("a", &[(0, 4)])] {
        assert_eq!(ask(&mut world, request), "COORDINATOR_LOAD_IN_PROGRESS");
    }
    finish(&mut world, job, ErrorCode::FencedStateEpoch);
    assert_eq!(told(&mut world, token), "[FENCED_STATE_EPOCH]");
    ask(&mut world, beat("m", 0, &["a"]));
    for request in [reset("a", &[(0, 4)]), delete_offsets(&["a"]), delete()] {
        assert_eq!(ask(&mut world, request), "NON_EMPTY_GROUP");
    }
}

#[test]
fn the_offsets_of_a_topic_are_deleted_until_it_succeeds() {
    let mut world = empty_group();
    let unavailable = ErrorCode::CoordinatorNotAvailable;
    assert_eq!(run(&mut world, delete_offsets(&["a"]), unavailable), "COORDINATOR_NOT_AVAILABLE");
    assert_eq!(initialized(&mut world), [("b".to_owned(), 1)]);
    world.fail_over();
    assert_eq!(ask(&mut world, delete_offsets(&["a", "none"])), "[NONE, UNKNOWN_TOPIC_OR_PARTITION]");
    assert_eq!(ask(&mut world, delete_offsets(&["a"])), "[UNKNOWN_TOPIC_OR_PARTITION]");
}

#[test]
fn a_group_is_deleted_after_its_state_and_in_the_order_that_kafka_replays() {
    let mut world = empty_group();
    assert_eq!(run(&mut world, delete(), ErrorCode::ClusterAuthorizationFailed), "GROUP_DELETION_FAILED");
    let token = world.start(delete());
    let job = job(&mut world);
    assert_eq!((job.kind, job.partitions.len()), (JobKind::Delete, 3));
    finish(&mut world, job, ErrorCode::None);
    assert_eq!(told(&mut world, token), "NONE");
    let last = world.log[world.log.len() - 3..].iter();
    let last: Vec<_> =
        last.map(|record| Change::decode(&record.key, record.value.as_ref()).unwrap().unwrap()).collect();
    assert!(matches!(
        last[..],
        [Change::ShareTargetEpoch(_, None), Change::SharePartitions(_, None), Change::ShareEpoch(_, None)]
    ));
    assert_eq!(world.shard.state(), &GroupState::default());
    assert_eq!(ask(&mut world, delete()), "GROUP_ID_NOT_FOUND");
}

#[test]
fn a_share_group_neither_expires_nor_becomes_another_kind() {
    let mut world = empty_group();
    world.pass(700_000);
    let listed = world.shard.all_groups().remove(0);
    assert_eq!(
        [&*listed.protocol_type, &*listed.group_type, &*listed.group_state],
        ["share", "share", "Empty"]
    );
    let joined = JoinGroup::reply(world.ask(join("g", "", 1).into())).unwrap();
    assert_eq!(joined.error_code, ErrorCode::InconsistentGroupProtocol);
    assert_eq!(
        world.ask(commit("g", -1, "", 1).into()),
        GroupReply::OffsetCommit(vec![ErrorCode::GroupIdNotFound])
    );
    assert_eq!(world.ask(fetch_all("g").into()), GroupReply::OffsetFetch(Ok(Vec::new())));

    let mut world = self::world();
    world.ask(commit("g", -1, "", 1).into());
    for request in [beat("m", 0, &["a"]), reset("a", &[(0, 1)]), delete_offsets(&["a"])] {
        assert_eq!(ask(&mut world, request), "GROUP_ID_NOT_FOUND");
    }
}

#[test]
fn malformed_heartbeats_and_members_beyond_the_limit_are_refused() {
    let mut options = GroupConfig::default();
    options.shares.max_size = 1;
    let mut world = World::new(options);
    for request in [beat(" ", 0, &["a"]), beat("m", 0, &[]), beat("m", -2, &[])] {
        assert_eq!(ask(&mut world, request), "INVALID_REQUEST");
    }
    assert_eq!(ask(&mut world, beat("m", 1, &[])), "GROUP_ID_NOT_FOUND");
    assert_eq!(ask(&mut world, beat("m", 0, &["missing"])), "epoch 2 [], next in 5000");
    assert_eq!(ask(&mut world, beat("n", 0, &["missing"])), "GROUP_MAX_SIZE_REACHED");
}
