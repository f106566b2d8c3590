//! AlterPartition (56), versions 2-3: a partition's leader proposes a new ISR (KIP-497).
//!
//! v3 adds each replica's broker epoch (KIP-903), so that a broker that has restarted meanwhile is not mistaken for the
//! one that was in sync. An error for one partition does not affect the others.

use std::sync::Arc;

use chronik_metadata::cluster::{AlterPartition, PartitionState, ProposedIsr};
use chronik_types::{BrokerEpoch, NodeId, TopicId};
use chronik_wire::messages::alter_partition_request::PartitionData;
use chronik_wire::messages::alter_partition_response as answer;
use chronik_wire::messages::{AlterPartitionRequest, AlterPartitionResponse};

use super::code_of;
use crate::cluster::{Cluster, ControllerRequest};

impl ControllerRequest for AlterPartitionRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> AlterPartitionResponse {
        let mut partitions = Vec::new();
        for topic in self.topics {
            let id = topic.topic_id;
            partitions.extend(topic.partitions.into_iter().map(|partition| proposal(id, partition)));
        }
        let command = AlterPartition { broker: self.broker_id, broker_epoch: self.broker_epoch, partitions };
        match code_of(cluster.ask(command).await) {
            Ok(states) => AlterPartitionResponse { topics: by_topic(states), ..Default::default() },
            Err(code) => AlterPartitionResponse { error_code: code, ..Default::default() },
        }
    }
}

fn proposal(topic: TopicId, partition: PartitionData) -> ProposedIsr {
    let with_epochs = partition.new_isr_with_epochs.iter();
    let mut isr: Vec<(NodeId, BrokerEpoch)> =
        with_epochs.map(|state| (state.broker_id, state.broker_epoch)).collect();
    // Version 2 has no broker epochs.
    isr.extend(partition.new_isr.iter().map(|id| (*id, BrokerEpoch(-1))));
    ProposedIsr {
        topic,
        partition: partition.partition_index,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr,
        recovering: partition.leader_recovery_state != 0,
    }
}

fn by_topic(states: Vec<PartitionState>) -> Vec<answer::TopicData> {
    let mut topics: Vec<answer::TopicData> = Vec::new();
    for state in states {
        let data = answer::PartitionData { partition_index: state.partition, ..Default::default() };
        let data = match state.result {
            Ok(partition) => answer::PartitionData {
                leader_id: partition.leader,
                leader_epoch: partition.leader_epoch,
                isr: partition.isr.to_vec(),
                leader_recovery_state: i8::from(partition.recovering),
                partition_epoch: partition.partition_epoch,
                ..data
            },
            Err(code) => answer::PartitionData { error_code: code, ..data },
        };
        match topics.last_mut() {
            Some(last) if last.topic_id == state.topic => last.partitions.push(data),
            _ => topics.push(answer::TopicData { topic_id: state.topic, partitions: vec![data] }),
        }
    }
    topics
}
