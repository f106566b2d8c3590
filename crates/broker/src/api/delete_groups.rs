//! DeleteGroups (42), versions 0-2.
//!
//! Deletes groups without members, and their offsets (KIP-229). v2 is flexible.

use chronik_coordinator::group::{GroupReply, GroupRequest};
use chronik_wire::messages::delete_groups_response::DeletableGroupResult;
use chronik_wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use futures_util::future::join_all;
use indexmap::IndexSet;

use super::groups::{ask, name};
use crate::context::RequestContext;
use crate::coordinators::groups::reply;

super::serve!(DeleteGroupsRequest => async handle);

async fn handle(context: RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    // Each once: a group that was deleted is not there to be deleted again.
    let groups: IndexSet<_> = request.groups_names.iter().collect();
    let asked = groups.into_iter().map(|group| {
        let deleted = ask(&context, GroupRequest::DeleteGroup(name(group)));
        async {
            let (Ok(code) | Err(code)) = reply!(deleted.await, DeleteGroup);
            DeletableGroupResult::default().with_group_id(group.clone()).with_error_code(code.code())
        }
    });
    DeleteGroupsResponse::default().with_results(join_all(asked).await)
}
