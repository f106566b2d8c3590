//! The quorum's requests and responses as plain data. The shell (the I/O layer) converts them to and from Kafka's.
//!
//! Each struct is the part of the Kafka message that is about `__cluster_metadata`-0. The shell passes the cluster id
//! separately. In an inbound response, `error` is the top-level error if that is set, and otherwise the partition's.
//! For an outbound response, [`is_top_level`] says in which of the two fields the error belongs.

use std::time::Duration;

use bytes::Bytes;
use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset};

use crate::{ControlRecord, Endpoints, KRaftVersionRange, OffsetAndEpoch, ReplicaKey, SnapshotId};

/// A request of the quorum's protocol.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RaftRequest {
    /// Vote (52).
    Vote(VoteRequest),
    /// BeginQuorumEpoch (53).
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    /// EndQuorumEpoch (54).
    EndQuorumEpoch(EndQuorumEpochRequest),
    /// Fetch (1) of the metadata log.
    Fetch(FetchRequest),
    /// FetchSnapshot (59).
    FetchSnapshot(FetchSnapshotRequest),
    /// AddRaftVoter (80).
    AddVoter(AddVoterRequest),
    /// RemoveRaftVoter (81).
    RemoveVoter(RemoveVoterRequest),
    /// UpdateRaftVoter (82).
    UpdateVoter(UpdateVoterRequest),
    /// ApiVersions (18): outbound only, to learn which `kraft.version`s a new voter supports.
    ApiVersions,
}

/// A response of the quorum's protocol.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RaftResponse {
    /// Vote (52).
    Vote(VoteResponse),
    /// BeginQuorumEpoch (53).
    BeginQuorumEpoch(EpochResponse),
    /// EndQuorumEpoch (54).
    EndQuorumEpoch(EpochResponse),
    /// Fetch (1).
    Fetch(FetchResponse),
    /// FetchSnapshot (59).
    FetchSnapshot(FetchSnapshotResponse),
    /// AddRaftVoter (80), RemoveRaftVoter (81), and the answer to `Event::UpgradeKRaftVersion`.
    Ack(Ack),
    /// UpdateRaftVoter (82).
    UpdateVoter(EpochResponse),
    /// ApiVersions (18): received only.
    ApiVersions(ApiVersionsResponse),
}

impl RaftResponse {
    /// Returns the sender's epoch, if this kind of response has one.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        match self {
            RaftResponse::Vote(answer) => Some(answer.hint.epoch),
            RaftResponse::BeginQuorumEpoch(answer)
            | RaftResponse::EndQuorumEpoch(answer)
            | RaftResponse::UpdateVoter(answer) => Some(answer.hint.epoch),
            RaftResponse::Fetch(answer) => Some(answer.hint.epoch),
            RaftResponse::FetchSnapshot(answer) => Some(answer.hint.epoch),
            RaftResponse::Ack(_) | RaftResponse::ApiVersions(_) => None,
        }
    }

    /// Returns the top-level or partition-level error code, or `NONE` on success.
    pub fn error(&self) -> ErrorCode {
        match self {
            RaftResponse::Vote(answer) => answer.error,
            RaftResponse::BeginQuorumEpoch(answer)
            | RaftResponse::EndQuorumEpoch(answer)
            | RaftResponse::UpdateVoter(answer) => answer.error,
            RaftResponse::Fetch(answer) => answer.error,
            RaftResponse::FetchSnapshot(answer) => answer.error,
            RaftResponse::Ack(answer) => answer.error,
            RaftResponse::ApiVersions(answer) => answer.error,
        }
    }
}

/// The leader, as the sender of a response knows it (`LeaderId`, `LeaderEpoch`, `NodeEndpoints`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaderHint {
    /// The sender's epoch.
    pub epoch: LeaderEpoch,
    /// The leader in it, if known.
    pub leader: Option<NodeId>,
    /// Where the leader listens; empty if not known. The shell picks the listener that the request came in on.
    pub endpoints: Endpoints,
}

