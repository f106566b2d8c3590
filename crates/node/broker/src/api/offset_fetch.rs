//! OffsetFetch (9), versions 1-10.
//!
//! v2 can fetch all of a group's offsets, v3 adds the throttle time, v5 the leader epoch (KIP-320), v6 is flexible, v7
//! can require stable offsets (KIP-447), v8 batches several groups (KIP-709), v9 adds the member and its epoch
//! (KIP-848), v10 names topics by id. A partition without a committed offset gets -1 and no error.

use chronik_coordinator::group::{OffsetFetch, no_offset};
use chronik_metadata::cluster::ClusterState;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, TopicId};
use chronik_wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use chronik_wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};

use super::groups::{ask_after_mirrors, ask_each};
use super::repeats::limit_repeats;
use crate::context::RequestContext;

super::serve!(OffsetFetchRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let version = context.header.version;
    let require_stable = request.require_stable;
    let mut wanted = if version >= 8 { request.groups } else { vec![only_group(request)] };
    drop_repeats(&mut wanted);
    let context = &context;
    let wanted = &wanted;
    let answers = ask_each((0..wanted.len()).collect(), |at: usize| async move {
        let group = &wanted[at];
        let group_id = group.group_id.clone();
        match fetch(context, group, require_stable).await {
            Ok(topics) => OffsetFetchResponseGroup { group_id, topics, error_code: ErrorCode::None },
            Err(error_code) => OffsetFetchResponseGroup { group_id, topics: Vec::new(), error_code },
        }
    });
    let mut groups = answers.await;
    if version < 8
        && let Some(group) = groups.pop()
    {
        return of_one_group(version, group, &wanted[0]);
    }
    Response { groups, ..Default::default() }
}

/// Converts a single-group request (before version 8) into an entry of the batched format.
fn only_group(request: Request) -> OffsetFetchRequestGroup {
    let topics = request.topics.map(|topics| {
        let topics = topics.into_iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name,
            topic_id: TopicId::ZERO,
            partition_indexes: topic.partition_indexes,
        });
        topics.collect()
    });
    OffsetFetchRequestGroup { group_id: request.group_id, topics, ..Default::default() }
}

fn drop_repeats(groups: &mut Vec<OffsetFetchRequestGroup>) {
    let mut is_answered = limit_repeats();
    groups.retain(|group| is_answered(group.group_id.clone()));
    for topics in groups.iter_mut().filter_map(|group| group.topics.as_mut()) {
        let mut is_answered = limit_repeats();
        for topic in topics {
            topic.partition_indexes.retain(|index| is_answered((*index, topic.topic_id, topic.name.clone())));
        }
    }
}

async fn fetch(
    context: &RequestContext,
    wanted: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> Result<Vec<OffsetFetchResponseTopics>, ErrorCode> {
    let image = context.image();
    let mut group = wanted.clone();
    let mut outcomes = Vec::new();
    if let Some(topics) = &mut group.topics {
        topics.retain_mut(|topic| {
            let outcome = resolve(context, &image.state, topic);
            outcomes.push(outcome);
            outcome.is_ok()
        });
    }
    let mut fetched =
        ask_after_mirrors(context, Operation::Describe, OffsetFetch { group, require_stable }).await??;
    let Some(topics) = &wanted.topics else {
        // From version 10 on the response identifies topics by id, so deleted topics are omitted.
        fetched.retain(|topic| {
            context.may_describe(&topic.name)
                && (context.header.version < 10 || topic.topic_id != TopicId::ZERO)
        });
        return Ok(fetched);
    };
    let mut fetched = fetched.into_iter();
    let answers = topics.iter().zip(outcomes).map(|(topic, outcome)| match outcome {
        Ok(()) => fetched.next().expect("each topic that was asked for is answered"),
        Err(code) => refused(topic, code),
    });
    Ok(answers.collect())
}

/// Fills in the topic's name or id, and authorizes describing it. A deleted topic may still have offsets under its
/// name.
fn resolve(
    context: &RequestContext,
    state: &ClusterState,
    topic: &mut OffsetFetchRequestTopics,
) -> Result<(), ErrorCode> {
    if context.header.version >= 10 {
        topic.name = state.topic(topic.topic_id).ok_or(ErrorCode::UnknownTopicId)?.name.clone();
    } else {
        topic.topic_id = state.topic_id(&topic.name).unwrap_or(TopicId::ZERO);
    }
    context.authorize_topic(Operation::Describe, &topic.name)
}

fn refused(topic: &OffsetFetchRequestTopics, code: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| no_offset(*index, code)).collect();
    OffsetFetchResponseTopics { name: topic.name.clone(), topic_id: topic.topic_id, partitions }
}

/// Converts the answer for versions before 8. Version 1 has error codes only for partitions.
fn of_one_group(version: i16, group: OffsetFetchResponseGroup, wanted: &OffsetFetchRequestGroup) -> Response {
    let topics = match group.error_code {
        ErrorCode::None => group.topics,
        error_code if version >= 2 => return Response { error_code, ..Default::default() },
        code => wanted.topics.iter().flatten().map(|topic| refused(topic, code)).collect(),
    };
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|each| OffsetFetchResponsePartition {
            partition_index: each.partition_index,
            committed_offset: each.committed_offset,
            committed_leader_epoch: each.committed_leader_epoch,
            metadata: each.metadata,
            error_code: each.error_code,
        });
        OffsetFetchResponseTopic { name: topic.name, partitions: partitions.collect() }
    });
    Response { topics: topics.collect(), ..Default::default() }
}
