//! The group coordinator: one [`GroupShard`] for each partition of `__consumer_offsets` that this node leads.
//!
//! [`GroupState`] is the state built from the partition's records. [`GroupShard`] decides client requests
//! ([`GroupRequest`]) against it, and also holds what Kafka keeps only in memory: parked JoinGroup and SyncGroup
//! requests, sessions, and running rebalances. It does no I/O. Its [`Ledger`](crate::Ledger) hands out the records to
//! append, is told about commits, and releases each reply once the state that it saw is committed, or once the
//! rebalance that it waits for ends. The shard is dropped when leadership is lost; the next leader replays the log, and
//! members continue where they were.
//!
//! One file per command in `commands`, one per assignor in `assignors`. All groups but classic ones are policies over
//! `modern`, and `kind` tells them apart.

mod api;
mod assignors;
mod commands;
mod consumer;
mod coordinator;
mod kind;
mod limits;
mod modern;
mod shard;
mod share;
mod state;
mod streams;
#[cfg(test)]
mod tests;

use chronik_records::internal::{group as records, subscription};

pub use api::*;
pub use commands::no_offset;
pub use coordinator::{GroupAction, Groups};
pub use modern::{Assigned, AssignmentJob};
pub use shard::GroupShard;
pub use state::{GroupState, Offsets};
pub use streams::{StreamsStatus, summarize};
