//! ReadShareGroupStateSummary (87), versions 0-1: a group coordinator reads a share partition's start offset.
//!
//! v1 adds the count of finished records, from which the lag is computed (KIP-1226). A share partition that is not
//! initialized has the start offset -1.

use chronik_coordinator::share_state::{Summarize, Summary};
use chronik_wire::messages::read_share_group_state_summary_request::PartitionData;
use chronik_wire::messages::read_share_group_state_summary_response::{
    PartitionResult, ReadStateSummaryResult,
};

use super::share_state::answer;
use crate::context::RequestContext;

super::serve!(ReadShareGroupStateSummaryRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let call = |_: &PartitionData| Some(Summarize);
    let results = answer!(context, request, ReadStateSummaryResult, call, fill);
    Response { results }
}

fn fill(summary: Summary, result: PartitionResult) -> PartitionResult {
    let Summary { state_epoch, leader_epoch, start_offset, delivery_complete_count } = summary;
    PartitionResult { state_epoch, leader_epoch, start_offset, delivery_complete_count, ..result }
}
