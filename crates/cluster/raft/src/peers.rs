//! Tracks outbound requests: at most one in flight per peer, a request timeout, and a retry backoff that doubles while
//! the peer does not respond.
//!
//! A role change forgets all requests, and responses to them are ignored.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use chronik_types::{LeaderEpoch, NodeId, Offset, SortedMap};

use crate::{RequestId, SnapshotId};

/// Where a request goes: a node, or a bootstrap server whose node is not known.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// The node's id. As in Kafka, the entries of `controller.quorum.bootstrap.servers` get the ids -2, -3 and so on.
    pub id: NodeId,
    /// Host name or address.
    pub host: Arc<str>,
    /// TCP port.
    pub port: u16,
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}:{}", self.id, self.host, self.port)
    }
}

/// The kind of an in-flight request, with the context needed to handle its response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    Vote { pre_vote: bool },
    BeginEpoch,
    EndEpoch,
    Fetch { offset: Offset, epoch: LeaderEpoch },
    Snapshot { id: SnapshotId, position: u64 },
    UpdateVoter,
    JoinOrLeave,
    Versions,
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    id: RequestId,
    asked: RequestKind,
    deadline: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    in_flight: Option<InFlight>,
    pause_until: Option<Duration>,
    /// How many requests in a row went without an answer.
    silent: u32,
}

/// How many times the pause doubles (from Kafka's 20 ms to 640 ms).
const DOUBLINGS_MAX: u32 = 5;

impl Peer {
    /// Records an unanswered request and backs off exponentially.
    fn miss(&mut self, now: Duration, backoff: Duration) {
        self.in_flight = None;
        self.pause_until = Some(now + backoff * (1 << self.silent.min(DOUBLINGS_MAX)));
        self.silent += 1;
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Peers {
    peers: SortedMap<NodeId, Peer>,
    last_id: u64,
    timeout: Duration,
    backoff: Duration,
}

impl Peers {
    pub(crate) fn new(timeout: Duration, backoff: Duration) -> Peers {
        Peers { peers: SortedMap::new(), last_id: 0, timeout, backoff }
    }

    pub(crate) fn reset(&mut self) {
        self.peers.clear();
    }

    /// Whether a request could go to that peer now.
    pub(crate) fn is_ready(&self, now: Duration, peer: NodeId) -> bool {
        self.peers
            .get(&peer)
            .is_none_or(|peer| peer.in_flight.is_none() && peer.pause_until.is_none_or(|until| until <= now))
    }

    /// Whether the peer is in backoff after a failure.
    pub(crate) fn is_paused(&self, now: Duration, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.pause_until.is_some_and(|until| until > now))
    }

    pub(crate) fn any_in_flight(&self) -> bool {
        self.peers.values().any(|peer| peer.in_flight.is_some())
    }

    /// Records a request to `peer`, which must be ready, and returns the request's id.
    pub(crate) fn sent(&mut self, now: Duration, peer: NodeId, asked: RequestKind) -> RequestId {
        self.last_id += 1;
        let id = RequestId(self.last_id);
        self.peers.entry(peer).or_default().in_flight =
            Some(InFlight { id, asked, deadline: now + self.timeout });
        id
    }

    /// Completes an in-flight request and returns its peer and kind. Returns `None` if the request is no longer
    /// tracked.
    pub(crate) fn answered(&mut self, id: RequestId) -> Option<(NodeId, RequestKind)> {
        self.take(id).map(|(node, peer, asked)| {
            *peer = Peer::default();
            (node, asked)
        })
    }

    /// Like `answered`, for a request that failed. Starts the peer's backoff.
    pub(crate) fn unanswered(&mut self, now: Duration, id: RequestId) -> Option<(NodeId, RequestKind)> {
        let backoff = self.backoff;
        self.take(id).map(|(node, peer, asked)| {
            peer.miss(now, backoff);
            (node, asked)
        })
    }

    fn take(&mut self, id: RequestId) -> Option<(NodeId, &mut Peer, RequestKind)> {
        self.peers.iter_mut().find_map(|(node, peer)| {
            let in_flight = peer.in_flight.filter(|in_flight| in_flight.id == id)?;
            Some((*node, peer, in_flight.asked))
        })
    }

    /// Starts the peer's backoff after an error response.
    pub(crate) fn failed(&mut self, now: Duration, peer: NodeId) {
        let peer = self.peers.entry(peer).or_default();
        peer.in_flight = None;
        peer.pause_until = Some(now + self.backoff);
    }

    /// Fails the requests that have timed out.
    pub(crate) fn expire(&mut self, now: Duration) {
        for peer in self.peers.values_mut() {
            if peer.in_flight.is_some_and(|in_flight| in_flight.deadline <= now) {
                peer.miss(now, self.backoff);
            }
        }
    }

    /// Fails all in-flight requests.
    pub(crate) fn abandon(&mut self, now: Duration) {
        for peer in self.peers.values_mut().filter(|peer| peer.in_flight.is_some()) {
            peer.miss(now, self.backoff);
        }
    }

    /// Returns the next request timeout or end of a backoff.
    pub(crate) fn next_deadline(&self, now: Duration) -> Option<Duration> {
        self.peers
            .values()
            .filter_map(|peer| peer.in_flight.map(|in_flight| in_flight.deadline).or(peer.pause_until))
            .filter(|at| *at > now)
            .min()
    }
}
