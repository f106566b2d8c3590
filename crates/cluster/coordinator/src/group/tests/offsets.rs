//! Committed offsets, and the groups that only have them.

use chronik_records::batch::EndTxnMarker;
use chronik_types::{ErrorCode, ProducerEpoch, ProducerId};
use chronik_wire::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use chronik_wire::messages::offset_fetch_response::OffsetFetchResponsePartitions;

use super::*;
use crate::{Producer, TransactionResult};

fn fetched(world: &mut World, group: &str) -> Vec<OffsetFetchResponsePartitions> {
    match world.ask(GroupRequest::OffsetFetch(fetch_all(group))) {
        GroupReply::OffsetFetch(Ok(topics)) => {
            topics.into_iter().flat_map(|topic| topic.partitions).collect()
        }
        other => panic!("{other:?}"),
    }
}

/// Deletes the offset of partition 0 of each topic.
fn delete_offsets(group: &str, topics: &[&str]) -> OffsetDeleteRequest {
    let partitions = vec![OffsetDeleteRequestPartition::default()];
    let topics = topics
        .iter()
        .map(|&name| OffsetDeleteRequestTopic { name: name.into(), partitions: partitions.clone() });
    OffsetDeleteRequest { group_id: group.into(), topics: topics.collect() }
}

#[test]
fn a_group_may_only_commit() {
    let mut world = World::new(GroupConfig::default());
    let committed = world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 42)));
    assert_eq!(committed, GroupReply::OffsetCommit(vec![ErrorCode::None]));
    let offsets = fetched(&mut world, "g");
    assert_eq!(
        (offsets.len(), offsets[0].committed_offset, offsets[0].committed_leader_epoch.0),
        (1, Offset(42), 3)
    );
    world.fail_over();
    assert_eq!(fetched(&mut world, "g"), offsets);
    let GroupReply::ListGroups(groups) = world.ask(GroupRequest::ListGroups(ListGroupsRequest::default()))
    else {
        panic!()
    };
    assert_eq!(
        (&*groups[0].group_id, &*groups[0].group_state, &*groups[0].group_type),
        ("g", "Empty", "classic")
    );
    assert_eq!(fetched(&mut world, "other"), []);
}

#[test]
fn a_commit_for_an_unknown_generation_is_refused() {
    let mut world = World::new(GroupConfig::default());
    let refused = world.ask(GroupRequest::OffsetCommit(commit("g", 5, "m", 1)));
    assert_eq!(refused, GroupReply::OffsetCommit(vec![ErrorCode::GroupIdNotFound]));
    let older = OffsetCommit { version: 8, ..commit("g", 5, "m", 1) };
    let refused = world.ask(GroupRequest::OffsetCommit(older));
    assert_eq!(refused, GroupReply::OffsetCommit(vec![ErrorCode::IllegalGeneration]));
    let mut long = commit("g", -1, "", 1);
    long.body.topics[0].partitions[0].committed_metadata = Some("x".repeat(4097).into());
    let refused = world.ask(GroupRequest::OffsetCommit(long));
    assert_eq!(refused, GroupReply::OffsetCommit(vec![ErrorCode::OffsetMetadataTooLarge]));
    assert!(world.log.is_empty());
}

#[test]
fn offsets_expire_and_their_group_with_them() {
    let mut world = World::new(GroupConfig::default());
    world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 42)));
    let retention = world.options.offsets_retention_ms;
    world.pass(retention - 1);
    assert_eq!(fetched(&mut world, "g").len(), 1);
    world.pass(600_001);
    assert_eq!(fetched(&mut world, "g"), []);
    assert_eq!(
        world.ask(DeleteGroup("g".into()).into()),
        GroupReply::DeleteGroup(ErrorCode::GroupIdNotFound)
    );
    assert_eq!(world.replayed(), Machine::default());
}

