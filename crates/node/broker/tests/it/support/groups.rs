//! Builders for the group requests of consumers and admin clients.

use chronik_types::{LeaderEpoch, Name, Offset, PartitionIndex, TopicId};
use chronik_wire::messages::*;
use uuid::Uuid;

/// The group that the requests are about.
pub const GROUP: &str = "readers";

fn group() -> Name {
    GROUP.into()
}

pub fn find_coordinator(version: i16, kind: i8) -> FindCoordinatorRequest {
    let request = FindCoordinatorRequest::default();
    let request = if version >= 1 { FindCoordinatorRequest { key_type: kind, ..request } } else { request };
    if version < 4 {
        FindCoordinatorRequest { key: GROUP.into(), ..request }
    } else {
        FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..request }
    }
}

pub fn join(version: i16, member: &str, instance: Option<&str>) -> JoinGroupRequest {
    let protocol =
        join_group_request::JoinGroupRequestProtocol { name: "range".into(), metadata: b"wants"[..].into() };
    let request = JoinGroupRequest {
        group_id: group(),
        session_timeout_ms: 10_000,
        member_id: member.into(),
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    };
    let request =
        if version >= 1 { JoinGroupRequest { rebalance_timeout_ms: 60_000, ..request } } else { request };
    if version >= 5 {
        JoinGroupRequest { group_instance_id: instance.map(Name::from), ..request }
    } else {
        request
    }
}

pub fn sync(version: i16, member: &str, generation: i32) -> SyncGroupRequest {
    let assignment = sync_group_request::SyncGroupRequestAssignment {
        member_id: member.into(),
        assignment: b"gets"[..].into(),
    };
    let request = SyncGroupRequest {
        group_id: group(),
        generation_id: generation,
        member_id: member.into(),
        assignments: vec![assignment],
        ..Default::default()
    };
    if version < 5 {
        return request;
    }
    SyncGroupRequest {
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        ..request
    }
}

pub fn heartbeat(_: i16, member: &str, generation: i32) -> HeartbeatRequest {
    HeartbeatRequest {
        group_id: group(),
        generation_id: generation,
        member_id: member.into(),
        ..Default::default()
    }
}

pub fn leave(version: i16, member: &str) -> LeaveGroupRequest {
    let request = LeaveGroupRequest { group_id: group(), ..Default::default() };
    if version < 3 {
        return LeaveGroupRequest { member_id: member.into(), ..request };
    }
    let identity = leave_group_request::MemberIdentity { member_id: member.into(), ..Default::default() };
    LeaveGroupRequest { members: vec![identity], ..request }
}

/// Builds a commit of offset 42 with an empty member id: valid at generation -1, and otherwise an unknown member.
pub fn commit(version: i16, topic: (&str, Uuid), generation: i32) -> OffsetCommitRequest {
    commit_as(version, topic, ("", generation), 42)
}

pub fn commit_as(
    version: i16,
    topic: (&str, Uuid),
    (member, generation): (&str, i32),
    offset: i64,
) -> OffsetCommitRequest {
    let partitions = [0, 9].map(|index| offset_commit_request::OffsetCommitRequestPartition {
        partition_index: PartitionIndex(index),
        committed_offset: Offset(offset),
        committed_leader_epoch: if version >= 6 { LeaderEpoch(3) } else { LeaderEpoch::NONE },
        committed_metadata: Some("note".into()),
    });
    let topic = offset_commit_request::OffsetCommitRequestTopic {
        name: topic.0.into(),
        topic_id: TopicId(topic.1),
        partitions: partitions.to_vec(),
    };
    OffsetCommitRequest {
        group_id: group(),
        generation_id_or_member_epoch: generation,
        member_id: member.into(),
        topics: vec![topic],
        ..Default::default()
    }
}

pub fn fetch(version: i16, topic: Option<(&str, Uuid)>) -> OffsetFetchRequest {
    let request = OffsetFetchRequest { require_stable: version >= 7, ..Default::default() };
    if version < 8 {
        let topic = topic.map(|(name, _)| {
            vec![chronik_wire::messages::offset_fetch_request::OffsetFetchRequestTopic {
                name: name.into(),
                partition_indexes: vec![PartitionIndex(0), PartitionIndex(1)],
            }]
        });
        return OffsetFetchRequest { group_id: group(), topics: topic, ..request };
    }
    let topic = topic.map(|(name, id)| {
        let topic =
            offset_fetch_request::OffsetFetchRequestTopics { topic_id: TopicId(id), ..Default::default() };
        vec![offset_fetch_request::OffsetFetchRequestTopics {
            name: name.into(),
            partition_indexes: vec![PartitionIndex(0), PartitionIndex(1)],
            ..topic
        }]
    });
    let group = offset_fetch_request::OffsetFetchRequestGroup { group_id: group(), ..Default::default() };
    OffsetFetchRequest {
        groups: vec![offset_fetch_request::OffsetFetchRequestGroup { topics: topic, ..group }],
        ..request
    }
}

pub fn delete_offsets() -> OffsetDeleteRequest {
    let partitions = [0, 9].map(|index| offset_delete_request::OffsetDeleteRequestPartition {
        partition_index: PartitionIndex(index),
    });
    let topic = offset_delete_request::OffsetDeleteRequestTopic {
        name: "here".into(),
        partitions: partitions.to_vec(),
    };
    OffsetDeleteRequest { group_id: group(), topics: vec![topic] }
}

pub fn list(version: i16) -> ListGroupsRequest {
    let request = ListGroupsRequest::default();
    let request = if version >= 4 {
        ListGroupsRequest { states_filter: vec!["Empty".into()], ..request }
    } else {
        request
    };
    if version >= 5 { ListGroupsRequest { types_filter: vec!["classic".into()], ..request } } else { request }
}

pub fn describe(version: i16) -> DescribeGroupsRequest {
    let request = DescribeGroupsRequest { groups: vec![group(), "nobody's".into()], ..Default::default() };
    if version >= 3 {
        DescribeGroupsRequest { include_authorized_operations: true, ..request }
    } else {
        request
    }
}

pub fn delete() -> DeleteGroupsRequest {
    DeleteGroupsRequest { groups_names: vec![group(), "nobody's".into()] }
}

pub fn consumer_heartbeat(version: i16, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "new readers".into(),
        member_id: if version >= 1 { "me".into() } else { "".into() },
        member_epoch: epoch,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["here".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    if version >= 1 {
        ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("h.*".into()), ..request }
    } else {
        request
    }
}

pub fn describe_consumer() -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest {
        group_ids: vec!["new readers".into(), group()],
        include_authorized_operations: true,
    }
}
