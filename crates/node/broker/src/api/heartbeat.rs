//! Heartbeat (12), versions 0-4.
//!
//! v1 adds the throttle time, v3 the group instance id (KIP-345), v4 is flexible. As in Kafka, a heartbeat succeeds
//! while the coordinator is loading, since the member could only retry.

use chronik_types::ErrorCode;
use chronik_types::acl::Operation;

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(HeartbeatRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let error_code = match ask(&context, Operation::Read, request).await {
        Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Ok(code) | Err(code) => code,
    };
    Response { error_code, ..Default::default() }
}
