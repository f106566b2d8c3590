//! The leader hint in responses: id, epoch and, since KIP-853, the leader's address on one listener.

use chronik_raft::{Endpoint, Endpoints, EpochResponse, LeaderHint};
use chronik_types::{ErrorCode, LeaderEpoch, Name, NodeId};

/// Returns an empty hint, for top-level errors and locally built responses.
pub(super) fn unknown() -> LeaderHint {
    LeaderHint { epoch: LeaderEpoch::NONE, leader: None, endpoints: Endpoints::EMPTY }
}

pub(super) fn refused(error: ErrorCode) -> EpochResponse {
    EpochResponse { error, hint: unknown() }
}

/// Returns the leader's id for the wire, or -1 if there is none.
pub(super) fn id(hint: &LeaderHint) -> NodeId {
    hint.leader.unwrap_or(NodeId::NONE)
}

/// Returns the leader's id and its endpoint on `listener`, if both are known.
pub(super) fn endpoint<'a>(hint: &'a LeaderHint, listener: &str) -> Option<(NodeId, &'a Endpoint)> {
    hint.leader.and_then(|leader| Some((leader, hint.endpoints.on(listener)?)))
}

/// Builds a hint from a response's leader, epoch and node endpoints. `listener` is the one the response came in on.
pub(super) fn hint(
    leader: NodeId,
    epoch: i32,
    endpoints: impl IntoIterator<Item = (NodeId, Name, u16)>,
    listener: &str,
) -> LeaderHint {
    let known = leader.0 >= 0;
    let endpoint = endpoints.into_iter().find(|(id, ..)| known && *id == leader);
    LeaderHint {
        epoch: LeaderEpoch(epoch),
        leader: known.then_some(leader),
        endpoints: endpoint.map_or(Endpoints::EMPTY, |(_, host, port)| Endpoints::one(listener, host, port)),
    }
}

/// Builds a node's endpoints from (listener name, host, port) entries.
pub(super) fn endpoints(listed: impl IntoIterator<Item = (Name, Name, u16)>) -> Endpoints {
    let endpoint = |(listener, host, port)| Endpoint { listener, host, port };
    Endpoints(listed.into_iter().map(endpoint).collect())
}
