//! DescribeTopicPartitions (75), version 0 (KIP-966).
//!
//! Topics are sorted by name and partitions by index. A page holds at most `max.request.partition.size.limit`
//! partitions, or the client's limit if lower. The cursor names the partition to continue from, and must refer to a
//! requested topic. An empty topic list means all topics except `__meta`, Chronik's metadata change feed. A requested
//! topic that does not exist gets a per-topic error.

use chronik_metadata::cluster::{META_TOPIC, Partition, Topic, check_topic_name, is_internal_topic};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, PartitionIndex};
use chronik_wire::messages::describe_topic_partitions_request::TopicRequest;
use chronik_wire::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};

use super::metadata::View;
use crate::context::RequestContext;

super::serve!(DescribeTopicPartitionsRequest => handle);

fn handle(context: &RequestContext, request: Request) -> Response {
    let cluster = context.cluster();
    let image = cluster.image();
    let view = View::new(&image.state, context, true);
    let limit = cluster.config.load().requests.describe_partitions_max as usize;
    let asked = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut left = asked.min(limit).max(1);
    if !is_valid(&request) {
        return refused(&request);
    }
    let (from, from_partition) = request
        .cursor
        .as_ref()
        .map_or((String::new(), 0), |cursor| (cursor.topic_name.to_string(), cursor.partition_index.0));
    // The image keeps topics sorted by name, so a request for all topics visits only those of this page.
    let all = request.topics.is_empty().then(|| image.state.topics_from(&from));
    let all = all.into_iter().flatten().map(|topic| &*topic.name).filter(|name| *name != META_TOPIC);
    let seen = all.filter(|name| context.may_describe(name));
    let mut named: Vec<&str> =
        request.topics.iter().map(|topic| &*topic.name).filter(|name| **name >= *from).collect();
    named.sort_unstable();
    named.dedup();
    let mut topics = Vec::new();
    let mut next = None;
    for name in seen.chain(named) {
        if let Err(code) = context.authorize_topic(Operation::Describe, name) {
            let answer = DescribeTopicPartitionsResponseTopic { error_code: code, ..Default::default() };
            topics.push(DescribeTopicPartitionsResponseTopic { name: Some(name.into()), ..answer });
            continue;
        }
        let Some(topic) = image.state.topic_named(name) else {
            topics.push(DescribeTopicPartitionsResponseTopic {
                topic_authorized_operations: context.permitted(ResourceType::Topic, name),
                ..missing(name)
            });
            continue;
        };
        let first = if name == from { from_partition } else { 0 };
        let mut partitions = topic.partitions.range(PartitionIndex(first)..);
        if left == 0 {
            next = Some(Cursor { topic_name: name.into(), partition_index: PartitionIndex(first) });
            break;
        }
        let page: Vec<_> =
            partitions.by_ref().take(left).map(|(index, p)| partition(&view, *index, p)).collect();
        left -= page.len();
        topics.push(described(context, topic, page));
        if let Some((index, _)) = partitions.next() {
            next = Some(Cursor { topic_name: name.into(), partition_index: *index });
            break;
        }
    }
    Response { topics, next_cursor: next, ..Default::default() }
}

fn is_valid(request: &Request) -> bool {
    request.cursor.as_ref().is_none_or(|cursor| {
        let is_asked_for = || request.topics.iter().any(|topic| topic.name == cursor.topic_name);
        cursor.partition_index >= PartitionIndex(0) && (request.topics.is_empty() || is_asked_for())
    })
}

fn refused(request: &Request) -> Response {
    let refuse = |topic: &TopicRequest| DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::InvalidRequest,
        name: Some(topic.name.clone()),
        ..Default::default()
    };
    Response { topics: request.topics.iter().map(refuse).collect(), ..Default::default() }
}

fn described(
    context: &RequestContext,
    topic: &Topic,
    partitions: Vec<DescribeTopicPartitionsResponsePartition>,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_internal_topic(&topic.name),
        partitions,
        topic_authorized_operations: context.permitted(ResourceType::Topic, &topic.name),
        ..Default::default()
    }
}

fn missing(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let code = if check_topic_name(name).is_ok() {
        ErrorCode::UnknownTopicOrPartition
    } else {
        ErrorCode::InvalidTopicException
    };
    DescribeTopicPartitionsResponseTopic {
        error_code: code,
        name: Some(name.into()),
        is_internal: is_internal_topic(name),
        ..Default::default()
    }
}

fn partition(
    view: &View<'_>,
    index: PartitionIndex,
    partition: &Partition,
) -> DescribeTopicPartitionsResponsePartition {
    let (error, leader) = view.leader(partition);
    DescribeTopicPartitionsResponsePartition {
        error_code: error,
        partition_index: index,
        leader_id: leader,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replicas.to_vec(),
        isr_nodes: partition.isr.to_vec(),
        eligible_leader_replicas: Some(partition.rare.elr.to_vec()),
        last_known_elr: Some(partition.rare.last_known_elr.to_vec()),
        offline_replicas: view.offline(partition).collect(),
    }
}
