//! A read-only snapshot of a replica, for metrics and the simulation's invariant checks.

use chronik_runtime::usage::Replication;
use chronik_types::{LeaderEpoch, Offset, TopicId, TopicPartition};

/// The state of one partition's replica on this node.
#[derive(Clone, Debug)]
pub struct ReplicaView {
    /// The topic name and partition index.
    pub name: TopicPartition,
    /// The topic id.
    pub topic_id: TopicId,
    /// Whether this node leads it.
    pub leads: bool,
    /// The counts of replicas and in-sync replicas, if this node leads the partition.
    pub replication: Option<Replication>,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The high watermark as this replica knows it.
    pub high_watermark: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The first offset on the local disk. It is above the start only in a tiered log.
    pub local_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The offset below which the log survives a power failure.
    pub durable: Offset,
    /// The leader epochs of the log, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The size of the log on disk.
    pub bytes: u64,
    /// Whether the topic is compacted. Each replica compacts independently.
    pub is_compacted: bool,
    /// Whether records are committed only once they are on disk (`flush.messages=1`).
    pub is_durable_first: bool,
}
