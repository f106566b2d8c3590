//! ShareGroupDescribe (77), version 1 (KIP-932).
//!
//! An unknown group or a group of another kind gets `GROUP_ID_NOT_FOUND`.

use chronik_broker_core::coordinators::groups::check_share_groups_enabled;
use chronik_coordinator::group::{DescribeShareGroup, GroupError};
use chronik_types::acl::Operation;
use chronik_wire::messages::share_group_describe_response::DescribedGroup;

use super::groups::{authorize_described, describe_groups};
use crate::context::RequestContext;

super::serve!(ShareGroupDescribeRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    describe_groups!(context, request, check_share_groups_enabled, DescribeShareGroup, authorize_topics)
}

fn authorize_topics(context: &RequestContext, group: &DescribedGroup) -> Result<(), GroupError> {
    let topics = group.members.iter().flat_map(|member| {
        let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
        assigned.chain(&member.subscribed_topic_names)
    });
    authorize_described(context, topics)
}
