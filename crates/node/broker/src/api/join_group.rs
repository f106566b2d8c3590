//! JoinGroup (11), versions 0-9.
//!
//! v1 adds the rebalance timeout, v4 makes a new member rejoin with an assigned id (KIP-394), v5 adds the group
//! instance id (KIP-345), v6 is flexible, v7 returns the protocol type, v8 adds the reason (KIP-800), v9 lets a leader
//! skip the assignment (KIP-814). The response is sent when all members have joined or the rebalance times out.

use chronik_types::acl::Operation;

use super::groups::{ask_after_mirrors, from_member};
use crate::context::RequestContext;

super::serve!(JoinGroupRequest => async handle);

async fn handle(context: RequestContext, mut request: Request) -> Response {
    let version = context.header.version;
    if version == 0 {
        request.rebalance_timeout_ms = request.session_timeout_ms;
    }
    let member_id = request.member_id.clone();
    let refused = |error_code| Response { error_code, member_id, protocol_name: None, ..Default::default() };
    let mut response = ask_after_mirrors(&context, Operation::Read, from_member(&context, request))
        .await
        .unwrap_or_else(refused);
    if version < 7 {
        response.protocol_name.get_or_insert_default();
    }
    response
}
