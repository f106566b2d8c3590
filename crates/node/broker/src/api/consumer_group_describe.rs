//! ConsumerGroupDescribe (69), versions 0-1 (KIP-848).
//!
//! v1 adds each member's protocol type (KIP-1099). An unknown group or a classic group gets `GROUP_ID_NOT_FOUND`.

use chronik_broker_core::coordinators::groups::check_consumer_groups_enabled;
use chronik_coordinator::group::{DescribeConsumerGroup, GroupError};
use chronik_types::acl::Operation;
use chronik_wire::messages::consumer_group_describe_response::DescribedGroup;

use super::groups::{authorize_described, describe_groups};
use crate::context::RequestContext;

super::serve!(ConsumerGroupDescribeRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    describe_groups!(context, request, check_consumer_groups_enabled, DescribeConsumerGroup, authorize_topics)
}

fn authorize_topics(context: &RequestContext, group: &DescribedGroup) -> Result<(), GroupError> {
    let topics = group.members.iter().flat_map(|member| {
        let assigned =
            member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
        assigned.map(|topic| &topic.topic_name).chain(&member.subscribed_topic_names)
    });
    authorize_described(context, topics)
}