/// Vote: a replica asks for a vote, or (pre-vote, KIP-996) whether it would get it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteRequest {
    /// The voter that is asked; id -1 where the sender does not say (version 0).
    pub voter: ReplicaKey,
    /// The epoch to be leader in; for a pre-vote the sender's current epoch.
    pub epoch: LeaderEpoch,
    /// The sender.
    pub candidate: ReplicaKey,
    /// The end of the candidate's log.
    pub log_end: OffsetAndEpoch,
    /// Whether this is a pre-vote. Versions below 2 have no such field: the shell passes `false` for inbound requests,
    /// and itself fails an outbound pre-vote to such a peer with `UNSUPPORTED_VERSION`.
    pub pre_vote: bool,
}

/// The answer to Vote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoteResponse {
    /// `NONE`, whether granted or not, unless the request was at fault.
    pub error: ErrorCode,
    /// The leader as the responder knows it.
    pub hint: LeaderHint,
    /// Whether the vote is given.
    pub granted: bool,
}

/// BeginQuorumEpoch: a new leader announces itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BeginQuorumEpochRequest {
    /// The voter that receives it; id -1 if the sender does not say (version 0).
    pub voter: ReplicaKey,
    /// The leader.
    pub leader: NodeId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// Where it listens; empty in version 0.
    pub endpoints: Endpoints,
}

/// EndQuorumEpoch: the leader resigns and names its preferred successors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndQuorumEpochRequest {
    /// The resigning leader.
    pub leader: NodeId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// Successors, the best first (version 0 has ids only).
    pub preferred: Vec<ReplicaKey>,
    /// Where the leader listens; empty in version 0.
    pub endpoints: Endpoints,
}

/// The answer to BeginQuorumEpoch, EndQuorumEpoch and UpdateRaftVoter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EpochResponse {
    /// The error code, or `NONE`.
    pub error: ErrorCode,
    /// The leader as the responder knows it.
    pub hint: LeaderHint,
}

/// Fetch: a replica requests the records after its log end, which also acknowledges that its log is durable up to
/// there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchRequest {
    /// The sender; id -1 for a consumer, whose progress is not tracked.
    pub replica: ReplicaKey,
    /// The sender's epoch. The request is refused unless it is the leader's.
    pub current_epoch: LeaderEpoch,
    /// The sender's log end offset.
    pub fetch_offset: Offset,
    /// The epoch of the record before that offset; 0 for an empty log.
    pub last_fetched_epoch: LeaderEpoch,
    /// The high watermark that the sender knows (KIP-1166): -1 for none, `i64::MAX` if unspecified.
    pub high_watermark: Offset,
    /// How long the leader may wait when there is nothing new.
    pub max_wait: Duration,
    /// How many bytes the answer may carry (one batch is always allowed).
    pub max_bytes: u32,
}

/// The answer to Fetch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchResponse {
    /// The error code, or `NONE`.
    pub error: ErrorCode,
    /// The leader as the responder knows it.
    pub hint: LeaderHint,
    /// The leader's high watermark; -1 if not known yet.
    pub high_watermark: Offset,
    /// The leader's first offset.
    pub log_start: Offset,
    /// Set if the logs diverge before the fetch offset. The follower truncates to the smaller of this offset and its
    /// own end offset for that epoch.
    pub diverging: Option<OffsetAndEpoch>,
    /// Set if the requested offset is only available in this snapshot.
    pub snapshot: Option<SnapshotId>,
    /// The fetched records.
    pub records: Records,
}

/// The records of a Fetch response: a range to read when outbound, the batches themselves when inbound.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Records {
    /// No records.
    Empty,
    /// Outbound: the shell reads the log from `from` up to, not including, `to`; at most `max_bytes`, but at
    /// least one batch.
    Read {
        /// The first offset.
        from: Offset,
        /// The offset to stop before.
        to: Offset,
        /// The size limit in bytes.
        max_bytes: u32,
    },
    /// Inbound: the whole batches that arrived, with their checksums already verified.
    Batches(Vec<FetchedBatch>),
}

