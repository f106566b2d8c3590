//! DeleteGroups (42), versions 0-3.
//!
//! Deletes groups without members, and their offsets (KIP-229) or their share state. v2 is flexible. v3 adds
//! `GROUP_DELETION_FAILED` with an error message; earlier versions get `UNKNOWN_SERVER_ERROR` instead.

use chronik_coordinator::group::DeleteGroup;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Name};
use chronik_wire::messages::delete_groups_response::DeletableGroupResult;
use indexmap::IndexSet;

use super::groups::{ask, ask_each};
use crate::context::RequestContext;

const FAILED: &str =
    "The share coordinator refused to delete the group's state. The group is kept; see the broker's log.";

super::serve!(DeleteGroupsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    // Deduplicate the names: a repeated name would fail the second time, because the group is gone by then.
    let groups: IndexSet<_> = request.groups_names.into_iter().collect();
    let version = context.header.version;
    let asked = ask_each(groups.into_iter().collect(), |group_id: Name| {
        let deleted = ask(&context, Operation::Delete, DeleteGroup(group_id.clone()));
        async move {
            let (error_code, error_message) = match deleted.await {
                Ok(ErrorCode::GroupDeletionFailed) if version < 3 => (ErrorCode::UnknownServerError, None),
                Ok(code @ ErrorCode::GroupDeletionFailed) => (code, Some(FAILED.into())),
                Ok(code) | Err(code) => (code, None),
            };
            DeletableGroupResult { group_id, error_code, error_message }
        }
    });
    Response { results: asked.await, ..Default::default() }
}
