//! Passes raft's requests (Vote, BeginQuorumEpoch, EndQuorumEpoch, FetchSnapshot and the voter changes) to this node's
//! quorum member.

use std::sync::Arc;

use chronik_wire::Serve;
use chronik_wire::messages::{
    AddRaftVoterRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchSnapshotRequest,
    RemoveRaftVoterRequest, UpdateRaftVoterRequest, VoteRequest,
};

use crate::context::RequestContext;
use crate::reply::{Started, parked};

macro_rules! served_by_quorum {
    ($($request:ty,)*) => {$(
        impl Serve<$request> for RequestContext {
            type Outcome = Started;

            fn serve(self, request: $request) -> Started {
                let listener = Arc::clone(&self.client.peer.listener_name);
                parked(self.cluster().quorum.serve(request, self.header.version, listener))
            }
        }
    )*};
}

served_by_quorum! {
    VoteRequest,
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    FetchSnapshotRequest,
    UpdateRaftVoterRequest,
    AddRaftVoterRequest,
    RemoveRaftVoterRequest,
}
