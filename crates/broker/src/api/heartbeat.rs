//! Heartbeat (12), versions 0-4.
//!
//! v1 adds the throttle time, v3 the group instance id (KIP-345), v4 is flexible. A member of a group that is being
//! loaded gets no error, as in Kafka: it could only ask again.

use chronik_coordinator::group::{GroupReply, GroupRequest, Heartbeat};
use chronik_types::ErrorCode;
use chronik_wire::messages::{HeartbeatRequest, HeartbeatResponse};

use super::groups::{ask, name, nullable};
use crate::context::RequestContext;
use crate::coordinators::groups::reply;

super::serve!(HeartbeatRequest => async handle);

async fn handle(context: RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    let asked = Heartbeat {
        group_id: name(&request.group_id),
        generation: request.generation_id,
        member_id: name(&request.member_id),
        instance_id: nullable(request.group_instance_id.as_ref()),
    };
    let code = match reply!(ask(&context, GroupRequest::Heartbeat(asked)).await, Heartbeat) {
        Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Ok(code) | Err(code) => code,
    };
    HeartbeatResponse::default().with_error_code(code.code())
}
