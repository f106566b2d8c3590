//! ShareGroupDescribe (77), version 1 (KIP-932).
//!
//! An unknown group or a group of another kind gets `GROUP_ID_NOT_FOUND`.

use chronik_coordinator::group::{DescribeShareGroup, GroupError};
use chronik_host::coordinators::groups::check_share_groups_enabled;
use chronik_types::acl::Operation;
use chronik_wire::messages::share_group_describe_response::DescribedGroup;
use chronik_wire::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use futures_util::future::join_all;

use super::groups::{ask, authorize_described, operations};
use super::repeats::drop_repeats;
use crate::context::RequestContext;

super::serve!(ShareGroupDescribeRequest => async handle);

async fn handle(
    context: RequestContext,
    mut request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    drop_repeats(&mut request.group_ids);
    let enabled = check_share_groups_enabled(context.cluster());
    let asked = request.group_ids.iter().map(|group| {
        let described =
            enabled.map(|()| ask(&context, Operation::Describe, DescribeShareGroup(group.clone())));
        async { described?.await? }
    });
    let described = join_all(asked).await;
    let groups = request.group_ids.into_iter().zip(described).map(|(group_id, described)| {
        match described.and_then(|group| authorize_topics(&context, group)) {
            Ok(group) => {
                let authorized_operations =
                    operations(&context, &group_id, request.include_authorized_operations);
                DescribedGroup { group_id, authorized_operations, ..group }
            }
            Err(GroupError { code, message }) => {
                DescribedGroup { group_id, error_code: code, error_message: message, ..Default::default() }
            }
        }
    });
    ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}

fn authorize_topics(context: &RequestContext, group: DescribedGroup) -> Result<DescribedGroup, GroupError> {
    let topics = group.members.iter().flat_map(|member| {
        let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
        assigned.chain(&member.subscribed_topic_names)
    });
    authorize_described(context, topics)?;
    Ok(group)
}
