//! StreamsGroupTopologyDescriptionUpdate (93), version 0 (KIP-1331).
//!
//! A member sends its topology description when a heartbeat response asks for it. Unlike in Kafka, no plugin is needed.

use chronik_broker_core::coordinators::groups;
use chronik_coordinator::group::GroupError;
use chronik_types::acl::Operation;

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(StreamsGroupTopologyDescriptionUpdateRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, GroupError> {
    groups::check_streams_groups_enabled(context.cluster())?;
    ask(context, Operation::Read, request).await?.map(|()| Response::default())
}
