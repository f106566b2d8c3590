//! A read-only view of the Raft state, for the simulation's invariant checks.

use chronik_types::{LeaderEpoch, NodeId, Offset};

use crate::{EpochStart, Raft, ReplicaKey, Role, SnapshotId};

/// The state of one member of the quorum at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inspection {
    /// The replica.
    pub key: ReplicaKey,
    /// Its current role.
    pub role: Role,
    /// The epoch it is in.
    pub epoch: LeaderEpoch,
    /// The leader of that epoch, where known.
    pub leader: Option<NodeId>,
    /// Its vote in that epoch.
    pub voted: Option<ReplicaKey>,
    /// The first offset of its log.
    pub log_start: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The offset after the last record that is on its disk.
    pub durable_end: Offset,
    /// The offset after the last record that it knows as committed.
    pub high_watermark: Option<Offset>,
    /// The epochs in its log, ascending.
    pub epochs: Vec<EpochStart>,
    /// The voters that it knows, by id.
    pub voters: Vec<NodeId>,
    /// Its latest snapshot.
    pub snapshot: Option<SnapshotId>,
    /// Whether its log was damaged and may lack acknowledged records, so that it does not vote.
    pub has_lost_log: bool,
    /// The number of proposals refused because this node was not the leader. Always 0 if the caller proposes only while
    /// this node leads.
    pub refused_proposals: u64,
}

impl Raft {
    /// Returns a copy of the node's current state.
    pub fn inspect(&self) -> Inspection {
        Inspection {
            key: self.key(),
            role: self.role(),
            epoch: self.state.epoch,
            leader: self.state.leader,
            voted: self.state.voted,
            log_start: self.log.start(),
            log_end: self.log.end().offset,
            durable_end: self.log.durable(),
            high_watermark: self.high_watermark,
            epochs: self.log.epochs().to_vec(),
            voters: self.voters().ids().collect(),
            snapshot: self.log.snapshot(),
            has_lost_log: self.has_lost_log,
            refused_proposals: self.refused_proposals,
        }
    }
}
