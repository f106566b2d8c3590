//! Outbound raft requests: version selection, request encoding and response decoding.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_client::peers::{CallError, Channel, Encoded};
use chronik_raft::{Ack, ApiVersionsResponse, RaftRequest, RaftResponse};
use chronik_types::{ErrorCode, Name};
use chronik_wire::EncodeError;
use chronik_wire::client::{api_versions_request, encode_request, versions};
use chronik_wire::messages::RequestMessage;
use chronik_wire::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest,
    FetchSnapshotRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest, VoteRequest,
};

use super::{
    Fault, add_raft_voter, api_versions, begin_quorum_epoch, end_quorum_epoch, fetch, fetch_snapshot, leader,
    remove_raft_voter, update_raft_voter, vote,
};

/// The fields with which every request identifies the sender's cluster and the history of its log.
pub(crate) struct Sender {
    pub(crate) cluster_id: Name,
    pub(crate) history: Option<Name>,
}

/// Why a request to a peer produced no usable response.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failed {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Answer(#[from] Fault),
}

impl Failed {
    /// Whether the peer's host refused, reset or closed the connection (`gone` in `Event::SendFailed`).
    pub(crate) fn is_gone(&self) -> bool {
        matches!(self, Failed::Call(error) if error.is_gone())
    }
}

/// Sends a request to a peer at the newest version that both support. If no version can carry it (a pre-vote needs
/// version 2, say), returns a locally built `UnsupportedVersion` response. `listener` is the name of the controller
/// listener in use.
///
/// # Errors
/// The peer did not respond, or its response was invalid.
pub(crate) async fn ask(
    channel: &Arc<Channel>,
    timeout: Duration,
    request: RaftRequest,
    sender: Sender,
    listener: &str,
) -> Result<RaftResponse, Failed> {
    let request = Arc::new(request);
    let sent = Arc::clone(&request);
    let client_id = Arc::clone(channel.client_id());
    let answer = channel.call(timeout, move |peer, correlation_id| {
        let (key, versions) = api(&sent);
        let version = peer.choose(key, versions).ok_or(CallError::Unsupported { api: key })?;
        let frame = encode(&sent, version, correlation_id, &client_id, &sender)?;
        Ok(Encoded { version, frame })
    });
    match answer.await {
        Ok(answer) => Ok(read(&request, answer.version, answer.frame, listener)?),
        Err(CallError::Unsupported { .. }) => {
            Ok(local_error_response(&request, ErrorCode::UnsupportedVersion))
        }
        Err(error) => Err(error.into()),
    }
}

/// The key of a request's API, and the versions that can carry it.
pub(super) fn api(request: &RaftRequest) -> (i16, (i16, i16)) {
    fn of<R: RequestMessage>(least: i16) -> (i16, (i16, i16)) {
        let (min, max) = versions::<R>();
        (R::KEY, (min.max(least), max))
    }
    match request {
        RaftRequest::Vote(request) => of::<VoteRequest>(if request.pre_vote { 2 } else { 0 }),
        RaftRequest::BeginQuorumEpoch(_) => of::<BeginQuorumEpochRequest>(0),
        RaftRequest::EndQuorumEpoch(_) => of::<EndQuorumEpochRequest>(0),
        RaftRequest::Fetch(_) => of::<FetchRequest>(fetch::OLDEST),
        RaftRequest::FetchSnapshot(_) => of::<FetchSnapshotRequest>(0),
        // Version 0 always waits for the commit, so an early acknowledgement needs version 1.
        RaftRequest::AddVoter(request) => of::<AddRaftVoterRequest>(i16::from(!request.ack_when_committed)),
        RaftRequest::RemoveVoter(_) => of::<RemoveRaftVoterRequest>(0),
        RaftRequest::UpdateVoter(_) => of::<UpdateRaftVoterRequest>(0),
        RaftRequest::ApiVersions => of::<ApiVersionsRequest>(0),
    }
}

/// The header fields of a request.
struct Framing<'a> {
    version: i16,
    correlation_id: i32,
    client_id: &'a str,
}

impl Framing<'_> {
    fn frame<R: RequestMessage>(&self, request: &R) -> Result<Bytes, EncodeError> {
        encode_request(self.version, self.correlation_id, self.client_id, request)
    }
}

