//! DeleteShareGroupState (86), version 0: a group coordinator deletes a share partition's state.
//!
//! Deleting a share partition that has no state succeeds. A deleted topic gets `UNKNOWN_TOPIC_OR_PARTITION`.

use chronik_coordinator::share_state::Delete;
use chronik_wire::messages::delete_share_group_state_request::PartitionData;
use chronik_wire::messages::delete_share_group_state_response::{DeleteStateResult, PartitionResult};

use super::share_state::answer;
use crate::context::RequestContext;

super::serve!(DeleteShareGroupStateRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let call = |_: &PartitionData| Some(Delete);
    let results = answer!(context, request, DeleteStateResult, call, |(), result| result);
    Response { results }
}
