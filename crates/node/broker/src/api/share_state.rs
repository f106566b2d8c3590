//! Shared by the five APIs of the share coordinator (keys 83 to 87), which only brokers send.
//!
//! Each needs `ClusterAction` on the cluster, and reports errors per partition. A request without a group id gets an
//! empty response. The partitions of a request may belong to different shards; all are submitted before any is awaited.
//!
//! A Kafka leader may put several writes of a partition into one request, and Kafka's coordinator gives one result for
//! them all. So if one call of a partition fails, all of its calls report that error.

use chronik_coordinator::share_state::{StateCall, StateRequest};
use chronik_types::acl::Operation;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, Name, PartitionIndex, SortedMap, TopicId};

use crate::context::RequestContext;

/// One `T` for each partition of a request, grouped by topic.
type ByTopic<T> = Vec<(TopicId, Vec<(PartitionIndex, T)>)>;

/// Submits one call per partition of a group to the share coordinator, and returns the replies in the same order.
/// `None` marks an invalid call, which gets `INVALID_REQUEST`.
pub(super) async fn ask<C: StateCall>(
    context: &RequestContext,
    group: Name,
    topics: ByTopic<Option<C>>,
) -> ByTopic<Result<C::Reply, ErrorCode>> {
    let permitted = context.authorize_cluster(Operation::ClusterAction);
    if permitted.is_ok() && group.is_empty() {
        return Vec::new();
    }
    let submit = |topic, (partition, call): (PartitionIndex, Option<C>)| {
        let asked = permitted.and(call.ok_or(ErrorCode::InvalidRequest)).map(|call| {
            let key = SharePartitionKey { group: group.clone(), topic, partition };
            Box::pin(
                context
                    .coordinators()
                    .ask_share_shard(&context.client.writes, StateRequest { key, call: call.into() }),
            )
        });
        (partition, asked)
    };
    let asked: ByTopic<_> = topics
        .into_iter()
        .map(|(topic, calls)| (topic, calls.into_iter().map(|call| submit(topic, call)).collect()))
        .collect();
    let mut topics = Vec::with_capacity(asked.len());
    let mut errors = SortedMap::new();
    for (topic, asked) in asked {
        let mut replies = Vec::with_capacity(asked.len());
        for (partition, asked) in asked {
            let reply = async { asked?.await }.await.map(C::reply);
            if let Err(code) = reply {
                errors.insert((topic, partition), code);
            }
            replies.push((partition, reply));
        }
        topics.push((topic, replies));
    }
    for (topic, replies) in &mut topics {
        for (partition, reply) in replies {
            if let Some(&code) = errors.get(&(*topic, *partition)) {
                *reply = Err(code);
            }
        }
    }
    topics
}

/// Returns the message for a partition's error, where the code alone does not say enough.
pub(super) fn message(code: ErrorCode) -> Option<Name> {
    let why = "The share partition is not initialized, or the request has a negative epoch or an invalid state batch.";
    (code == ErrorCode::InvalidRequest).then(|| why.into())
}

/// Serves a request: `$call` makes the call of one partition, and `$fill` puts its reply into a `PartitionResult`.
macro_rules! answer {
    ($context:ident, $request:ident, $topic:ident, $call:expr, $fill:expr) => {{
        let topics = $request.topics.iter().map(|topic| {
            (topic.topic_id, topic.partitions.iter().map(|data| (data.partition, $call(data))).collect())
        });
        let topics = super::share_state::ask(&$context, $request.group_id.clone(), topics.collect()).await;
        let results = topics.into_iter().map(|(topic_id, replies)| {
            let partitions = replies.into_iter().map(|(partition, reply)| {
                let result = PartitionResult { partition, error_message: None, ..Default::default() };
                match reply {
                    Ok(reply) => $fill(reply, result),
                    Err(error_code) => PartitionResult {
                        error_code,
                        error_message: super::share_state::message(error_code),
                        ..result
                    },
                }
            });
            $topic { topic_id, partitions: partitions.collect() }
        });
        results.collect()
    }};
}
pub(super) use answer;
