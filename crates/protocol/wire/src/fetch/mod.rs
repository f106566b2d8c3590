//! Fetch (1), versions 4-18: a hand-written request decoder and response encoder.
//!
//! This is the hot path of consumers and followers, so a single-partition request allocates only for its strings, and
//! the response copies record bytes only if they are small ([`crate::out`]). Clients use the generated messages, and a
//! test checks that the two agree.
//!
//! v5 adds the log start offset, v7 sessions (KIP-227), v9 the leader epoch (KIP-320), v11 the rack and the preferred
//! read replica (KIP-392), v12 is flexible and adds the last fetched epoch, diverging epoch, current leader and
//! snapshot id (KIP-595), v13 names topics by id (KIP-516), v15 moves the replica into a tagged field with its epoch
//! (KIP-903), v16 adds node endpoints (KIP-951), v17 the replica's directory id (KIP-853), v18 the follower's high
//! watermark (KIP-1166).

mod request;
mod response;

pub use request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, IsolationLevel};
pub use response::{
    AbortedTransaction, FetchResponse, FetchedPartition, FetchedTopic, NodeEndpoint, Records,
};

/// The tag of each field for streamed replication (docs/design/replication.md), which Kafka skips.
const STREAM_TAG: u32 = 10_000;
/// The tag of the fields by which a follower learns where the leader's epoch starts.
const EPOCH_START_TAG: u32 = 10_001;
/// The first version with those fields.
const STREAM_VERSION: i16 = 18;
/// How many Fetch requests of a replication stream a leader holds unanswered, and so how many responses it can send
/// without waiting for the follower.
pub const STREAM_REQUESTS: usize = 32;
