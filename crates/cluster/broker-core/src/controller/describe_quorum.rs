//! DescribeQuorum (55), versions 0-2: the voters and observers, and the progress of each (KIP-595, KIP-836).
//!
//! v1 adds last-fetch timestamps, v2 directory ids, addresses and error messages (KIP-853). Only the quorum leader can
//! answer, so brokers forward the request; any other controller returns NOT_LEADER_OR_FOLLOWER for the partition. A
//! request for anything but the metadata partition alone gets UNKNOWN_TOPIC_OR_PARTITION for every partition.

use std::sync::Arc;
use std::time::Duration;

use chronik_raft::{QuorumDescription, ReplicaDescription};
use chronik_types::{ErrorCode, PartitionIndex};
use chronik_wire::messages::describe_quorum_request::TopicData as AskedTopic;
use chronik_wire::messages::describe_quorum_response::{
    Listener, Node as Voter, PartitionData, ReplicaState, TopicData,
};
use chronik_wire::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use crate::cluster::{Cluster, ControllerRequest};

const METADATA: &str = "__cluster_metadata";

impl ControllerRequest for DescribeQuorumRequest {
    fn decide(self, cluster: Arc<Cluster>) -> impl Future<Output = DescribeQuorumResponse> + Send {
        std::future::ready(answer(&cluster, 2, self))
    }
}

/// Answers a request of this version.
pub fn answer(cluster: &Cluster, version: i16, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let response = DescribeQuorumResponse::default();
    if !asks_for_metadata(&request) {
        return DescribeQuorumResponse { topics: unknown(request), ..response };
    }
    let described = cluster.quorum.describe();
    let partition = match &described {
        Some(quorum) => describe(cluster, version, quorum),
        None => refused(PartitionIndex(0), ErrorCode::NotLeaderOrFollower),
    };
    let topic = TopicData { topic_name: METADATA.into(), partitions: vec![partition] };
    let response = DescribeQuorumResponse { topics: vec![topic], ..response };
    match described {
        Some(quorum) if version >= 2 => DescribeQuorumResponse { nodes: voters(&quorum), ..response },
        _ => response,
    }
}

fn asks_for_metadata(request: &DescribeQuorumRequest) -> bool {
    match &request.topics[..] {
        [topic] => match &topic.partitions[..] {
            [partition] => &*topic.topic_name == METADATA && partition.partition_index == PartitionIndex(0),
            _ => false,
        },
        _ => false,
    }
}

/// Answers every partition of the request with `UNKNOWN_TOPIC_OR_PARTITION`.
fn unknown(request: DescribeQuorumRequest) -> Vec<TopicData> {
    let partitions = |topic: &AskedTopic| {
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        indexes.map(|index| refused(index, ErrorCode::UnknownTopicOrPartition)).collect()
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = partitions(&topic);
        TopicData { topic_name: topic.topic_name, partitions }
    });
    topics.collect()
}

fn refused(index: PartitionIndex, code: ErrorCode) -> PartitionData {
    PartitionData { partition_index: index, error_code: code, ..Default::default() }
}

fn describe(cluster: &Cluster, version: i16, quorum: &QuorumDescription) -> PartitionData {
    let elapsed = cluster.env.elapsed();
    let wall = cluster.env.now().0;
    let at =
        |time: Option<Duration>| time.map_or(-1, |at| wall - elapsed.saturating_sub(at).as_millis() as i64);
    let state = |replica: &ReplicaDescription| ReplicaState {
        replica_id: replica.key.id,
        replica_directory_id: if version >= 2 { replica.key.directory.0 } else { Default::default() },
        log_end_offset: replica.log_end,
        // The leader does not fetch, so report the current time for it.
        last_fetch_timestamp: if replica.key.id == quorum.leader { wall } else { at(replica.last_fetch) },
        last_caught_up_timestamp: at(replica.last_caught_up),
    };
    PartitionData {
        leader_id: quorum.leader,
        leader_epoch: quorum.epoch,
        high_watermark: quorum.high_watermark,
        current_voters: quorum.voters.iter().map(state).collect(),
        observers: quorum.observers.iter().map(state).collect(),
        ..Default::default()
    }
}

fn voters(quorum: &QuorumDescription) -> Vec<Voter> {
    let listener = |endpoint: &chronik_raft::Endpoint| Listener {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
    };
    let voter = |voter: &chronik_raft::Voter| Voter {
        node_id: voter.key.id,
        listeners: voter.endpoints.0.iter().map(listener).collect(),
    };
    quorum.voter_set.iter().map(voter).collect()
}
