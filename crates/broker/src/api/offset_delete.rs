//! OffsetDelete (47), version 0.
//!
//! Deletes a group's offsets (KIP-496). Topics that the group is subscribed to are refused, as are partitions that do not
//! exist, one by one; an error of the group is the whole answer.

use chronik_coordinator::group::{GroupReply, GroupRequest, OffsetDelete};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, PartitionIndex};
use chronik_wire::TopicKey;
use chronik_wire::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use chronik_wire::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::groups::{ask, name};
use crate::context::RequestContext;
use crate::coordinators::groups::reply;

super::serve!(OffsetDeleteRequest => async handle);

async fn handle(context: RequestContext, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
    if let Err(code) = context.authorize(Operation::Delete, ResourceType::Group, &request.group_id) {
        return OffsetDeleteResponse::default().with_error_code(code.code());
    }
    let image = context.image();
    let mut partitions = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let key = TopicKey::Name(topic.name.0.clone());
        let found = context.topic(&image.state, &key, Operation::Read);
        let answers = topic.partitions.iter().map(|wanted| {
            let index = PartitionIndex(wanted.partition_index);
            let unknown = ErrorCode::UnknownTopicOrPartition;
            let known = found.and_then(|topic| topic.partition(index).ok_or(unknown));
            let answer = OffsetDeleteResponsePartition::default().with_partition_index(index.0);
            if let Err(code) = known {
                return answer.with_error_code(code.code());
            }
            partitions.push((name(&topic.name), index));
            answer
        });
        let answers = answers.collect();
        topics.push(
            OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(answers),
        );
    }
    let asked = OffsetDelete { group_id: name(&request.group_id), partitions };
    match reply!(ask(&context, GroupRequest::OffsetDelete(asked)).await, OffsetDelete) {
        Err(code) | Ok(Err(code)) => OffsetDeleteResponse::default().with_error_code(code.code()),
        Ok(Ok(codes)) => {
            let mut codes = codes.into_iter();
            let unanswered = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            for answer in unanswered.filter(|answer| answer.error_code == 0) {
                answer.error_code = codes.next().unwrap_or(ErrorCode::UnknownServerError).code();
            }
            OffsetDeleteResponse::default().with_topics(topics)
        }
    }
}
