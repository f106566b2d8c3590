//! SyncGroup (14), versions 0-5.
//!
//! v3 adds the group instance id (KIP-345), v4 is flexible, v5 requires the protocol type and name (KIP-559). The
//! response is sent once the group leader has provided the assignments.

use chronik_types::ErrorCode;
use chronik_types::acl::Operation;

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(SyncGroupRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let refused = |error_code| Response { error_code, ..Default::default() };
    if context.header.version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return refused(ErrorCode::InconsistentGroupProtocol);
    }
    ask(&context, Operation::Read, request).await.unwrap_or_else(refused)
}
