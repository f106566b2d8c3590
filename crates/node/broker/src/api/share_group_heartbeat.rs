//! ShareGroupHeartbeat (76), version 1 (KIP-932).
//!
//! Without `share.version` 1 the response is `UNSUPPORTED_VERSION`. The client chooses its member id, of at most 36
//! characters.

use chronik_broker_core::coordinators::groups::check_share_groups_enabled;
use chronik_coordinator::group::GroupError;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;

use super::groups::{ask_after_mirrors, from_member};
use crate::context::RequestContext;

/// The length of a UUID as text.
const MEMBER_ID_MAX: usize = 36;

super::serve!(ShareGroupHeartbeatRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, GroupError> {
    check_share_groups_enabled(context.cluster())?;
    context.authorize_group(Operation::Read, &request.group_id)?;
    if !(1..=MEMBER_ID_MAX).contains(&request.member_id.encode_utf16().count()) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    // As in Kafka, one topic that the user may not describe fails the whole request.
    for topic in request.subscribed_topic_names.iter().flatten() {
        context.authorize_topic(Operation::Describe, topic)?;
    }
    ask_after_mirrors(context, Operation::Read, from_member(context, request)).await?
}
