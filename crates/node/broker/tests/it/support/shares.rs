//! Requests of a member of the share group `g`, for partition 0 of a topic.

use chronik_types::{Offset, TopicId};
use chronik_wire::messages::*;

/// The first and last offset of an acknowledgement batch, and its type.
pub type Acknowledgement = (i64, i64, i8);

pub fn fetch(topic_id: TopicId, member: &str, epoch: i32, batches: &[Acknowledgement]) -> ShareFetchRequest {
    use share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
    let batches = batches.iter().map(|&(first, last, kind)| AcknowledgementBatch {
        first_offset: Offset(first),
        last_offset: Offset(last),
        acknowledge_types: vec![kind],
    });
    let partitions =
        vec![FetchPartition { acknowledgement_batches: batches.collect(), ..Default::default() }];
    ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some(member.into()),
        share_session_epoch: epoch,
        max_records: 500,
        batch_size: 500,
        topics: vec![FetchTopic { topic_id, partitions }],
        ..Default::default()
    }
}

pub fn acknowledge(
    topic_id: TopicId,
    member: &str,
    epoch: i32,
    batches: &[Acknowledgement],
) -> ShareAcknowledgeRequest {
    use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
    let batches = batches.iter().map(|&(first, last, kind)| AcknowledgementBatch {
        first_offset: Offset(first),
        last_offset: Offset(last),
        acknowledge_types: vec![kind],
    });
    let partition = AcknowledgePartition { acknowledgement_batches: batches.collect(), ..Default::default() };
    ShareAcknowledgeRequest {
        group_id: Some("g".into()),
        member_id: Some(member.into()),
        share_session_epoch: epoch,
        topics: vec![AcknowledgeTopic { topic_id, partitions: vec![partition] }],
        ..Default::default()
    }
}
