//! The share coordinator (KIP-932): one [`ShareStates`] for each partition of `__share_group_state` that this node
//! leads. It stores, for each share partition, the start offset and the delivery states above it.
//!
//! The group coordinator initializes and deletes a share partition's state, and the partition's leader reads it once
//! and then writes what changes. The state epoch fences a leader that has not seen a reset of the offsets, and the
//! leader epoch fences a leader that has been replaced.
//!
//! The topic is not compacted. A share partition's state is its latest snapshot plus the later updates. The log start
//! offset is moved up to the oldest snapshot that is still needed.

mod calls;
mod combine;
mod decide;
mod shard;
mod state;
#[cfg(test)]
mod tests;

pub use calls::*;
pub use shard::{Prune, ShareStates};
pub use state::{ShareState, Snapshot};
