//! AlterShareGroupOffsets (91), version 0 (KIP-932).
//!
//! Sets the start offsets of a share group without members, and discards its delivery state. Needs Read on the group
//! and on each topic.

use chronik_broker_core::coordinators::groups::check_share_groups_enabled;
use chronik_coordinator::group::GroupError;
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use chronik_wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(AlterShareGroupOffsetsRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, mut request: Request) -> Result<Response, GroupError> {
    check_share_groups_enabled(context.cluster())?;
    context.authorize_group(Operation::Read, &request.group_id)?;
    context.audit_allowed(Operation::Read, ResourceType::Group, &request.group_id);
    let forbidden = request
        .topics
        .extract_if(.., |topic| context.authorize_topic(Operation::Read, &topic.topic_name).is_err());
    let forbidden: Vec<_> = forbidden.map(refused).collect();
    let mut response = ask(context, Operation::Read, request).await??;
    response.responses.extend(forbidden);
    Ok(response)
}

fn refused(topic: AlterShareGroupOffsetsRequestTopic) -> AlterShareGroupOffsetsResponseTopic {
    let partitions = topic.partitions.iter().map(|one| AlterShareGroupOffsetsResponsePartition {
        partition_index: one.partition_index,
        error_code: ErrorCode::TopicAuthorizationFailed,
        error_message: None,
    });
    AlterShareGroupOffsetsResponseTopic {
        partitions: partitions.collect(),
        topic_name: topic.topic_name,
        ..Default::default()
    }
}
