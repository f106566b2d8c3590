//! The output of the Raft state machine: actions for the shell (the I/O layer) to carry out in order.

use std::time::Duration;

use bytes::Bytes;
use chronik_types::{LeaderEpoch, NodeId, Offset};

use crate::{
    Address, ControlRecord, FetchedBatch, QuorumState, RaftRequest, RaftResponse, RequestId, SnapshotId,
    Token,
};

/// An action for the shell to carry out. The actions of one event run in order; see the three rules in the crate
/// documentation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Write `quorum-state` and sync it, before the next action.
    Persist {
        /// The state to persist.
        state: QuorumState,
        /// The whole content of the file.
        content: String,
    },
    /// Send a request; its answer comes back with the same id.
    Send {
        /// The id that the response is matched by.
        id: RequestId,
        /// The receiver.
        to: Address,
        /// The request to send.
        request: RaftRequest,
    },
    /// Answer a request.
    Respond {
        /// The token of the request being answered.
        token: Token,
        /// The response. For Fetch and FetchSnapshot it holds only the range to read; the shell adds the bytes.
        response: RaftResponse,
    },
    /// Append to the log without waiting for the disk. The shell starts a sync, and reports
    /// [`Event::Durable`](crate::Event) when the sync is done.
    Append(AppendBatch),
    /// Truncate the log to `end`, which is never below the high watermark.
    Truncate {
        /// The log's new end offset.
        end: Offset,
    },
    /// Deliver [`Event::Tick`](crate::Event::Tick) at the given time. Replaces any earlier timer.
    SetTimer {
        /// The deadline, on the same clock as `now`.
        at: Duration,
    },
    /// Cancel the timer.
    ClearTimer,
    /// This node is now the leader. The active controller (`Leader<M>`) may be built once the log is applied past
    /// `start_offset`, that is, after a `Committed` beyond it. Only then are all earlier records known to be committed.
    BecameLeader {
        /// The epoch it leads in.
        epoch: LeaderEpoch,
        /// The offset of the epoch's leader-change record, appended right after this action.
        start_offset: Offset,
    },
    /// This node is no longer the leader, so the shell must drop the active controller. Precedes the action that
    /// announces the node's next role, if any.
    Resigned {
        /// The epoch it led in.
        epoch: LeaderEpoch,
        /// Why it resigned.
        reason: ResignReason,
    },
    /// Another node leads.
    BecameFollower {
        /// The epoch.
        epoch: LeaderEpoch,
        /// The leader.
        leader: NodeId,
    },
    /// This node has no leader to follow in this epoch: none is known, or it cannot be reached.
    BecameUnattached {
        /// The epoch.
        epoch: LeaderEpoch,
    },
    /// This node starts a pre-vote (KIP-996).
    BecameProspective {
        /// The current epoch, which a pre-vote does not bump.
        epoch: LeaderEpoch,
    },
    /// This node starts an election.
    BecameCandidate {
        /// The epoch it wants to lead in.
        epoch: LeaderEpoch,
    },
    /// The high watermark has advanced. All records below it are committed and in this node's log (on the leader,
    /// perhaps not yet synced), and can be applied. It never moves back.
    Committed {
        /// The offset after the last committed record.
        high_watermark: Offset,
    },
    /// A peer sent a message that no correct peer would send, and it was ignored. The shell should log a warning.
    Suspect {
        /// The peer, where known.
        peer: Option<NodeId>,
        /// A description of the problem.
        what: &'static str,
    },
    /// This node's damaged log ([`Boot::has_lost_log`](crate::Boot::has_lost_log)) again holds everything that the node
    /// may have acknowledged, or a quorum recovery has made the loss irrelevant. The node votes again from now on, also
    /// after a restart.
    LogRestored,
    /// Store a chunk of a snapshot that is being fetched. Position 0 starts a new file.
    WriteSnapshot {
        /// The snapshot being fetched.
        id: SnapshotId,
        /// The byte position of the chunk in the snapshot file.
        position: u64,
        /// The chunk.
        bytes: Bytes,
    },
    /// The snapshot is complete: check and sync it, make it the latest one, empty the log so that it begins at the
    /// snapshot's end offset, load the state from it, and report `SnapshotInstalled` or `SnapshotRejected`.
    InstallSnapshot {
        /// The snapshot to install.
        id: SnapshotId,
    },
}

/// The payload of an [`Action::Append`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AppendBatch {
    /// A control batch, to be encoded by the shell: one record per entry, keys and values from [`ControlRecord`].
    Control {
        /// The offset of the first record.
        base_offset: Offset,
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The records.
        records: Vec<ControlRecord>,
    },
    /// A batch given to [`Raft::propose`](crate::Raft::propose); base offset and epoch go into its header.
    Proposed {
        /// The offset of the first record.
        base_offset: Offset,
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The batch.
        batch: Bytes,
    },
    /// Batches from the leader, to be stored byte for byte.
    Fetched(Vec<FetchedBatch>),
}

/// Why a leader stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResignReason {
    /// A message with a higher epoch came in.
    HigherEpoch,
    /// Too few voters have fetched recently to form a majority (check quorum).
    LostQuorum,
    /// Its own removal from the voter set is committed.
    Removed,
    /// The controller asked for it ([`Event::Resign`](crate::Event::Resign)).
    Requested,
    /// The process is stopping.
    Shutdown,
}
