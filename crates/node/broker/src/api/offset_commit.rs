//! OffsetCommit (8), versions 2-10.
//!
//! v5 drops the retention time, v6 adds the leader epoch (KIP-320), v7 the group instance id (KIP-345), v8 is flexible,
//! v9 takes the member epoch of a consumer group (KIP-848), v10 names topics by id. Unknown partitions get a
//! per-partition error and the others are committed. The response is sent once the offset records are committed in the
//! log.

use chronik_coordinator::group::OffsetCommit;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;
use chronik_wire::TopicKey;
use chronik_wire::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use futures_util::FutureExt;

use super::groups::ask;
use crate::context::RequestContext;
use crate::reply::{Started, parked};

super::serve!(OffsetCommitRequest => handle);

/// Commits the offsets. This is not an `async fn`, so that only the response is kept in memory while waiting: thousands
/// of commits may wait at once.
fn handle(context: &RequestContext, mut request: Request) -> Started {
    let version = context.header.version;
    let permitted = context.authorize_group(Operation::Read, &request.group_id);
    let mut topics = resolve(context, &mut request, version >= 10, permitted);
    if request.topics.is_empty() {
        return Response { topics, ..Default::default() }.into();
    }
    let commit = OffsetCommit { body: request, version, producer: None, verification: None };
    parked(ask(context, Operation::Read, commit).map(|codes| {
        complete(&mut topics, codes);
        Response { topics, ..Default::default() }
    }))
}

/// Removes the unknown and unauthorized partitions from the request, and fills in both name and id of the remaining
/// topics. Returns the topics of the response, with the errors of the removed partitions.
pub(super) fn resolve(
    context: &RequestContext,
    request: &mut Request,
    by_id: bool,
    permitted: Result<(), ErrorCode>,
) -> Vec<OffsetCommitResponseTopic> {
    let image = context.image();
    let mut answers = Vec::with_capacity(request.topics.len());
    request.topics.retain_mut(|topic| {
        let key = TopicKey::of(by_id, &topic.name, topic.topic_id);
        let found = permitted.and_then(|()| context.topic(&image.state, &key, Operation::Read));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        topic.partitions.retain(|wanted| {
            let partition_index = wanted.partition_index;
            let known = found
                .and_then(|topic| topic.partition(partition_index).ok_or(ErrorCode::UnknownTopicOrPartition));
            partitions.push(OffsetCommitResponsePartition {
                partition_index,
                error_code: known.err().unwrap_or_default(),
            });
            known.is_ok()
        });
        answers.push(OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions,
        });
        if let Ok(found) = found {
            (topic.name, topic.topic_id) = (found.name.clone(), found.id);
        }
        !topic.partitions.is_empty()
    });
    answers
}

/// Assigns the group coordinator's result `codes`, in order, to the partitions that have no error yet.
pub(super) fn complete(topics: &mut [OffsetCommitResponseTopic], codes: Result<Vec<ErrorCode>, ErrorCode>) {
    let fallback = codes.as_ref().err().copied().unwrap_or(ErrorCode::UnknownServerError);
    let mut codes = codes.into_iter().flatten();
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for partition in partitions.filter(|partition| partition.error_code.is_none()) {
        partition.error_code = codes.next().unwrap_or(fallback);
    }
}
