//! Messages in transit. Each has a time of arrival; random loss is decided when a message is sent, and partitions apply
//! when it arrives.

use std::sync::Arc;
use std::time::Duration;

use chronik_types::{NodeId, SortedMap};

use crate::{RaftRequest, RaftResponse, RequestId, Token};

#[derive(Clone, Debug)]
pub(crate) enum Delivery {
    Request {
        from: NodeId,
        incarnation: u64,
        id: RequestId,
        to: NodeId,
        request: RaftRequest,
    },
    Response {
        to: NodeId,
        incarnation: u64,
        id: RequestId,
        from: NodeId,
        response: RaftResponse,
    },
    Lost {
        to: NodeId,
        incarnation: u64,
        id: RequestId,
        gone: bool,
    },
    /// The node's disk has finished a sync.
    Synced {
        node: NodeId,
        incarnation: u64,
    },
    Restart {
        node: NodeId,
    },
    SnapshotReady {
        node: NodeId,
        incarnation: u64,
    },
}

/// The receiver of the response to an inbound request.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) node: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) id: RequestId,
    pub(crate) request: RaftRequest,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    queue: SortedMap<(Duration, u64), Delivery>,
    sequence: u64,
    pub(crate) callers: SortedMap<Token, Caller>,
    /// The directed links (from, to) that are partitioned.
    pub(crate) cut: Vec<(NodeId, NodeId)>,
}

impl Network {
    pub(crate) fn put(&mut self, at: Duration, delivery: Delivery) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), delivery);
    }

    pub(crate) fn next_at(&self) -> Option<Duration> {
        self.queue.first_key_value().map(|((at, _), _)| *at)
    }

    pub(crate) fn take(&mut self) -> Option<Delivery> {
        self.queue.pop_first().map(|(_, delivery)| delivery)
    }

    pub(crate) fn token(&mut self) -> Token {
        self.sequence += 1;
        Token(self.sequence)
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cut.contains(&(from, to))
    }
}

/// The node that listens at a host of the model: `n<id>`.
pub(crate) fn node_at(host: &Arc<str>) -> Option<NodeId> {
    host.strip_prefix('n')?.parse().ok().map(NodeId)
}
