//! KRaft as a pure state machine: events in, actions out (KIP-595, KIP-630, KIP-853, KIP-996, KIP-1166).
//!
//! [`Raft`] holds no socket, file, clock or random source. The shell (the I/O layer around it) feeds it [`Event`]s and
//! carries out the [`Action`]s that it returns, strictly in order. Three rules make that safe:
//!
//! - [`Action::Persist`] is on disk before the next action runs, so a vote is durable before it is sent.
//! - An [`Action::Append`] or [`Action::Truncate`] takes effect before the next event is delivered. Appended records
//!   count as durable only after [`Event::Durable`]; until then this node's copy is not acknowledged and does not count
//!   toward a commit. If a `Persist` has to wait (a full disk), all later actions wait behind it, and events other than
//!   `Durable` may still be delivered.
//! - An [`Action::Send`] results in at most one [`Event::Response`] or [`Event::SendFailed`].
//!
//! A quorum of one voter needs no timer and no message: [`Raft::start`] returns `Persist`, `BecameLeader` and the
//! `Append` of the epoch's first batch, and the high watermark then follows the durable end of the log. The same shell
//! serves quorums of any size.
//!
//! If carrying out an action causes another event, the resulting actions go after the pending ones, so the shell keeps
//! a queue. The shell also supplies the bytes of control batches ([`ControlRecord`]), the base offset and epoch of
//! proposed batches, timestamps, the records of a Fetch response, snapshot chunks, and the choice of Kafka message
//! versions. A follower's AddRaftVoter must be version 1 with `AckWhenCommitted` false, since the commit needs the
//! Fetch that would queue behind it.
//!
//! These differences from Kafka's `KafkaRaftClient` affect only liveness: a removed voter may still start elections
//! until it knows that its removal is committed; when the leader's process is gone or the leader has resigned,
//! followers wait [`RaftOptions::leader_gone_timeout`] instead of the fetch timeout; and the retry backoff for an
//! unresponsive peer doubles.

mod action;
mod describe;
mod epoch;
mod event;
mod follow;
#[cfg(test)]
mod hostile;
mod inspect;
mod lead;
mod log_view;
mod membership;
mod message;
#[cfg(test)]
mod model;
mod options;
mod peers;
mod poll;
mod quorum_state;
mod raft;
mod recovery;
mod rng;
mod roles;
#[cfg(test)]
#[allow(clippy::needless_raw_string_hashes, reason = "expect-test writes them")]
mod scripts;
mod serve;
mod transition;
mod vote;

pub use action::{Action, AppendBatch, ResignReason};
pub use chronik_records::internal::quorum::*;
pub use describe::{QuorumDescription, ReplicaDescription};
pub use event::{Boot, Event, RequestId, Token};
pub use inspect::Inspection;
pub use log_view::{EpochStart, LogState, OffsetAndEpoch, SnapshotId};
pub use message::*;
pub use options::RaftOptions;
pub use peers::Address;
pub use quorum_state::{QuorumState, QuorumStateError};
pub use raft::{NotLeader, Proposal, Proposed, Raft, SnapshotContext};
pub use recovery::{RECOVERY_EPOCHS, is_recovered_since};
pub use roles::Role;
