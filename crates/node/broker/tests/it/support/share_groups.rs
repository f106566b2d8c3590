//! Builders for the requests about the share group `workers` that its group coordinator serves.

use chronik_types::{Offset, PartitionIndex};
use chronik_wire::messages::*;

/// The group that the requests are about.
pub const GROUP: &str = "workers";

pub fn heartbeat(member_epoch: i32, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "me".into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec![topic.into()]),
    }
}

pub fn describe() -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest { group_ids: vec![GROUP.into()], include_authorized_operations: true }
}

/// Asks for partition 0 of a topic, or for all partitions.
pub fn describe_offsets(topic: Option<&str>) -> DescribeShareGroupOffsetsRequest {
    let topic =
        topic.map(|name| describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions: vec![PartitionIndex(0)],
        });
    let group = describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup {
        group_id: GROUP.into(),
        topics: topic.map(|topic| vec![topic]),
    };
    DescribeShareGroupOffsetsRequest { groups: vec![group] }
}

pub fn alter_offsets(topic: &str, start: i64) -> AlterShareGroupOffsetsRequest {
    let partition = alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition {
        partition_index: PartitionIndex(0),
        start_offset: Offset(start),
    };
    let topic = alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic {
        topic_name: topic.into(),
        partitions: vec![partition],
    };
    AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics: vec![topic] }
}

pub fn delete_offsets(topic: &str) -> DeleteShareGroupOffsetsRequest {
    let topic =
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic { topic_name: topic.into() };
    DeleteShareGroupOffsetsRequest { group_id: GROUP.into(), topics: vec![topic] }
}
