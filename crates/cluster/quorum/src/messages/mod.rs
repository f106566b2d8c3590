//! Pure conversions between raft's requests and responses and their wire format, one file per message.
//!
//! On the server side, [`Served`] turns a wire request into an [`Inbound`] for raft, and raft's response into a wire
//! response at the request's version. On the client side, [`ask`] encodes raft's request at a version that the peer
//! supports and decodes the response.
//!
//! An error for which [`chronik_raft::is_top_level`] holds is sent alone, as the top-level error code; any other goes
//! in the partition, together with the leader. A node of another cluster therefore learns nothing about this cluster's
//! epochs. Everything else in a response with a top-level error is ignored.

mod add_raft_voter;
mod api_versions;
mod ask;
mod begin_quorum_epoch;
mod end_quorum_epoch;
mod fetch;
mod fetch_snapshot;
mod fetched;
mod leader;
mod remove_raft_voter;
#[cfg(test)]
mod tests;
mod update_raft_voter;
mod vote;

use std::sync::Arc;

use bytes::Bytes;
use chronik_raft::{RaftRequest, RaftResponse};
use chronik_wire::DecodeError;

pub(crate) use ask::{Sender, ask};

/// The topic of all raft messages. The partition is always 0.
const METADATA: &str = "__cluster_metadata";

/// The server side of a raft request type.
pub trait Served: Sized {
    /// The wire response type.
    type Response;

    /// Converts the wire request into a request for raft.
    ///
    /// # Errors
    /// The response to send instead, if the request is invalid or names anything but the metadata partition.
    fn inbound(self) -> Result<Inbound, Self::Response>;

    /// Converts raft's response into the wire response. `read` holds the data read from disk: whole batches for a
    /// Fetch, a snapshot chunk for a successful FetchSnapshot (the caller sets `size` and any read error in
    /// `response`), and nothing otherwise.
    fn answer(response: RaftResponse, to: Answering<'_>, read: Bytes) -> Self::Response;
}

/// A request for raft, with the sender's cluster id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inbound {
    /// The sender's cluster id, if the request has one.
    pub cluster_id: Option<Arc<str>>,
    /// The history of the sender's log. Kafka sends none.
    pub history: Option<Arc<str>>,
    pub request: RaftRequest,
}

/// The details of a request that are needed to build its response.
#[derive(Clone, Copy, Debug)]
pub struct Answering<'a> {
    pub version: i16,
    /// The listener that the request came in on: the response contains the leader's address on that one.
    pub listener: &'a str,
}

/// Why a response is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("fetched batch: {0}")]
    Batch(#[from] chronik_records::batch::BatchError),
    #[error("fetched batch: {0}")]
    Control(#[from] chronik_raft::ControlRecordError),
    #[error("{0} is not about the metadata log")]
    Elsewhere(&'static str),
    #[error("{0} is negative")]
    Negative(&'static str),
}

/// Returns the message's only partition, if that is the metadata partition. `open` returns whether a topic is the
/// metadata topic, and its partitions.
fn only_partition<T, P>(
    topics: impl IntoIterator<Item = T>,
    open: impl FnOnce(T) -> (bool, Vec<P>),
    index: impl FnOnce(&P) -> i32,
) -> Option<P> {
    let (is_metadata, partitions) = open(only(topics)?);
    only(partitions).filter(|partition| is_metadata && index(partition) == 0)
}

fn only<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items = items.into_iter();
    let item = items.next()?;
    items.next().is_none().then_some(item)
}

/// Panics: raft's response always has the same type as the request.
fn other_kind(response: &RaftResponse) -> ! {
    unreachable!("raft answers a request in kind, not with {response:?}")
}
