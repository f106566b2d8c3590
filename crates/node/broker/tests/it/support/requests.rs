//! Builders for the raft, broker-to-controller and admin requests of the every-version test.
//!
//! None of them deposes the node under test: the candidates are unknown and the epochs are old.

use bytes::Bytes;
use chronik_types::{BrokerEpoch, LeaderEpoch, Name, NodeId, Offset, PartitionIndex, TopicId};
use chronik_wire::messages::*;
use chronik_wire::messages::{AddRaftVoterRequest, BrokerHeartbeatRequest};
use uuid::Uuid;

use super::encode;

fn metadata_log() -> Name {
    "__cluster_metadata".into()
}

pub fn vote(_: i16) -> VoteRequest {
    let partition = vote_request::PartitionData { replica_id: NodeId(7), ..Default::default() };
    let topic = vote_request::TopicData { topic_name: metadata_log(), partitions: vec![partition] };
    VoteRequest { cluster_id: None, topics: vec![topic], ..Default::default() }
}

pub fn begin_quorum_epoch(_: i16) -> BeginQuorumEpochRequest {
    let partition = begin_quorum_epoch_request::PartitionData { leader_id: NodeId(7), ..Default::default() };
    let topic =
        begin_quorum_epoch_request::TopicData { topic_name: metadata_log(), partitions: vec![partition] };
    BeginQuorumEpochRequest { cluster_id: None, topics: vec![topic], ..Default::default() }
}

pub fn end_quorum_epoch(_: i16) -> EndQuorumEpochRequest {
    let partition = end_quorum_epoch_request::PartitionData { leader_id: NodeId(7), ..Default::default() };
    let topic =
        end_quorum_epoch_request::TopicData { topic_name: metadata_log(), partitions: vec![partition] };
    EndQuorumEpochRequest { cluster_id: None, topics: vec![topic], ..Default::default() }
}

pub fn fetch_snapshot(_: i16) -> FetchSnapshotRequest {
    let partition = fetch_snapshot_request::PartitionSnapshot {
        current_leader_epoch: LeaderEpoch(1),
        snapshot_id: fetch_snapshot_request::SnapshotId { end_offset: Offset(1), epoch: LeaderEpoch(1) },
        ..Default::default()
    };
    let topic = fetch_snapshot_request::TopicSnapshot { name: metadata_log(), partitions: vec![partition] };
    FetchSnapshotRequest { cluster_id: None, topics: vec![topic], ..Default::default() }
}

pub fn describe_quorum(topic: &str) -> DescribeQuorumRequest {
    let topic = describe_quorum_request::TopicData {
        topic_name: topic.into(),
        partitions: vec![describe_quorum_request::PartitionData::default()],
    };
    DescribeQuorumRequest { topics: vec![topic] }
}

pub fn add_raft_voter(_: i16) -> AddRaftVoterRequest {
    AddRaftVoterRequest { cluster_id: None, voter_id: NodeId(1), ..Default::default() }
}

pub fn remove_raft_voter(_: i16) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest { cluster_id: None, voter_id: NodeId(7), ..Default::default() }
}

pub fn update_raft_voter(_: i16) -> UpdateRaftVoterRequest {
    UpdateRaftVoterRequest { cluster_id: None, voter_id: NodeId(7), ..Default::default() }
}

/// Builds an envelope around an empty DeleteTopics request.
pub fn envelope(_: i16) -> EnvelopeRequest {
    EnvelopeRequest {
        request_data: encode(6, &DeleteTopicsRequest::default()),
        request_principal: None,
        client_host_address: Bytes::from_static(&[127, 0, 0, 1]),
        ..Default::default()
    }
}

pub fn broker_registration(_: i16) -> BrokerRegistrationRequest {
    BrokerRegistrationRequest {
        broker_id: NodeId(7),
        cluster_id: "another".into(),
        incarnation_id: Uuid::from_u128(7),
        ..Default::default()
    }
}

