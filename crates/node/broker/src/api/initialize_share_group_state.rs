//! InitializeShareGroupState (83), version 0: a group coordinator creates a share partition's state, or resets it.
//!
//! A lower state epoch than the stored one gets `FENCED_STATE_EPOCH`. With the stored epoch, and either no start
//! offset or that of the previous initialization, the request counts as a repetition and changes nothing.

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
