//! Turns share state calls into the requests with keys 83 to 87, and their responses into replies.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::peers::{CallError, Channel};
use chronik_coordinator::share_state::{
    Call, Outcome, StateReply, StateRequest, StoredState, Summary, Write,
};
use chronik_types::share::{DeliveryState, StateBatch};
use chronik_types::{ErrorCode, LeaderEpoch, PartitionIndex, SortedMap, TopicId};
use chronik_wire::ApiKey;
use chronik_wire::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
    delete_share_group_state_request as delete, initialize_share_group_state_request as initialize,
    read_share_group_state_request as read, read_share_group_state_response as read_response,
    read_share_group_state_summary_request as summarize, write_share_group_state_request as write,
};
use futures_util::future::BoxFuture;

/// The outcomes in a response.
pub(super) type Answers = SortedMap<(TopicId, PartitionIndex), Outcome>;

/// Returns the API that carries a call.
pub(super) fn api(call: &Call) -> ApiKey {
    match call {
        Call::Initialize(_) => ApiKey::InitializeShareGroupState,
        Call::Read(_) => ApiKey::ReadShareGroupState,
        Call::Write(_) => ApiKey::WriteShareGroupState,
        Call::Delete(_) => ApiKey::DeleteShareGroupState,
        Call::Summarize(_) => ApiKey::ReadShareGroupStateSummary,
    }
}

/// Sends calls of one group and one kind, at least one, as one request. It is queued at once.
pub(super) fn send(
    channel: &Arc<Channel>,
    timeout: Duration,
    calls: &[&StateRequest],
) -> BoxFuture<'static, Result<Answers, CallError>> {
    // The five requests have the same shape, but no types in common.
    macro_rules! exchange {
        ($request:ident, $module:ident::$topic:ident, |$index:ident, $call:pat_param| $data:expr, |$result:pat_param| $reply:expr) => {{
            let mut topics = SortedMap::<TopicId, Vec<_>>::new();
            for StateRequest { key, call } in calls {
                let ($index, $call) = (key.partition, call) else {
                    unreachable!("a request has one kind of call")
                };
                topics.entry(key.topic).or_default().push($data);
            }
            let topics =
                topics.into_iter().map(|(topic_id, partitions)| $module::$topic { topic_id, partitions });
            let request = $request { group_id: calls[0].key.group.clone(), topics: topics.collect() };
            let response = channel.ask(timeout, move |_| request);
            Box::pin(async move {
                let mut answers = Answers::new();
                for topic in response.await?.results {
                    for result in &topic.partitions {
                        let outcome = match (result.error_code.known(), result) {
                            (ErrorCode::None, $result) => $reply,
                            (code, _) => Err(code),
                        };
                        answers.insert((topic.topic_id, result.partition), outcome);
                    }
                }
                Ok(answers)
            })
        }};
    }
    match calls[0].call {
        Call::Initialize(_) => exchange!(
            InitializeShareGroupStateRequest,
            initialize::InitializeStateData,
            |partition, Call::Initialize(call)| initialize::PartitionData {
                partition,
                state_epoch: call.state_epoch,
                start_offset: call.start_offset,
                user: call.user.clone()
            },
            |_| Ok(StateReply::Done(()))
        ),
        Call::Read(_) => exchange!(
            ReadShareGroupStateRequest,
            read::ReadStateData,
            |partition, Call::Read(call)| read::PartitionData { partition, leader_epoch: call.leader_epoch },
            |result| stored_state(result)
        ),
        Call::Write(_) => exchange!(
            WriteShareGroupStateRequest,
            write::WriteStateData,
            |partition, Call::Write(call)| write_data(partition, call),
            |_| Ok(StateReply::Done(()))
        ),
        Call::Delete(_) => exchange!(
            DeleteShareGroupStateRequest,
            delete::DeleteStateData,
            |partition, Call::Delete(_)| delete::PartitionData { partition },
            |_| Ok(StateReply::Done(()))
        ),
        Call::Summarize(_) => exchange!(
            ReadShareGroupStateSummaryRequest,
            summarize::ReadStateSummaryData,
            |partition, Call::Summarize(_)| summarize::PartitionData {
                partition,
                leader_epoch: LeaderEpoch(0)
            },
            |result| Ok(StateReply::Summary(Summary {
                state_epoch: result.state_epoch,
                leader_epoch: result.leader_epoch,
                start_offset: result.start_offset,
                delivery_complete_count: result.delivery_complete_count,
            }))
        ),
    }
}

fn write_data(partition: PartitionIndex, call: &Write) -> write::PartitionData {
    let batches = call.batches.iter().map(|batch| write::StateBatch {
        first_offset: batch.first,
        last_offset: batch.last,
        delivery_state: batch.state as i8,
        delivery_count: batch.delivery_count,
        retry_at: batch.retry_at,
    });
    write::PartitionData {
        partition,
        state_epoch: call.state_epoch,
        leader_epoch: call.leader_epoch,
        start_offset: call.start_offset,
        delivery_complete_count: call.delivery_complete_count,
        state_batches: batches.collect(),
        log_epoch: call.log_epoch,
        lock_ms: call.lock_ms,
    }
}

/// Converts the result of a ReadShareGroupState. The state batches are sorted here, so that callers need not rely on
/// the peer's order.
fn stored_state(result: &read_response::PartitionResult) -> Outcome {
    let batches = result.state_batches.iter().map(|batch| {
        let state = DeliveryState::from_code(batch.delivery_state).ok_or(ErrorCode::UnknownServerError)?;
        Ok(StateBatch {
            first: batch.first_offset,
            last: batch.last_offset,
            state,
            delivery_count: batch.delivery_count,
            retry_at: batch.retry_at,
        })
    });
    let batches: Vec<StateBatch> = batches.collect::<Result<_, ErrorCode>>()?;
    Ok(StateReply::State(StoredState::new(
        result.state_epoch,
        result.start_offset,
        &batches,
        result.log_epoch,
        result.lock_ms,
    )))
}
