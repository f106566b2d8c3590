//! DescribeShareGroupOffsets (90), versions 0-1 (KIP-932).
//!
//! Returns a share group's start offsets from the share coordinator. v1 adds the lag (KIP-1226): the records from the
//! start offset to the leader's high watermark, less those whose delivery is complete; -1 if that is unknown.
//!
//! A null topic list selects all of the group's partitions that the client may describe. A partition without state
//! gets start offset -1 and no error, even if its topic or the group is unknown.

use chronik_broker_core::coordinators::groups::check_share_groups_enabled;
use chronik_coordinator::group::ListSharePartitions;
use chronik_coordinator::share_state::Summarize;
use chronik_types::acl::Operation;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, LeaderEpoch, Name, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as AskedTopic;
use chronik_wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as Group, DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};
use futures_util::future::join_all;

use super::groups::{ask, ask_each};
use crate::context::RequestContext;

super::serve!(DescribeShareGroupOffsetsRequest => async handle);

async fn handle(context: RequestContext, mut request: Request) -> Response {
    // Drop duplicate groups: each duplicate could ask for all of the group's partitions again, and inflate the
    // response.
    let mut seen = SortedSet::new();
    request.groups.retain(|group| seen.insert(group.group_id.clone()));
    let context = &context;
    let groups = ask_each(request.groups, |asked| async move {
        match describe(context, &asked.group_id, asked.topics).await {
            Ok(topics) => Group { group_id: asked.group_id, topics, ..Default::default() },
            Err(error_code) => Group { group_id: asked.group_id, error_code, ..Default::default() },
        }
    });
    Response { groups: groups.await, ..Default::default() }
}

async fn describe(
    context: &RequestContext,
    group: &Name,
    asked: Option<Vec<AskedTopic>>,
) -> Result<Vec<Topic>, ErrorCode> {
    check_share_groups_enabled(context.cluster())?;
    let mut known = ask(context, Operation::Describe, ListSharePartitions(group.clone())).await?;
    known.retain(|(topic, _)| context.may_describe(&topic.name));
    let mut topics: Vec<Topic> = match asked {
        Some(asked) => asked.into_iter().map(|topic| named_topic(context, topic)).collect(),
        None => known
            .iter()
            .map(|(topic, indexes)| no_state(topic.name.clone(), topic.id, indexes, ErrorCode::None))
            .collect(),
    };
    let known: SortedMap<TopicId, Vec<PartitionIndex>> =
        known.into_iter().map(|(topic, of)| (topic.id, of)).collect();
    let wanted = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one.partition_index)));
    let wanted = wanted.filter(|(id, index)| known.get(id).is_some_and(|of| of.binary_search(index).is_ok()));
    let wanted = wanted.collect();
    let found = look_up(context, group, wanted).await;
    for topic in &mut topics {
        for one in &mut topic.partitions {
            if let Some(found) = found.get(&(topic.topic_id, one.partition_index)) {
                one.clone_from(found);
            }
        }
    }
    Ok(topics)
}

fn named_topic(context: &RequestContext, asked: AskedTopic) -> Topic {
    match context.authorize_topic(Operation::Describe, &asked.topic_name) {
        Ok(()) => {
            let id = context.image().state.topic_id(&asked.topic_name).unwrap_or(TopicId::ZERO);
            no_state(asked.topic_name, id, &asked.partitions, ErrorCode::None)
        }
        Err(code) => no_state(asked.topic_name, TopicId::ZERO, &asked.partitions, code),
    }
}

fn no_state(topic_name: Name, topic_id: TopicId, indexes: &[PartitionIndex], code: ErrorCode) -> Topic {
    Topic { topic_name, topic_id, partitions: indexes.iter().map(|index| unknown(*index, code)).collect() }
}

fn unknown(partition_index: PartitionIndex, error_code: ErrorCode) -> Partition {
    Partition {
        partition_index,
        start_offset: Offset::NONE,
        leader_epoch: LeaderEpoch(0),
        error_code,
        ..Default::default()
    }
}

/// Returns the start offset and the lag of each partition. The leaders are asked for the end offsets after the share
/// coordinator has given the start offsets, so that an end offset is never older than its start offset.
async fn look_up(
    context: &RequestContext,
    group: &Name,
    partitions: SortedSet<(TopicId, PartitionIndex)>,
) -> SortedMap<(TopicId, PartitionIndex), Partition> {
    let coordinators = context.coordinators();
    let asked = partitions.iter().map(|&(topic, partition)| {
        coordinators.ask_share_state(
            None,
            SharePartitionKey { group: group.clone(), topic, partition },
            Summarize,
        )
    });
    let summaries = join_all(asked.collect::<Vec<_>>()).await;
    let for_lag = if context.header.version >= 1 { partitions.iter().copied().collect() } else { Vec::new() };
    let ends = coordinators.end_offsets(for_lag).await;
    let described = partitions.into_iter().zip(summaries).map(|(at @ (_, index), summary)| {
        let described = summary.map_or_else(
            |code| unknown(index, code),
            |summary| {
                let start_offset = summary.start_offset;
                let complete = i64::from(summary.delivery_complete_count);
                let lag = match ends.get(&at) {
                    Some(Ok(end)) if start_offset.0 >= 0 && complete >= 0 => {
                        end.0.saturating_sub(start_offset.0).saturating_sub(complete)
                    }
                    _ => -1,
                };
                Partition {
                    start_offset,
                    leader_epoch: summary.leader_epoch,
                    lag,
                    ..unknown(index, ErrorCode::None)
                }
            },
        );
        (at, described)
    });
    described.collect()
}
