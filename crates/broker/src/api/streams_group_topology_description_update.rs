//! StreamsGroupTopologyDescriptionUpdate (93), version 0 (KIP-1331).
//!
//! A member sends it when a heartbeat's response asks for it. Unlike in Kafka, no plugin is needed.

use chronik_coordinator::group::GroupError;
use chronik_host::coordinators::groups;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;
use chronik_wire::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest as Request,
    StreamsGroupTopologyDescriptionUpdateResponse as Response,
};

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(Request => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    match update(&context, request).await {
        Ok(()) => Response::default(),
        Err(GroupError { code, message }) => {
            Response { error_code: code, error_message: message, ..Default::default() }
        }
    }
}

async fn update(context: &RequestContext, request: Request) -> Result<(), GroupError> {
    if !groups::serves_streams_protocol(context.cluster()) {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    ask(context, Operation::Read, request).await?
}
