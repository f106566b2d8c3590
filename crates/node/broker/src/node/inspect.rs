//! Read-only views of a node's state, for the simulation's invariant checks.

use std::sync::Arc;

use bytes::Bytes;
use chronik_log::LogError;
use chronik_metadata::image::MetadataImage;
use chronik_quorum::MetadataBatch;
use chronik_replica::view::ReplicaView;
use chronik_types::{Offset, PartitionIndex, TopicId};

use super::Node;

/// A snapshot of a node's state.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// The node's raft state.
    pub quorum: chronik_raft::Inspection,
    /// The node's metadata image.
    pub image: Arc<MetadataImage>,
}

impl Node {
    /// Returns a snapshot of the node's state.
    pub fn inspect(&self) -> Inspection {
        Inspection { quorum: self.shared.cluster.quorum.inspect(), image: self.shared.cluster.image() }
    }

    /// Returns the node's metadata image. Unlike [`Node::inspect`], this does not wait for the quorum's lock.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.shared.cluster.image()
    }

    /// Returns the metadata log's batches, committed or not, from the one containing `from` or from the log start.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn metadata_batches(&self, from: Offset) -> Result<Vec<MetadataBatch>, LogError> {
        self.shared.cluster.quorum.batches(from)
    }
}

impl Node {
    /// Returns the partition replicas on this node, sorted by name.
    pub fn replicas(&self) -> Vec<ReplicaView> {
        self.shared.replicas.partitions.all().iter().filter_map(|partition| partition.view()).collect()
    }

    /// Returns how often this node's partitions have been locked.
    #[cfg(debug_assertions)]
    pub fn partition_lock_count(&self) -> u64 {
        self.shared.replicas.partitions.lock_count()
    }

    /// Reads about `max_bytes` of a replica's batches from the one containing `from`. Empty at the log end.
    ///
    /// # Errors
    /// This node has no such replica, or its log cannot be read.
    pub fn replica_batches(
        &self,
        topic_id: TopicId,
        index: PartitionIndex,
        from: Offset,
        max_bytes: usize,
    ) -> std::io::Result<Bytes> {
        let gone = || std::io::Error::from(std::io::ErrorKind::NotFound);
        let partition = self.shared.replicas.partitions.get(topic_id, index).ok_or_else(gone)?;
        let slice = partition.with_log(|log, _| log.read(from, max_bytes, log.end_offset(), true));
        slice.ok_or_else(gone)?.map_err(std::io::Error::other)?.load()
    }
}
