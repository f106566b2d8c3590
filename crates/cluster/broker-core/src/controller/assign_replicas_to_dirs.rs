//! AssignReplicasToDirs (73), version 0: a broker reports which log directory holds each of its replicas (KIP-858).
//!
//! An outdated broker epoch fails the request with STALE_BROKER_EPOCH. A partition that the broker does not host gets a
//! per-partition error.

use std::sync::Arc;

use chronik_metadata::cluster::{AssignReplicasToDirs, TopicReplicas, TopicResults};
use chronik_wire::messages::assign_replicas_to_dirs_request::DirectoryData as RequestedDirectory;
use chronik_wire::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use chronik_wire::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use uuid::Uuid;

use super::code_of;
use crate::cluster::{Cluster, ControllerRequest};

impl ControllerRequest for AssignReplicasToDirsRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> AssignReplicasToDirsResponse {
        let command = AssignReplicasToDirs {
            broker: self.broker_id,
            broker_epoch: self.broker_epoch,
            directories: self.directories.into_iter().map(replicas).collect(),
        };
        match code_of(cluster.ask(command).await) {
            Ok(results) => AssignReplicasToDirsResponse {
                directories: results.into_iter().map(|(id, topics)| answered(id, topics)).collect(),
                ..Default::default()
            },
            Err(code) => AssignReplicasToDirsResponse { error_code: code, ..Default::default() },
        }
    }
}

fn replicas(directory: RequestedDirectory) -> (Uuid, Vec<TopicReplicas>) {
    let topics = directory.topics.into_iter().map(|topic| {
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
        (topic.topic_id, indexes.collect())
    });
    (directory.id, topics.collect())
}

fn answered(id: Uuid, topics: Vec<TopicResults>) -> DirectoryData {
    let topics = topics.into_iter().map(|(topic_id, partitions)| {
        let partitions = partitions.into_iter().map(|(partition_index, result)| PartitionData {
            partition_index,
            error_code: result.err().unwrap_or_default(),
        });
        TopicData { topic_id, partitions: partitions.collect() }
    });
    DirectoryData { id, topics: topics.collect() }
}
