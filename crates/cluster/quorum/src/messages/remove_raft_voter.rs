//! RemoveRaftVoter (81), version 0.

use bytes::Bytes;
use chronik_raft::{Ack, DirectoryId, RaftRequest, RaftResponse, RemoveVoterRequest, ReplicaKey};
use chronik_types::Name;
use chronik_wire::client::decode_response;
use chronik_wire::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use super::{Answering, Fault, Inbound, Served, other_kind};

impl Served for RemoveRaftVoterRequest {
    type Response = RemoveRaftVoterResponse;

    fn inbound(self) -> Result<Inbound, RemoveRaftVoterResponse> {
        let voter = ReplicaKey::new(self.voter_id, DirectoryId(self.voter_directory_id));
        let request = RaftRequest::RemoveVoter(RemoveVoterRequest { voter });
        Ok(Inbound { cluster_id: self.cluster_id, history: self.history, request })
    }

    fn answer(response: RaftResponse, _: Answering<'_>, _: Bytes) -> RemoveRaftVoterResponse {
        let RaftResponse::Ack(ack) = response else { other_kind(&response) };
        RemoveRaftVoterResponse {
            error_code: ack.error,
            error_message: ack.message.map(Name::from),
            ..Default::default()
        }
    }
}

pub(super) fn request(request: &RemoveVoterRequest, cluster_id: &Name) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest {
        cluster_id: Some(cluster_id.clone()),
        voter_id: request.voter.id,
        voter_directory_id: request.voter.directory.0,
        ..Default::default()
    }
}

pub(super) fn read(version: i16, frame: Bytes) -> Result<RaftResponse, Fault> {
    let (_, response) = decode_response::<RemoveRaftVoterRequest>(version, frame)?;
    let message = response.error_message.map(|message| message.to_string());
    Ok(RaftResponse::Ack(Ack { error: response.error_code, message }))
}