#[test]
fn a_short_retention_of_its_own_counts() {
    let mut world = World::new(GroupConfig::default());
    let mut request = OffsetCommit { version: 4, ..commit("g", -1, "", 42) };
    request.body.retention_time_ms = 1000;
    world.ask(GroupRequest::OffsetCommit(request));
    world.pass(600_001);
    assert_eq!(fetched(&mut world, "g"), []);
}

#[test]
fn offsets_are_deleted_one_by_one_or_with_their_topic() {
    let mut world = World::new(GroupConfig::default());
    world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 42)));
    let request = delete_offsets("g", &["a", "b"]);
    let deleted = world.ask(GroupRequest::OffsetDelete(request.clone()));
    assert_eq!(deleted, GroupReply::OffsetDelete(Ok(vec![ErrorCode::None; 2])));
    assert_eq!(fetched(&mut world, "g"), []);
    let deleted = world.ask(GroupRequest::OffsetDelete(request));
    assert_eq!(deleted, GroupReply::OffsetDelete(Err(ErrorCode::GroupIdNotFound)));
    let of_unknown = delete_offsets("", &[]);
    let deleted = world.ask(GroupRequest::OffsetDelete(of_unknown));
    assert_eq!(deleted, GroupReply::OffsetDelete(Err(ErrorCode::InvalidGroupId)));
}

#[test]
fn offsets_go_with_their_topic_but_not_with_one_that_had_its_name() {
    let mut world = World::new(GroupConfig::default());
    let [old, new] = [1, 2].map(|id| TopicId(Uuid::from_u128(id)));
    for (committed, deleted, left) in [(old, old, 0), (new, old, 1), (new, new, 0), (TopicId::ZERO, new, 0)] {
        let mut request = commit("g", -1, "", 43);
        request.body.topics[0].topic_id = committed;
        world.ask(GroupRequest::OffsetCommit(request));
        world.with(|shard, at| shard.topics_deleted(at.view, &[(deleted, "a".into())]));
        world.settle();
        assert_eq!(fetched(&mut world, "g").len(), left);
    }
}

#[test]
fn offsets_that_were_set_aside_return_with_their_topic() {
    let mut world = World::new(GroupConfig::default());
    let id = world.cluster.create("a", 1);
    world.cluster.kept = Some(id);
    world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 43)));
    let before = fetched(&mut world, "g");
    world.with(|shard, at| shard.topics_deleted(at.view, &[(id, "a".into())]));
    world.settle();
    world.fail_over();
    world.settle();
    assert_eq!(fetched(&mut world, "g"), before);
}

#[test]
fn a_returning_offset_sets_aside_that_of_a_later_topic() {
    let mut world = World::new(GroupConfig::default());
    let earlier = world.cluster.create("a", 1);
    let later = TopicId(Uuid::from_u128(1));
    world.cluster.kept = Some(earlier);
    world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 3)));
    world.with(|shard, at| shard.topics_deleted(at.view, &[(earlier, "a".into())]));
    world.settle();
    let mut request = commit("g", -1, "", 40);
    request.body.topics[0].topic_id = later;
    world.ask(GroupRequest::OffsetCommit(request));
    for (current, aside) in [(earlier, (later, 40)), (later, (earlier, 3))] {
        world.cluster.topics.get_mut("a").unwrap().0 = current;
        world.fail_over();
        world.settle();
        let kept = world.shard.state().kept.values().map(|value| (value.topic_id, value.offset.0));
        assert_eq!(kept.collect::<Vec<_>>(), [aside]);
    }
}

#[test]
fn offsets_are_set_aside_by_a_coordinator_that_has_missed_the_deletion() {
    let mut world = World::new(GroupConfig::default());
    let id = TopicId(Uuid::from_u128(1));
    let mut request = commit("g", -1, "", 43);
    request.body.topics[0].topic_id = id;
    world.ask(GroupRequest::OffsetCommit(request));
    world.cluster.topics.remove("a");
    world.cluster.kept = Some(id);
    world.fail_over();
    world.settle();
    let kept = world.shard.state().kept.values().map(|value| (value.topic_id, value.offset.0));
    assert_eq!(kept.collect::<Vec<_>>(), [(id, 43)]);
}

