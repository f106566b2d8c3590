//! WriteShareGroupState (85), versions 0-1: a partition's leader stores what has changed in a share partition.
//!
//! v1 adds the count of finished records (KIP-1226). The response waits until the write is committed. A stale epoch
//! gets `FENCED_LEADER_EPOCH` or `FENCED_STATE_EPOCH`. A share partition that is not initialized, an unknown delivery
//! state, or a batch that ends before it begins gets `INVALID_REQUEST`.

use chronik_coordinator::share_state::Write;
use chronik_types::share::{DeliveryState, StateBatch};
use chronik_wire::messages::write_share_group_state_request::{self, PartitionData};
use chronik_wire::messages::write_share_group_state_response::{PartitionResult, WriteStateResult};

use super::share_state::answer;
use crate::context::RequestContext;

super::serve!(WriteShareGroupStateRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let results = answer!(context, request, WriteStateResult, call, |(), result| result);
    Response { results }
}

fn call(data: &PartitionData) -> Option<Write> {
    let batch = |batch: &write_share_group_state_request::StateBatch| {
        let state = DeliveryState::from_code(batch.delivery_state)?;
        Some(StateBatch {
            first: batch.first_offset,
            last: batch.last_offset,
            state,
            delivery_count: batch.delivery_count,
            retry_at: batch.retry_at,
        })
    };
    Some(Write {
        state_epoch: data.state_epoch,
        leader_epoch: data.leader_epoch,
        start_offset: data.start_offset,
        delivery_complete_count: data.delivery_complete_count,
        batches: data.state_batches.iter().map(batch).collect::<Option<_>>()?,
        log_epoch: data.log_epoch,
        lock_ms: data.lock_ms,
    })
}