/// A batch as fetched from the leader.
#[derive(Clone, PartialEq, Eq)]
pub struct FetchedBatch {
    /// The offset of its first record.
    pub base_offset: Offset,
    /// The offset of its last record.
    pub last_offset: Offset,
    /// The epoch of the leader that wrote it.
    pub epoch: LeaderEpoch,
    /// The control records in it with their offsets; empty for a batch of data.
    pub control: Vec<(Offset, ControlRecord)>,
    /// The batch itself.
    pub bytes: Bytes,
}

impl std::fmt::Debug for FetchedBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "[{}..={} e{} {} bytes", self.base_offset, self.last_offset, self.epoch, self.bytes.len())?;
        for (_, record) in &self.control {
            write!(f, " {record:?}")?;
        }
        f.write_str("]")
    }
}

/// FetchSnapshot: requests a chunk of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchSnapshotRequest {
    /// The sender.
    pub replica: ReplicaKey,
    /// The sender's epoch.
    pub current_epoch: LeaderEpoch,
    /// The snapshot to fetch.
    pub snapshot: SnapshotId,
    /// The byte position to start at.
    pub position: u64,
    /// The maximum chunk size in bytes.
    pub max_bytes: u32,
}

/// The answer to FetchSnapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchSnapshotResponse {
    /// The error code, or `NONE`. In an outbound response the shell may replace `NONE` with `SNAPSHOT_NOT_FOUND` or
    /// `POSITION_OUT_OF_RANGE` when it reads the file.
    pub error: ErrorCode,
    /// The leader as the responder knows it.
    pub hint: LeaderHint,
    /// The snapshot that the chunk belongs to.
    pub snapshot: SnapshotId,
    /// Inbound: the size of the whole snapshot in bytes. Outbound: 0, and the shell fills it in.
    pub size: u64,
    /// The byte position of the chunk in the snapshot.
    pub position: u64,
    /// Outbound: how many bytes to read at most.
    pub max_bytes: u32,
    /// Inbound: the chunk. Outbound: empty, and the shell reads it from the file.
    pub bytes: Bytes,
}

/// AddRaftVoter: make an observer a voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddVoterRequest {
    /// The timeout that the sender requests. The leader ignores it and uses its own request timeout.
    pub timeout: Duration,
    /// The replica.
    pub voter: ReplicaKey,
    /// The new voter's listeners.
    pub endpoints: Endpoints,
    /// Whether to answer when the change is committed, rather than when it is in the leader's log (version 1).
    pub ack_when_committed: bool,
}

/// RemoveRaftVoter: make a voter an observer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoveVoterRequest {
    /// The replica.
    pub voter: ReplicaKey,
}

/// UpdateRaftVoter: a voter sends its address and versions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpdateVoterRequest {
    /// The epoch the voter is in.
    pub current_epoch: LeaderEpoch,
    /// The replica.
    pub voter: ReplicaKey,
    /// The voter's listeners.
    pub endpoints: Endpoints,
    /// The `kraft.version` range that the voter supports.
    pub versions: KRaftVersionRange,
}

/// An error code with its text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ack {
    /// The error code, or `NONE`.
    pub error: ErrorCode,
    /// A human-readable error message.
    pub message: Option<String>,
}

/// The fields of an ApiVersions response that raft needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApiVersionsResponse {
    /// The error code, or `NONE`.
    pub error: ErrorCode,
    /// The `kraft.version` feature's supported range, if it is listed.
    pub versions: Option<KRaftVersionRange>,
}

/// The error with which a node refuses a peer whose metadata log has a different history, so that neither log continues
/// the other. Kafka's quorum does not use this error code.
pub const OTHER_HISTORY: ErrorCode = ErrorCode::InconsistentTopicId;

/// Whether this error goes at the top of a response rather than at the partition, as in Kafka.
pub fn is_top_level(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::InconsistentClusterId
            | OTHER_HISTORY
            | ErrorCode::InvalidRequest
            | ErrorCode::UnsupportedVersion
            | ErrorCode::ClusterAuthorizationFailed
    )
}