pub fn broker_heartbeat(_: i16) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest { broker_id: NodeId(7), broker_epoch: BrokerEpoch(7), ..Default::default() }
}

pub fn alter_partition(version: i16, topic_id: Uuid) -> AlterPartitionRequest {
    let partition = alter_partition_request::PartitionData::default();
    let partition = if version >= 3 {
        let state = alter_partition_request::BrokerState { broker_id: NodeId(1), ..Default::default() };
        alter_partition_request::PartitionData { new_isr_with_epochs: vec![state], ..partition }
    } else {
        alter_partition_request::PartitionData { new_isr: vec![NodeId(1)], ..partition }
    };
    let topic =
        alter_partition_request::TopicData { topic_id: TopicId(topic_id), partitions: vec![partition] };
    AlterPartitionRequest { broker_id: NodeId(1), topics: vec![topic], ..Default::default() }
}

pub fn allocate_producer_ids(_: i16) -> AllocateProducerIdsRequest {
    AllocateProducerIdsRequest { broker_id: NodeId(1), ..Default::default() }
}

pub fn controller_registration(_: i16) -> ControllerRegistrationRequest {
    ControllerRegistrationRequest {
        controller_id: NodeId(7),
        incarnation_id: Uuid::from_u128(7),
        ..Default::default()
    }
}

pub fn elect_leaders(_: i16) -> ElectLeadersRequest {
    let topic = elect_leaders_request::TopicPartitions {
        topic: "here".into(),
        partitions: vec![PartitionIndex(0), PartitionIndex(9)],
    };
    ElectLeadersRequest { topic_partitions: Some(vec![topic]), ..Default::default() }
}

pub fn elect_leaders_by_a_strange_kind(version: i16) -> ElectLeadersRequest {
    if version >= 1 {
        ElectLeadersRequest { election_type: 5, ..elect_leaders(version) }
    } else {
        elect_leaders(version)
    }
}

pub fn alter_partition_reassignments(_: i16) -> AlterPartitionReassignmentsRequest {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let to_itself = ReassignablePartition { replicas: Some(vec![NodeId(1)]), ..Default::default() };
    let cancelled = ReassignablePartition { partition_index: PartitionIndex(1), replicas: None };
    let topic = ReassignableTopic { name: "here".into(), partitions: vec![to_itself, cancelled] };
    AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() }
}

pub fn list_partition_reassignments(_: i16) -> ListPartitionReassignmentsRequest {
    let topic = list_partition_reassignments_request::ListPartitionReassignmentsTopics {
        name: "here".into(),
        partition_indexes: vec![PartitionIndex(0), PartitionIndex(9)],
    };
    ListPartitionReassignmentsRequest { topics: Some(vec![topic]), ..Default::default() }
}

/// Builds a request that sets `feature` to level 1.
pub fn update_features(feature: &'static str) -> UpdateFeaturesRequest {
    let update = update_features_request::FeatureUpdateKey {
        feature: feature.into(),
        max_version_level: 1,
        ..Default::default()
    };
    UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() }
}

pub fn unregister_broker(_: i16) -> UnregisterBrokerRequest {
    UnregisterBrokerRequest { broker_id: NodeId(7) }
}

pub fn assign_replicas_to_dirs(_: i16) -> AssignReplicasToDirsRequest {
    AssignReplicasToDirsRequest { broker_id: NodeId(7), broker_epoch: BrokerEpoch(7), ..Default::default() }
}

/// Sets one key of a resource, which is given by its type and name.
pub fn set_config(
    (resource_type, name): (i8, &str),
    key: &str,
    value: &str,
) -> IncrementalAlterConfigsRequest {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let configs = vec![AlterableConfig { name: key.into(), config_operation: 0, value: Some(value.into()) }];
    let resources = vec![AlterConfigsResource { resource_type, resource_name: name.into(), configs }];
    IncrementalAlterConfigsRequest { resources, ..Default::default() }
}
