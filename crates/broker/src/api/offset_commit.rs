//! OffsetCommit (8), versions 2-10.
//!
//! v5 drops the retention time, v6 adds the leader epoch (KIP-320), v7 the group instance id (KIP-345), v8 is flexible,
//! v9 takes the epoch of a member of a consumer group (KIP-848), v10 names topics by id. Partitions that do not exist are
//! refused one by one; the others are committed. The answer comes when the commit is.

use chronik_coordinator::group::{CommitPartition, GroupReply, GroupRequest, OffsetCommit};
use chronik_state::cluster::Topic;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Offset, PartitionIndex};
use chronik_wire::TopicKey;
use chronik_wire::messages::offset_commit_request::OffsetCommitRequestPartition;
use chronik_wire::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use chronik_wire::messages::{OffsetCommitRequest, OffsetCommitResponse};
use futures_util::FutureExt;

use super::groups::{ask, name, nullable};
use super::topics::name_and_id;
use crate::context::RequestContext;
use crate::coordinators::groups::reply;
use crate::reply::{Started, parked};

super::serve!(OffsetCommitRequest => handle);

/// Only the response waits for the commit: thousands may do so at a time.
fn handle(context: &RequestContext, request: OffsetCommitRequest) -> Started {
    let version = context.header.version;
    let image = context.image();
    let permitted = context.authorize(Operation::Read, ResourceType::Group, &request.group_id);
    let mut partitions = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let key = TopicKey::of(version >= 10, &topic.name, topic.topic_id);
        let found = permitted.and_then(|()| context.topic(&image.state, &key, Operation::Read));
        let mut answers = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let answer =
                OffsetCommitResponsePartition::default().with_partition_index(wanted.partition_index);
            let known = found.and_then(|found| partition(found, wanted));
            answers.push(match known {
                Ok(known) => {
                    partitions.push(known);
                    answer
                }
                Err(code) => answer.with_error_code(code.code()),
            });
        }
        let (name, id) = name_and_id(&key);
        let answer = OffsetCommitResponseTopic::default().with_name(name).with_topic_id(id);
        topics.push(answer.with_partitions(answers));
    }
    let asked = OffsetCommit {
        group_id: name(&request.group_id),
        generation_or_epoch: request.generation_id_or_member_epoch,
        member_id: name(&request.member_id),
        instance_id: nullable(request.group_instance_id.as_ref()),
        retention_ms: (request.retention_time_ms >= 0).then_some(request.retention_time_ms),
        version,
        producer: None,
        verification: None,
        partitions,
    };
    if asked.partitions.is_empty() {
        return OffsetCommitResponse::default().with_topics(topics).into();
    }
    let answered = ask(context, GroupRequest::OffsetCommit(asked));
    parked(answered.map(|answered| response(topics, reply!(answered, OffsetCommit))))
}

/// Gives the coordinator's codes to the partitions that have none yet.
fn response(
    mut topics: Vec<OffsetCommitResponseTopic>,
    answered: Result<Vec<ErrorCode>, ErrorCode>,
) -> OffsetCommitResponse {
    let mut codes = answered.as_ref().map(|codes| codes.iter().copied()).map_err(|code| *code);
    let unanswered = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for answer in unanswered.filter(|answer| answer.error_code == 0) {
        answer.error_code = match &mut codes {
            Ok(codes) => codes.next().unwrap_or(ErrorCode::UnknownServerError).code(),
            Err(code) => code.code(),
        };
    }
    OffsetCommitResponse::default().with_topics(topics)
}

fn partition(topic: &Topic, wanted: &OffsetCommitRequestPartition) -> Result<CommitPartition, ErrorCode> {
    let partition = PartitionIndex(wanted.partition_index);
    topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    Ok(CommitPartition {
        topic: topic.name.clone(),
        topic_id: topic.id,
        partition,
        offset: Offset(wanted.committed_offset),
        leader_epoch: wanted.committed_leader_epoch,
        metadata: nullable(wanted.committed_metadata.as_ref()),
    })
}
