//! Sends share state calls to other brokers.
//!
//! Calls wait in an outbox for their coordinator. In each *round*, a task takes all calls from the outbox and sends one
//! request for each group and kind of call. It repeats that until the outbox is empty. Only a few rounds are in flight
//! at a time, so the calls of a busy broker are batched without a timer.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_coordinator::engine::Pending;
use chronik_coordinator::share_state::{ShareStates, StateRequest};
use chronik_metadata::cluster::ClusterState;
use chronik_runtime::line_limit::LineLimit;
use chronik_runtime::pending_reply::PendingReply;
use chronik_runtime::wait::run_until;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, NodeId, PartitionIndex, SortedMap};
use futures_util::future::join_all;

use super::messages::{self, Answers};
use crate::coordinators::Coordinators;
use crate::coordinators::topics::CoordinatorTopic;

/// The most rounds in flight to one broker. With two, a new call need not wait until the current round is answered.
const ROUNDS_MAX: usize = 2;
/// The most share partitions in one request.
const PARTITIONS_MAX: usize = 1000;
/// How much longer than `share.coordinator.write.timeout.ms` a response may take.
const NETWORK_MAX: Duration = Duration::from_secs(5);

/// The calls that wait to be sent, by coordinator. Calls without a known coordinator wait under [`NodeId::NONE`].
#[derive(Default)]
pub(crate) struct Outboxes {
    by_broker: Mutex<SortedMap<NodeId, Outbox>>,
    refusals: LineLimit,
}

#[derive(Default)]
struct Outbox {
    calls: Vec<Queued>,
    /// The number of tasks that are emptying this outbox.
    senders: usize,
}

/// A call and its caller. Dropping it unanswered makes the caller try again.
struct Queued {
    request: StateRequest,
    /// The partition of `__share_group_state` that the call belongs to.
    shard: PartitionIndex,
    reply: Pending<ShareStates>,
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.reply.refuse(ErrorCode::CoordinatorNotAvailable);
    }
}

/// Returns the leader of a partition of `__share_group_state`, or [`NodeId::NONE`].
pub(super) fn coordinator_of(state: &ClusterState, shard: PartitionIndex) -> NodeId {
    let topic = state.topic_named(CoordinatorTopic::SHARE_STATE.name);
    topic.and_then(|topic| topic.partition(shard)).map_or(NodeId::NONE, |partition| partition.leader)
}

/// Queues a call for the broker `to`.
pub(super) fn queue(
    coordinators: &Arc<Coordinators>,
    to: NodeId,
    shard: PartitionIndex,
    request: StateRequest,
) -> Pending<ShareStates> {
    let reply = PendingReply::new();
    let mut outboxes = coordinators.share_state_outboxes.by_broker.lock();
    let outbox = outboxes.entry(to).or_default();
    // If calls are already waiting, a sender was arranged when the first of them was queued.
    let needs_sender = outbox.calls.is_empty() && outbox.senders < ROUNDS_MAX;
    outbox.calls.push(Queued { request, shard, reply: Arc::clone(&reply) });
    outbox.senders += usize::from(needs_sender);
    drop(outboxes);
    if needs_sender {
        coordinators.cluster.tasks.spawn(send_until_empty(Arc::clone(coordinators), to));
    }
    reply
}

async fn send_until_empty(coordinators: Arc<Coordinators>, to: NodeId) {
    while let Some(mut calls) = coordinators.share_state_outboxes.take(to) {
        let image = coordinators.cluster.image();
        // While a call waited, its caller may have gone, or its coordinator may have changed.
        calls.retain(|call| {
            Arc::strong_count(&call.reply) > 1 && coordinator_of(&image.state, call.shard) == to
        });
        drop(image);
        if to == NodeId::NONE {
            // `ensure` logs its own failure. Either way the calls are dropped, and their callers look up the
            // coordinator again.
            let _ = coordinators.topics.ensure(CoordinatorTopic::SHARE_STATE).await;
        } else {
            // Give up once the coordinators have moved, because a frozen broker would hold the calls until the timeout.
            let is_replaced =
                |state: &ClusterState| calls.iter().all(|call| coordinator_of(state, call.shard) != to);
            let replaced = coordinators.cluster.image_where(|image| is_replaced(&image.state));
            run_until(send_round(&coordinators, to, &calls), replaced).await;
        }
    }
}

