//! StreamsGroupDescribe (89), versions 0-1 (KIP-1071).
//!
//! v1 adds the assignor's name and the topology description (KIP-1331). An unknown group or a group of another type
//! gets `GROUP_ID_NOT_FOUND`.

use chronik_coordinator::group::{DescribeStreamsGroup, GroupError};
use chronik_host::coordinators::groups;
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::streams_group_describe_response::DescribedGroup;
use chronik_wire::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use futures_util::future::join_all;

use super::groups::{ask, operations};
use super::repeats::drop_repeats;
use crate::context::RequestContext;

super::serve!(StreamsGroupDescribeRequest => async handle);

async fn handle(
    context: RequestContext,
    mut request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    drop_repeats(&mut request.group_ids);
    let served = groups::serves_streams_protocol(context.cluster());
    let with_description = request.include_topology_description;
    let asked = request.group_ids.iter().map(|group| {
        let call = DescribeStreamsGroup { group_id: group.clone(), with_description };
        let described = served.then(|| ask(&context, Operation::Describe, call));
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
    StreamsGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}

/// A group is only shown to users who may describe all topics of its topology.
fn authorize_topics(context: &RequestContext, group: DescribedGroup) -> Result<DescribedGroup, GroupError> {
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let is_permitted = subtopologies
        .flat_map(|of| {
            let internal = of.repartition_source_topics.iter().chain(&of.state_changelog_topics);
            of.source_topics
                .iter()
                .chain(&of.repartition_sink_topics)
                .chain(internal.map(|topic| &topic.name))
        })
        .all(|topic| context.may(Operation::Describe, ResourceType::Topic, topic));
    if is_permitted {
        return Ok(group);
    }
    let message = "The client lacks Describe on a topic of the group's topology.";
    Err(GroupError::with_message(ErrorCode::TopicAuthorizationFailed, message))
}