/// Encodes a request frame.
pub(super) fn encode(
    request: &RaftRequest,
    version: i16,
    correlation_id: i32,
    client_id: &str,
    sender: &Sender,
) -> Result<Bytes, EncodeError> {
    let at = Framing { version, correlation_id, client_id };
    let cluster_id = &sender.cluster_id;
    let history = sender.history.clone();
    match request {
        RaftRequest::Vote(request) => {
            at.frame(&VoteRequest { history, ..vote::request(request, version, cluster_id) })
        }
        RaftRequest::BeginQuorumEpoch(request) => at.frame(&BeginQuorumEpochRequest {
            history,
            ..begin_quorum_epoch::request(request, version, cluster_id)
        }),
        RaftRequest::EndQuorumEpoch(request) => at.frame(&EndQuorumEpochRequest {
            history,
            ..end_quorum_epoch::request(request, version, cluster_id)
        }),
        RaftRequest::Fetch(request) => {
            at.frame(&FetchRequest { history, ..fetch::request(request, version, cluster_id) })
        }
        RaftRequest::FetchSnapshot(request) => at.frame(&FetchSnapshotRequest {
            history,
            ..fetch_snapshot::request(request, version, cluster_id)
        }),
        RaftRequest::AddVoter(request) => {
            at.frame(&AddRaftVoterRequest { history, ..add_raft_voter::request(request, cluster_id) })
        }
        RaftRequest::RemoveVoter(request) => {
            at.frame(&RemoveRaftVoterRequest { history, ..remove_raft_voter::request(request, cluster_id) })
        }
        RaftRequest::UpdateVoter(request) => {
            at.frame(&UpdateRaftVoterRequest { history, ..update_raft_voter::request(request, cluster_id) })
        }
        RaftRequest::ApiVersions => at.frame(&api_versions_request()),
    }
}

/// Decodes the response to a request sent at `version`. `frame` excludes the size prefix.
pub(super) fn read(
    request: &RaftRequest,
    version: i16,
    frame: Bytes,
    listener: &str,
) -> Result<RaftResponse, Fault> {
    match request {
        RaftRequest::Vote(_) => vote::read(version, frame, listener),
        RaftRequest::BeginQuorumEpoch(_) => begin_quorum_epoch::read(version, frame, listener),
        RaftRequest::EndQuorumEpoch(_) => end_quorum_epoch::read(version, frame, listener),
        RaftRequest::Fetch(_) => fetch::read(version, frame, listener),
        RaftRequest::FetchSnapshot(_) => fetch_snapshot::read(version, frame, listener),
        RaftRequest::AddVoter(_) => add_raft_voter::read(version, frame),
        RaftRequest::RemoveVoter(_) => remove_raft_voter::read(version, frame),
        RaftRequest::UpdateVoter(_) => update_raft_voter::read(version, frame, listener),
        RaftRequest::ApiVersions => api_versions::read(version, frame),
    }
}

/// Builds an error response for a request that could not be sent.
fn local_error_response(request: &RaftRequest, error: ErrorCode) -> RaftResponse {
    match request {
        RaftRequest::Vote(_) => RaftResponse::Vote(vote::refused(error)),
        RaftRequest::BeginQuorumEpoch(_) => RaftResponse::BeginQuorumEpoch(leader::refused(error)),
        RaftRequest::EndQuorumEpoch(_) => RaftResponse::EndQuorumEpoch(leader::refused(error)),
        RaftRequest::Fetch(_) => RaftResponse::Fetch(fetch::refused(error)),
        RaftRequest::FetchSnapshot(_) => RaftResponse::FetchSnapshot(fetch_snapshot::refused(error)),
        RaftRequest::AddVoter(_) | RaftRequest::RemoveVoter(_) => {
            RaftResponse::Ack(Ack { error, message: None })
        }
        RaftRequest::UpdateVoter(_) => RaftResponse::UpdateVoter(leader::refused(error)),
        RaftRequest::ApiVersions => RaftResponse::ApiVersions(ApiVersionsResponse { error, versions: None }),
    }
}
