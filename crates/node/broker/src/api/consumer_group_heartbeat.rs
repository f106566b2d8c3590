//! ConsumerGroupHeartbeat (68), versions 0-1 (KIP-848).
//!
//! v1 adds regex subscriptions and client-generated member ids. Without `group.version` 1, or with `consumer` missing
//! from `group.coordinator.rebalance.protocols`, the response is `UNSUPPORTED_VERSION`.

use chronik_broker_core::coordinators::groups;
use chronik_coordinator::group::{FromMember, GroupError, Visible};
use chronik_types::acl::Operation;

use super::groups::{ask_after_mirrors, from_member};
use crate::context::RequestContext;

super::serve!(ConsumerGroupHeartbeatRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, GroupError> {
    groups::check_consumer_groups_enabled(context.cluster())?;
    // As in Kafka, the group is checked first, and one topic that the user may not describe fails the whole request.
    context.authorize_group(Operation::Read, &request.group_id)?;
    for topic in request.subscribed_topic_names.iter().flatten() {
        context.authorize_topic(Operation::Describe, topic)?;
    }
    let member = context.clone();
    let visible = Some(Visible::by(move |topic| member.may_describe(topic)));
    ask_after_mirrors(context, Operation::Read, FromMember { visible, ..from_member(context, request) })
        .await?
}
