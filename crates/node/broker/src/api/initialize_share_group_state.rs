//! InitializeShareGroupState (83), version 0: a group coordinator creates a share partition's state, or resets it.
//!
//! A state epoch below the stored one gets `FENCED_STATE_EPOCH`. A request is treated as a retry, and changes nothing,
//! if it has the stored epoch and its start offset is unset or the same as in the previous initialization.

use chronik_coordinator::share_state::Initialize;
use chronik_wire::messages::initialize_share_group_state_request::PartitionData;
use chronik_wire::messages::initialize_share_group_state_response::{InitializeStateResult, PartitionResult};

use super::share_state::answer;
use crate::context::RequestContext;

super::serve!(InitializeShareGroupStateRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let call = |data: &PartitionData| {
        Some(Initialize {
            state_epoch: data.state_epoch,
            start_offset: data.start_offset,
            user: data.user.clone(),
        })
    };
    let results = answer!(context, request, InitializeStateResult, call, |(), result| result);
    Response { results }
}
