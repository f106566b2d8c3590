//! AlterReplicaLogDirs (34), versions 1-2: moves replicas between this broker's log directories (KIP-113).
//!
//! v2 is flexible. Success means that the move has durably begun; DescribeLogDirs shows its progress. Naming a
//! replica's present directory cancels its move. If the replica is not on this broker yet, the answer is
//! `REPLICA_NOT_AVAILABLE` or `UNKNOWN_TOPIC_OR_PARTITION`, but the broker remembers the directory and creates the
//! replica there later.
//!
//! The client needs `ALTER` on the cluster. Other errors:
//! - `INVALID_TOPIC_EXCEPTION`: the name of the future replica's folder would be too long.
//! - `LOG_DIR_NOT_FOUND`: the path is not spelled as in DescribeLogDirs.
//! - `KAFKA_STORAGE_ERROR`: the directory or the replica is offline.
//! - `INVALID_REPLICA_ASSIGNMENT`: the directory is cordoned.

use std::ffi::OsStr;
use std::path::PathBuf;

use chronik_broker_core::replicas::{Replicas, moves};
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, SortedMap, TopicPartition};
use chronik_wire::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};

use crate::context::RequestContext;

super::serve!(AlterReplicaLogDirsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let allowed = context.authorize_cluster(Operation::Alter);
    let mut results: Vec<AlterReplicaLogDirTopicResult> = Vec::new();
    let mut places = SortedMap::new();
    let mut wanted = SortedMap::new();
    for dir in request.dirs {
        let found = find(context.replicas(), &dir.path);
        for topic in dir.topics {
            let first = TopicPartition::new(&*topic.name, 0);
            let partitions = topic.partitions.into_iter().map(|partition| {
                let name = TopicPartition { partition, ..first.clone() };
                let to = match allowed {
                    Err(code) => Err(code),
                    Ok(()) if moves::name_fits(&name) => found,
                    Ok(()) => Err(ErrorCode::InvalidTopicException),
                };
                if let Ok(to) = to {
                    wanted.insert(name, to);
                }
                AlterReplicaLogDirPartitionResult {
                    partition_index: partition,
                    error_code: to.err().unwrap_or_default(),
                }
            });
            // The response has one entry per topic, even if the request lists the topic under several directories.
            let at = *places.entry(topic.name.clone()).or_insert(results.len());
            if at == results.len() {
                results
                    .push(AlterReplicaLogDirTopicResult { topic_name: topic.name, partitions: Vec::new() });
            }
            results[at].partitions.extend(partitions);
        }
    }
    if !wanted.is_empty() {
        let errors = moves::alter(context.replicas(), wanted).await;
        for topic in &mut results {
            let mut name = TopicPartition::new(&*topic.topic_name, 0);
            for result in topic.partitions.iter_mut().filter(|result| result.error_code == ErrorCode::None) {
                name.partition = result.partition_index;
                result.error_code = errors.get(&name).copied().unwrap_or(ErrorCode::None);
            }
        }
    }
    Response { results, ..Default::default() }
}

/// Returns the index of the log directory that has this path, as configured or without a trailing slash.
fn find(replicas: &Replicas, path: &str) -> Result<usize, ErrorCode> {
    let path = OsStr::new(path);
    let mut dirs = replicas.broker_dirs().map(|dir| &dir.data.path);
    dirs.position(|dir| dir.as_os_str() == path || dir.components().collect::<PathBuf>().as_os_str() == path)
        .ok_or(ErrorCode::LogDirNotFound)
}