impl Outboxes {
    /// Takes the calls that wait for a broker. If there are none, the calling sender must end.
    fn take(&self, to: NodeId) -> Option<Vec<Queued>> {
        let mut outboxes = self.by_broker.lock();
        let outbox = outboxes.get_mut(&to).expect("an outbox stays while it has a sender");
        if !outbox.calls.is_empty() {
            return Some(std::mem::take(&mut outbox.calls));
        }
        outbox.senders -= 1;
        if outbox.senders == 0 {
            outboxes.remove(&to);
        }
        None
    }
}

/// Sends the calls and passes on their replies.
async fn send_round(coordinators: &Coordinators, to: NodeId, calls: &[Queued]) {
    let cluster = &coordinators.cluster;
    let Some(channel) = cluster.channel_to(to, Purpose::ShareState) else { return };
    let timeout = Duration::from_millis(cluster.config.load().shares.state.write_timeout_ms) + NETWORK_MAX;
    let requests = into_requests(calls);
    let sent = requests.iter().flat_map(|calls| calls.chunks(PARTITIONS_MAX)).map(|calls| {
        let requests: Vec<&StateRequest> = calls.iter().map(|call| &call.request).collect();
        let answers = messages::send(&channel, timeout, &requests);
        async move {
            match answers.await {
                Ok(answers) => pass_on(coordinators, to, calls, answers),
                Err(error) => {
                    tracing::debug!(broker = %to, %error, "the share coordinator did not respond");
                    for call in calls {
                        call.reply.refuse(error.code());
                    }
                }
            }
        }
    });
    join_all(sent).await;
}

/// Groups calls into requests. A request has one group and one kind of call. It lists each share partition only once,
/// because the response identifies its results by partition alone.
fn into_requests(calls: &[Queued]) -> Vec<Vec<&Queued>> {
    let mut seen = SortedMap::<_, usize>::new();
    let mut requests = SortedMap::<_, Vec<_>>::new();
    for call in calls {
        let key = &call.request.key;
        let turn = *seen.entry(key).and_modify(|turn| *turn += 1).or_default();
        requests.entry((turn, &key.group, messages::api(&call.request.call))).or_default().push(call);
    }
    requests.into_values().collect()
}

fn pass_on(coordinators: &Coordinators, from: NodeId, calls: &[&Queued], mut answers: Answers) {
    if answers.values().any(|answer| *answer == Err(ErrorCode::ClusterAuthorizationFailed))
        && coordinators.share_state_outboxes.refusals.take(coordinators.cluster.env.elapsed()).is_some()
    {
        tracing::warn!(
            broker = %from,
            "the share coordinator refuses this broker: give the brokers' principal ClusterAction on the cluster"
        );
    }
    for Queued { request: StateRequest { key, .. }, reply, .. } in calls {
        reply.answer(
            answers.remove(&(key.topic, key.partition)).unwrap_or(Err(ErrorCode::UnknownServerError)),
        );
    }
}

#[cfg(test)]
mod tests {
    use chronik_coordinator::share_state::{Call, Delete, Summarize};
    use chronik_types::TopicId;
    use chronik_types::share::SharePartitionKey;

    use super::*;

    #[test]
    fn a_request_has_one_group_one_kind_of_call_and_no_partition_twice() {
        let delete = Call::from(Delete);
        let summarize = Call::from(Summarize);
        let calls = [
            ("a", 0, &delete),
            ("b", 1, &delete),
            ("a", 2, &summarize),
            ("a", 0, &delete),
            ("a", 3, &delete),
        ];
        let calls = calls.map(|(group, index, call)| {
            let key = SharePartitionKey {
                group: group.into(),
                topic: TopicId::METADATA,
                partition: PartitionIndex(index),
            };
            Queued {
                request: StateRequest { key, call: call.clone() },
                shard: PartitionIndex(0),
                reply: PendingReply::new(),
            }
        });
        let indexes = |calls: &Vec<&Queued>| calls.iter().map(|call| call.request.key.partition.0).collect();
        let requests: Vec<Vec<i32>> = into_requests(&calls).iter().map(indexes).collect();
        assert_eq!(requests, [vec![0, 3], vec![2], vec![1], vec![0]]);
    }
}
