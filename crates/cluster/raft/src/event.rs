//! The input of the Raft state machine: events from the shell (the I/O layer).
//!
//! Every event comes with `now`: the monotonic time since an arbitrary origin, as a `Duration`.

use std::sync::Arc;

use chronik_types::{LeaderEpoch, Offset};

use crate::{LogState, QuorumState, RaftRequest, RaftResponse, SnapshotId, VoterSet};

/// The state that the node found on disk at startup.
#[derive(Clone, Debug, Default)]
pub struct Boot {
    /// The content of `quorum-state`, if there is such a file.
    pub quorum_state: Option<QuorumState>,
    /// The metadata log.
    pub log: LogState,
    /// Whether the log has lost durable data, so that it may lack records that this node acknowledged. Until it has
    /// caught up ([`Action::LogRestored`](crate::Action::LogRestored)), the node starts no election, and votes only in
    /// a static quorum of two or in the first election after a quorum recovery.
    pub has_lost_log: bool,
}

/// Identifies an inbound request until [`Action::Respond`](crate::Action::Respond) answers it. The shell chooses it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Token(pub u64);

/// Identifies an outbound request until its response arrives. The state machine chooses it, and never reuses one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct RequestId(pub u64);

/// An input to the state machine.
#[derive(Clone, Debug)]
pub enum Event {
    /// The timer set by [`Action::SetTimer`](crate::Action::SetTimer) has fired. A spurious tick is harmless.
    Tick,
    /// A request came in.
    Request {
        /// The token that the response will carry.
        token: Token,
        /// The cluster id in the request; `None` if the request has no such field, or the field is null.
        cluster_id: Option<Arc<str>>,
        /// The request.
        request: RaftRequest,
    },
    /// The connection of an unanswered request is gone: the answer is no longer needed.
    RequestGone {
        /// The request.
        token: Token,
    },
    /// An answer came in.
    Response {
        /// The id of the request being answered.
        id: RequestId,
        /// The response.
        response: RaftResponse,
    },
    /// A request could not be sent, or its connection broke before the response. Requests also time out on their own;
    /// this event only makes the failure known sooner.
    SendFailed {
        /// The id of the failed request.
        id: RequestId,
        /// Whether the peer's host refused, reset or closed the connection, as it does when a process was killed. A
        /// follower that learns this about its leader does not wait for the whole fetch timeout.
        gone: bool,
    },
    /// The shell considers the leader failed because it has been unresponsive, although the fetch timeout has not
    /// expired. A follower abandons its requests and acts as if the leader's process had died.
    LeaderSilent,
    /// The shell wants to know which replicas are alive. A leader answers all parked fetches at once, so that every
    /// live replica sends a new one.
    RollCall,
    /// A peer has reported the epoch of a quorum that an operator recovered. The node adopts that epoch. This is an
    /// event of its own because a response is ignored once its request has been abandoned.
    Recovered {
        /// The peer's epoch.
        epoch: LeaderEpoch,
    },
    /// The log is durable up to `end`. The shell must read the log's durable offset when it delivers this event, after
    /// carrying out all earlier actions, so that a sync started before a truncation does not count for later appends.
    Durable {
        /// The offset after the last durable record.
        end: Offset,
    },
    /// The shell has written a snapshot of the applied state (below the high watermark) and synced it.
    SnapshotTaken {
        /// The new snapshot.
        id: SnapshotId,
    },
    /// The shell has deleted a prefix of the log, no further than the end of a snapshot.
    LogStartMoved {
        /// The log's new first offset.
        start: Offset,
    },
    /// An [`Action::InstallSnapshot`](crate::Action::InstallSnapshot) is done: the file is complete, checked and
    /// synced, and the log is empty and begins at the snapshot's end offset.
    SnapshotInstalled {
        /// The installed snapshot.
        id: SnapshotId,
        /// The `kraft.version` record in it, if any.
        kraft_version: Option<i16>,
        /// The voters record in it, if any.
        voters: Option<VoterSet>,
    },
    /// The fetched snapshot is unusable and must be fetched again.
    SnapshotRejected {
        /// The rejected snapshot.
        id: SnapshotId,
    },
    /// The controller asks to give up leadership (`RaftClient.resign`). Ignored unless this node leads in `epoch`.
    Resign {
        /// The epoch to resign from.
        epoch: LeaderEpoch,
    },
    /// The process is stopping. A leader resigns and sends EndQuorumEpoch, so that the other voters need not wait for
    /// the fetch timeout.
    Shutdown,
    /// `UpdateFeatures` raises `kraft.version` (KIP-853); answered by `Action::Respond` with an `Ack`.
    UpgradeKRaftVersion {
        /// The token that the response will carry.
        token: Token,
        /// The version asked for.
        version: i16,
    },
}
