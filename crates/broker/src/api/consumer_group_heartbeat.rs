//! ConsumerGroupHeartbeat (68), versions 0-1 (KIP-848).
//!
//! v1 adds regex subscriptions and client-generated member ids. Without `group.version` 1, or with `consumer` missing
//! from `group.coordinator.rebalance.protocols`, the response is `UNSUPPORTED_VERSION`.

use chronik_coordinator::group::{FromMember, GroupError, Visible};
use chronik_host::coordinators::groups;
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::groups::{ask, from_member};
use crate::context::RequestContext;

super::serve!(ConsumerGroupHeartbeatRequest => async handle);

async fn handle(
    context: RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    heartbeat(&context, request).await.unwrap_or_else(|GroupError { code, message }| {
        ConsumerGroupHeartbeatResponse { error_code: code, error_message: message, ..Default::default() }
    })
}

async fn heartbeat(
    context: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
    if !groups::serves_consumer_protocol(context.cluster()) {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    // As in Kafka, the group is checked first, and one topic that the user may not describe fails the whole request.
    context.authorize(Operation::Read, ResourceType::Group, &request.group_id)?;
    for topic in request.subscribed_topic_names.iter().flatten() {
        context.authorize_topic(Operation::Describe, topic)?;
    }
    let member = context.clone();
    let visible = Some(Visible::by(move |topic| member.may(Operation::Describe, ResourceType::Topic, topic)));
    ask(context, Operation::Read, FromMember { visible, ..from_member(context, request) }).await?
}
