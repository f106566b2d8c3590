//! ConsumerGroupDescribe (69), versions 0-1 (KIP-848).
//!
//! v1 adds each member's protocol type (KIP-1099). An unknown group or a classic group gets `GROUP_ID_NOT_FOUND`.

use chronik_coordinator::group::{DescribeConsumerGroup, GroupError};
use chronik_host::coordinators::groups;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;
use chronik_wire::messages::consumer_group_describe_response::DescribedGroup;
use chronik_wire::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use futures_util::future::join_all;

use super::groups::{ask, authorize_described, operations};
use super::repeats::drop_repeats;
use crate::context::RequestContext;

super::serve!(ConsumerGroupDescribeRequest => async handle);

async fn handle(
    context: RequestContext,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    drop_repeats(&mut request.group_ids);
    let served = groups::serves_consumer_protocol(context.cluster());
    let asked = request.group_ids.iter().map(|group| {
        let described =
            served.then(|| ask(&context, Operation::Describe, DescribeConsumerGroup(group.clone())));
        async { described.ok_or(ErrorCode::UnsupportedVersion)?.await? }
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
    ConsumerGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}

fn authorize_topics(context: &RequestContext, group: DescribedGroup) -> Result<DescribedGroup, GroupError> {
    let topics = group.members.iter().flat_map(|member| {
        let assigned =
            member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
        assigned.map(|topic| &topic.topic_name).chain(&member.subscribed_topic_names)
    });
    authorize_described(context, topics)?;
    Ok(group)
}
