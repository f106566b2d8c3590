//! Read-only views of the quorum's state, for inspecting a running node.

use bytes::Bytes;
use chronik_log::LogError;
use chronik_raft::{Inspection, QuorumState, Role};
use chronik_records::batch::BatchIter;
use chronik_types::{LeaderEpoch, Offset};

use super::Quorum;
use super::batches::{READ_BYTES, corrupt, read_batches};

/// A batch of the metadata log, byte for byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataBatch {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The offset after its last record.
    pub end_offset: Offset,
    /// The epoch of the leader that wrote it.
    pub epoch: LeaderEpoch,
    /// The whole encoded batch.
    pub bytes: Bytes,
}

impl Quorum {
    /// The voters, as far as this node knows.
    pub fn voter_ids(&self) -> Vec<chronik_types::NodeId> {
        self.lock().raft.voters().iter().map(|voter| voter.key.id).collect()
    }

    /// Returns raft's state. While raft's actions are blocked on the disk, reports the role `Unattached` and the
    /// persisted epoch, leader and vote instead, because the node has not acted on the new ones yet.
    pub fn inspect(&self) -> Inspection {
        let state = self.lock();
        let seen = state.raft.inspect();
        if !state.is_blocked() {
            return seen;
        }
        let QuorumState { epoch, leader, voted } = state.persisted;
        Inspection { role: Role::Unattached, epoch, leader, voted, ..seen }
    }

    /// Returns the metadata log's batches from the one containing `from`, or from raft's log start if that is later.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn batches(&self, from: Offset) -> Result<Vec<MetadataBatch>, LogError> {
        let state = self.lock();
        let mut at = from.max(state.raft.inspect().log_start);
        let mut found = Vec::new();
        while at < state.log.end_offset() {
            let bytes = read_batches(&state.log, at, state.log.end_offset(), READ_BYTES)?;
            for batch in BatchIter::new(&bytes) {
                let batch = batch.map_err(|error| corrupt(state.log.dir(), &error))?;
                let header = batch.header();
                let bytes = bytes.slice_ref(batch.as_bytes());
                let base_offset = header.base_offset();
                let epoch = header.leader_epoch();
                at = header.next_offset();
                found.push(MetadataBatch { base_offset, end_offset: at, epoch, bytes });
            }
        }
        Ok(found)
    }
}
