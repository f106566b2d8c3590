//! AddRaftVoter (80), versions 0-1.
//!
//! v0 is answered once the change is committed; v1 can ask for the response as soon as the leader has appended it
//! (KIP-1186). A follower that adds itself uses that option, because the commit needs its own Fetch.

use std::time::Duration;

use bytes::Bytes;
use chronik_raft::{Ack, AddVoterRequest, DirectoryId, RaftRequest, RaftResponse, ReplicaKey};
use chronik_types::Name;
use chronik_wire::client::decode_response;
use chronik_wire::messages::add_raft_voter_request::Listener;
use chronik_wire::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

use super::{Answering, Fault, Inbound, Served, leader, other_kind};

impl Served for AddRaftVoterRequest {
    type Response = AddRaftVoterResponse;

    fn inbound(self) -> Result<Inbound, AddRaftVoterResponse> {
        let endpoints = self.listeners.into_iter().map(|at| (at.name, at.host, at.port));
        let request = RaftRequest::AddVoter(AddVoterRequest {
            timeout: Duration::from_millis(self.timeout_ms.max(0).unsigned_abs().into()),
            voter: ReplicaKey::new(self.voter_id, DirectoryId(self.voter_directory_id)),
            endpoints: leader::endpoints(endpoints),
            ack_when_committed: self.ack_when_committed,
        });
        Ok(Inbound { cluster_id: self.cluster_id, history: self.history, request })
    }

    fn answer(response: RaftResponse, _: Answering<'_>, _: Bytes) -> AddRaftVoterResponse {
        let RaftResponse::Ack(ack) = response else { other_kind(&response) };
        AddRaftVoterResponse {
            error_code: ack.error,
            error_message: ack.message.map(Name::from),
            ..Default::default()
        }
    }
}

pub(super) fn request(request: &AddVoterRequest, cluster_id: &Name) -> AddRaftVoterRequest {
    let listener = |at: &chronik_raft::Endpoint| Listener {
        name: at.listener.clone(),
        host: at.host.clone(),
        port: at.port,
    };
    AddRaftVoterRequest {
        cluster_id: Some(cluster_id.clone()),
        timeout_ms: i32::try_from(request.timeout.as_millis()).unwrap_or(i32::MAX),
        voter_id: request.voter.id,
        voter_directory_id: request.voter.directory.0,
        listeners: request.endpoints.0.iter().map(listener).collect(),
        ack_when_committed: request.ack_when_committed,
        ..Default::default()
    }
}

pub(super) fn read(version: i16, frame: Bytes) -> Result<RaftResponse, Fault> {
    let (_, response) = decode_response::<AddRaftVoterRequest>(version, frame)?;
    let message = response.error_message.map(|message| message.to_string());
    Ok(RaftResponse::Ack(Ack { error: response.error_code, message }))
}
