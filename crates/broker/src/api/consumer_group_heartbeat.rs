//! ConsumerGroupHeartbeat (68), versions 0-1 (KIP-848).
//!
//! v1 adds the subscription by pattern, and the client makes its own member id. Without `group.version` 1, or with
//! `consumer` missing from `group.coordinator.rebalance.protocols`, the answer is `UNSUPPORTED_VERSION`.

use chronik_coordinator::group::{
    ConsumerHeartbeat, GroupError, GroupReply, GroupRequest, TopicPartitions, Visible,
};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, PartitionIndex, TopicId};
use chronik_wire::messages::consumer_group_heartbeat_request::TopicPartitions as Owned;
use chronik_wire::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions as Assigned};
use chronik_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use uuid::Uuid;

use super::groups::{ask, name, nullable, nullable_text, refusal, requester};
use crate::context::RequestContext;
use crate::coordinators::groups::{self, reply};

super::serve!(ConsumerGroupHeartbeatRequest => async handle);

async fn handle(
    context: RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if !groups::serves_consumer_protocol(context.cluster()) {
        return refused(&GroupError::from(ErrorCode::UnsupportedVersion));
    }
    // A user who may not describe one of the topics gets nothing at all, as in Kafka; the right to use the
    // group is checked first.
    let mut topics = request.subscribed_topic_names.iter().flatten();
    let permitted = context
        .authorize(Operation::Read, ResourceType::Group, &request.group_id)
        .and_then(|()| topics.try_for_each(|topic| context.authorize_topic(Operation::Describe, topic)));
    if let Err(code) = permitted {
        return refused(&GroupError::from(code));
    }
    let asked = asked(&context, &request);
    let answered = reply!(ask(&context, GroupRequest::ConsumerHeartbeat(asked)).await, ConsumerHeartbeat);
    let heard = match answered.unwrap_or_else(|code| Err(GroupError::from(code))) {
        Ok(heard) => heard,
        Err(why) => return refused(&why),
    };
    let assignment = heard.assignment.map(|topics| {
        let topics = topics.iter().map(|topic| {
            Assigned::default()
                .with_topic_id(topic.topic_id.0)
                .with_partitions(topic.partitions.iter().map(|index| index.0).collect())
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(nullable_text(heard.member_id.as_ref()))
        .with_member_epoch(heard.member_epoch)
        .with_heartbeat_interval_ms(heard.heartbeat_interval_ms)
        .with_assignment(assignment)
}

fn asked(context: &RequestContext, request: &ConsumerGroupHeartbeatRequest) -> ConsumerHeartbeat {
    let header = &context.header;
    let member = context.clone();
    let topics =
        |names: &Vec<chronik_wire::messages::TopicName>| names.iter().map(|topic| name(topic)).collect();
    let owned = |topics: &Vec<Owned>| {
        let owned = topics.iter().map(|topic| TopicPartitions {
            topic_id: TopicId(topic.topic_id),
            partitions: topic.partitions.iter().map(|index| PartitionIndex(*index)).collect(),
        });
        owned.collect()
    };
    ConsumerHeartbeat {
        group_id: name(&request.group_id),
        member_id: name(&request.member_id),
        member_epoch: request.member_epoch,
        instance_id: nullable(request.instance_id.as_ref()),
        rack_id: nullable(request.rack_id.as_ref()),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        subscribed_topic_names: request.subscribed_topic_names.as_ref().map(topics),
        subscribed_topic_regex: nullable(request.subscribed_topic_regex.as_ref()),
        visible: Visible::by(move |topic| member.may(Operation::Describe, ResourceType::Topic, topic)),
        server_assignor: nullable(request.server_assignor.as_ref()),
        topic_partitions: request.topic_partitions.as_ref().map(owned),
        version: header.version,
        client: requester(&context.client, header),
        fresh: Uuid::from_u128(context.cluster().env.random()),
    }
}

fn refused(why: &GroupError) -> ConsumerGroupHeartbeatResponse {
    let (code, message) = refusal(why);
    ConsumerGroupHeartbeatResponse::default().with_error_code(code).with_error_message(message)
}
