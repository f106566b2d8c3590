//! LeaveGroup (13), versions 0-5.
//!
//! v3 takes several members, including static ones (KIP-345), v4 is flexible, v5 adds reasons (KIP-800). Before v3 the
//! single member's error is returned as the top-level error.

use chronik_types::acl::Operation;
use chronik_wire::messages::leave_group_request::MemberIdentity;

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(LeaveGroupRequest => async handle);

async fn handle(context: RequestContext, mut request: Request) -> Response {
    let has_one_member = context.header.version < 3;
    if has_one_member {
        request.members = vec![MemberIdentity { member_id: request.member_id.clone(), ..Default::default() }];
    }
    let refused = |error_code| Response { error_code, ..Default::default() };
    let mut response = ask(&context, Operation::Read, request).await.unwrap_or_else(refused);
    if has_one_member && let Some(member) = response.members.pop() {
        response.error_code = member.error_code;
    }
    response
}
