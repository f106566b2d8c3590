//! ListPartitionReassignments (46), version 0: lists ongoing reassignments (KIP-455).
//!
//! A null topic list means all topics. Partitions that are unknown or not being reassigned are omitted.

use chronik_metadata::cluster::{ClusterState, Partition};
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, PartitionIndex};
use chronik_wire::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use chronik_wire::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};

use crate::context::RequestContext;

super::serve!(ListPartitionReassignmentsRequest => handle);

fn handle(context: &RequestContext, request: Request) -> Response {
    let image = context.cluster().image();
    if let Err(code) = context.authorize_cluster(Operation::Describe) {
        return refused(request, code);
    }
    let topics = match request.topics {
        None => all(&image.state),
        Some(topics) => topics.into_iter().filter_map(|topic| named(&image.state, topic)).collect(),
    };
    Response { error_message: None, topics, ..Default::default() }
}

/// Builds an error response that echoes the requested partitions.
fn refused(request: Request, code: ErrorCode) -> Response {
    let topics = request.topics.unwrap_or_default().into_iter().map(|asked| {
        let partition = |index| OngoingPartitionReassignment { partition_index: index, ..Default::default() };
        let partitions = asked.partition_indexes.into_iter().map(partition).collect();
        OngoingTopicReassignment { name: asked.name, partitions }
    });
    Response { error_code: code, topics: topics.collect(), ..Default::default() }
}

fn all(state: &ClusterState) -> Vec<OngoingTopicReassignment> {
    let mut topics: Vec<OngoingTopicReassignment> = Vec::new();
    // The partitions are sorted by topic id, so those of one topic are adjacent.
    for (topic, index, partition) in state.reassigning() {
        let moving = moving(index, partition);
        match topics.last_mut() {
            Some(last) if last.name == topic.name => last.partitions.push(moving),
            _ => topics.push(OngoingTopicReassignment { name: topic.name.clone(), partitions: vec![moving] }),
        }
    }
    topics
}

fn named(state: &ClusterState, asked: ListPartitionReassignmentsTopics) -> Option<OngoingTopicReassignment> {
    let topic = state.topic_named(&asked.name)?;
    let partitions = asked.partition_indexes.into_iter().filter_map(|index| {
        let partition = topic.partition(index).filter(|partition| partition.is_reassigning())?;
        Some(moving(index, partition))
    });
    let partitions: Vec<_> = partitions.collect();

    (!partitions.is_empty()).then_some(OngoingTopicReassignment { name: asked.name, partitions })
}

fn moving(index: PartitionIndex, partition: &Partition) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment {
        partition_index: index,
        replicas: partition.replicas.to_vec(),
        adding_replicas: partition.rare.adding_replicas.to_vec(),
        removing_replicas: partition.rare.removing_replicas.to_vec(),
    }
}
