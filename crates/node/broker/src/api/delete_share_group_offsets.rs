//! DeleteShareGroupOffsets (92), version 0 (KIP-932).
//!
//! Deletes the state that a share group without members has for some topics. Needs Delete on the group and Read on each
//! topic.

use chronik_broker_core::coordinators::groups::check_share_groups_enabled;
use chronik_coordinator::group::GroupError;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;
use chronik_wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(DeleteShareGroupOffsetsRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, mut request: Request) -> Result<Response, GroupError> {
    check_share_groups_enabled(context.cluster())?;
    context.authorize_group(Operation::Delete, &request.group_id)?;
    let forbidden = request
        .topics
        .extract_if(.., |topic| context.authorize_topic(Operation::Read, &topic.topic_name).is_err());
    let forbidden = forbidden.map(|topic| DeleteShareGroupOffsetsResponseTopic {
        topic_name: topic.topic_name,
        error_code: ErrorCode::TopicAuthorizationFailed,
        ..Default::default()
    });
    let forbidden: Vec<_> = forbidden.collect();
    let mut response = ask(context, Operation::Delete, request).await??;
    response.responses.extend(forbidden);
    Ok(response)
}