#[test]
fn offsets_in_a_kept_topic_are_set_aside_until_it_is_no_longer_kept() {
    let mut world = World::new(GroupConfig::default());
    let id = TopicId(Uuid::from_u128(1));
    world.cluster.kept = Some(id);
    world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 43)));
    world.with(|shard, at| shard.topics_deleted(at.view, &[(id, "a".into())]));
    world.settle();
    assert_eq!(fetched(&mut world, "g"), []);
    // Another topic has taken the name.
    world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 1)));
    for (kept, left) in [(Some(id), &[43][..]), (None, &[])] {
        world.cluster.kept = kept;
        world.with(GroupShard::expire_offsets);
        world.settle();
        let found = world.shard.state().offsets_in(id, "a").map(|(.., value)| value.offset.0);
        assert_eq!(found.collect::<Vec<_>>(), left);
    }
}

#[test]
fn a_commit_that_no_batch_takes_is_refused() {
    let mut world = World::new(GroupConfig { batch_bytes_max: 100, ..GroupConfig::default() });
    let refused = world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 42)));
    assert_eq!(refused, GroupReply::OffsetCommit(vec![ErrorCode::InvalidCommitOffsetSize]));
    assert!(world.log.is_empty());
}

#[test]
fn a_commit_of_many_partitions_takes_several_batches() {
    let mut world = World::new(GroupConfig { batch_bytes_max: 10_000, ..GroupConfig::default() });
    for (count, code) in [(1000, ErrorCode::InvalidCommitOffsetSize), (1001, ErrorCode::None)] {
        let mut request = commit("g", -1, "", 42);
        let partitions = &mut request.body.topics[0].partitions;
        partitions.resize(count, partitions[0].clone());
        (0..).zip(partitions).for_each(|(index, partition)| partition.partition_index.0 = index);
        assert_eq!(
            world.ask(GroupRequest::OffsetCommit(request)),
            GroupReply::OffsetCommit(vec![code; count])
        );
    }
    assert_eq!(world.log.len(), 1001);
}

#[test]
fn thousands_of_partitions_are_committed_at_once() {
    let mut world = World::new(GroupConfig::default());
    let mut request = commit("group-of-many", -1, "", 42);
    request.body.topics[0].name = "a-topic-with-a-name-of-30-byte".into();
    for_partitions(&mut request, 0..9000);
    let committed = world.ask(GroupRequest::OffsetCommit(request));
    assert_eq!(committed, GroupReply::OffsetCommit(vec![ErrorCode::None; 9000]));
}

/// A transaction commits an offset, and ends.
#[test]
fn a_transaction_counts_when_it_is_committed() {
    const PRODUCER: Producer = Producer { id: ProducerId(1), epoch: ProducerEpoch(0) };
    let end = |commit| {
        let marker = EndTxnMarker { commit, coordinator_epoch: 0 };
        GroupRequest::EndTransaction(TransactionResult { producer: PRODUCER, marker, raises_epoch: false })
    };
    let stable = || OffsetFetch { require_stable: true, ..fetch_all("g") };
    let mut world = World::new(GroupConfig::default());
    world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 42)));
    for (commits, offset) in [(false, 42), (true, 43)] {
        let request = OffsetCommit { producer: Some(PRODUCER), ..commit("g", -1, "", 43) };
        assert_eq!(
            world.ask(GroupRequest::OffsetCommit(request)),
            GroupReply::OffsetCommit(vec![ErrorCode::None])
        );
        assert_eq!(fetched(&mut world, "g")[0].committed_offset, Offset(42));
        let GroupReply::OffsetFetch(Ok(unstable)) = world.ask(GroupRequest::OffsetFetch(stable())) else {
            panic!()
        };
        assert_eq!(unstable[0].partitions[0].error_code, ErrorCode::UnstableOffsetCommit);
        assert_eq!(world.ask(end(commits)), GroupReply::EndTransaction(ErrorCode::None));
        assert_eq!(fetched(&mut world, "g")[0].committed_offset, Offset(offset));
    }
}

