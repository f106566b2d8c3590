//! ReadShareGroupState (84), version 0: a partition's leader loads a share partition.
//!
//! The request's leader epoch is stored before the response is sent, so earlier leaders get `FENCED_LEADER_EPOCH` from
//! then on. A share partition that is not initialized gets `INVALID_REQUEST`.

use chronik_coordinator::share_state::{Read, StoredState};
use chronik_wire::messages::read_share_group_state_request::PartitionData;
use chronik_wire::messages::read_share_group_state_response::{self, PartitionResult, ReadStateResult};

use super::share_state::answer;
use crate::context::RequestContext;

super::serve!(ReadShareGroupStateRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let call = |data: &PartitionData| Some(Read { leader_epoch: data.leader_epoch });
    let results = answer!(context, request, ReadStateResult, call, fill);
    Response { results }
}

fn fill(stored: StoredState, result: PartitionResult) -> PartitionResult {
    let StoredState { state_epoch, start_offset, batches, log_epoch, lock_ms } = stored;
    let batches = batches.into_iter().map(|batch| read_share_group_state_response::StateBatch {
        first_offset: batch.first,
        last_offset: batch.last,
        delivery_state: batch.state as i8,
        delivery_count: batch.delivery_count,
        retry_at: batch.retry_at,
    });
    PartitionResult {
        state_epoch,
        start_offset,
        state_batches: batches.collect(),
        log_epoch,
        lock_ms,
        ..result
    }
}
