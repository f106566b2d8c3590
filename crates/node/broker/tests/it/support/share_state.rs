//! Requests to the share coordinator, about partition 0 of a topic in the group `g`.

use chronik_types::{LeaderEpoch, Offset, TopicId};
use chronik_wire::messages::*;

pub fn find(key: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest { key_type: 2, coordinator_keys: vec![key.into()], ..Default::default() }
}

pub fn initialize(topic_id: TopicId, state_epoch: i32, start: i64) -> InitializeShareGroupStateRequest {
    use initialize_share_group_state_request::{InitializeStateData, PartitionData};
    let partitions = vec![PartitionData { state_epoch, start_offset: Offset(start), ..Default::default() }];
    InitializeShareGroupStateRequest {
        group_id: "g".into(),
        topics: vec![InitializeStateData { topic_id, partitions }],
    }
}

pub fn read(topic_id: TopicId, leader_epoch: i32) -> ReadShareGroupStateRequest {
    use read_share_group_state_request::{PartitionData, ReadStateData};
    let partitions = vec![PartitionData { leader_epoch: LeaderEpoch(leader_epoch), ..Default::default() }];
    ReadShareGroupStateRequest { group_id: "g".into(), topics: vec![ReadStateData { topic_id, partitions }] }
}

/// A write in state epoch 1 and leader epoch 0. Each batch is its first offset, its last offset and its state.
pub fn write(topic_id: TopicId, start: i64, batches: &[(i64, i64, i8)]) -> WriteShareGroupStateRequest {
    use write_share_group_state_request::{PartitionData, StateBatch, WriteStateData};
    let batch = |&(first, last, delivery_state): &(i64, i64, i8)| StateBatch {
        first_offset: Offset(first),
        last_offset: Offset(last),
        delivery_state,
        delivery_count: 1,
        ..Default::default()
    };
    let state_batches = batches.iter().map(batch).collect();
    let partitions = vec![PartitionData {
        state_epoch: 1,
        start_offset: Offset(start),
        state_batches,
        ..Default::default()
    }];
    WriteShareGroupStateRequest {
        group_id: "g".into(),
        topics: vec![WriteStateData { topic_id, partitions }],
    }
}

pub fn delete(topic_id: TopicId) -> DeleteShareGroupStateRequest {
    use delete_share_group_state_request::{DeleteStateData, PartitionData};
    let topics = vec![DeleteStateData { topic_id, partitions: vec![PartitionData::default()] }];
    DeleteShareGroupStateRequest { group_id: "g".into(), topics }
}

pub fn summarize(topic_id: TopicId) -> ReadShareGroupStateSummaryRequest {
    use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
    let topics = vec![ReadStateSummaryData { topic_id, partitions: vec![PartitionData::default()] }];
    ReadShareGroupStateSummaryRequest { group_id: "g".into(), topics }
}