/// A transaction's coordinator sends its markers again if it gets no answer.
#[test]
fn a_marker_that_comes_again_does_not_end_the_next_transaction() {
    let producer = |epoch| Producer { id: ProducerId(1), epoch: ProducerEpoch(epoch) };
    let write = |epoch, offset| {
        GroupRequest::OffsetCommit(OffsetCommit {
            producer: Some(producer(epoch)),
            ..commit("g", -1, "", offset)
        })
    };
    let end = |epoch, commit| {
        let marker = EndTxnMarker { commit, coordinator_epoch: 0 };
        GroupRequest::EndTransaction(TransactionResult {
            producer: producer(epoch),
            marker,
            raises_epoch: true,
        })
    };
    let mut world = World::new(GroupConfig::default());
    world.ask(write(0, 42));
    assert_eq!(world.ask(end(1, true)), GroupReply::EndTransaction(ErrorCode::None));
    assert_eq!(world.ask(end(1, true)), GroupReply::EndTransaction(ErrorCode::None), "nothing is open");
    world.ask(write(1, 43));
    assert_eq!(world.ask(end(1, true)), GroupReply::EndTransaction(ErrorCode::InvalidProducerEpoch));
    assert_eq!(fetched(&mut world, "g")[0].committed_offset, Offset(42));
    assert_eq!(world.ask(end(2, false)), GroupReply::EndTransaction(ErrorCode::None));
    assert_eq!(fetched(&mut world, "g")[0].committed_offset, Offset(42));
}

#[test]
fn a_commit_does_not_restore_offsets_that_were_deleted_during_its_transaction() {
    const PRODUCER: Producer = Producer { id: ProducerId(1), epoch: ProducerEpoch(0) };
    let delete_group: fn(&mut World) = |world| {
        assert_eq!(world.ask(DeleteGroup("g".into()).into()), GroupReply::DeleteGroup(ErrorCode::None));
    };
    let delete_offset: fn(&mut World) = |world| {
        world.ask(delete_offsets("g", &["a"]).into());
    };
    let delete_topic: fn(&mut World) = |world| {
        let id = commit("g", -1, "", 0).topics[0].topic_id;
        world.with(|shard, at| shard.topics_deleted(at.view, &[(id, "a".into())]));
        world.settle();
    };
    for delete in [delete_group, delete_offset, delete_topic] {
        for has_committed in [false, true] {
            let mut world = World::new(GroupConfig::default());
            if has_committed {
                world.ask(GroupRequest::OffsetCommit(commit("g", -1, "", 42)));
            }
            let staged = world.log.len();
            world.ask(GroupRequest::OffsetCommit(OffsetCommit {
                producer: Some(PRODUCER),
                ..commit("g", -1, "", 43)
            }));
            delete(&mut world);

            let mut successor = Machine::<GroupState>::default();
            for (offset, record) in world.log.iter().enumerate() {
                successor
                    .replay((offset == staged).then_some(PRODUCER), &record.key, record.value.as_ref())
                    .unwrap();
            }
            assert_eq!(&successor, world.shard.machine());

            let marker = EndTxnMarker { commit: true, coordinator_epoch: 0 };
            let ending = TransactionResult { producer: PRODUCER, marker, raises_epoch: false };
            world.ask(GroupRequest::EndTransaction(ending));
            assert_eq!(fetched(&mut world, "g"), []);
        }
    }
}

#[test]
fn a_date_in_the_future_counts_from_when_it_is_first_seen() {
    let mut world = World::new(GroupConfig::default());
    let retention = world.options.offsets_retention_ms;
    let request = GroupRequest::OffsetCommit(commit("g", -1, "", 42));
    world.with(|shard, at| shard.handle(&EventContext { date: Millis(100 * retention), ..*at }, request, 0));
    world.settle();
    world.pass(600_001);
    world.pass(retention - 600_001);
    assert_eq!(fetched(&mut world, "g").len(), 1);
    world.pass(1_200_002);
    assert_eq!(fetched(&mut world, "g"), []);
}
