//! Startup errors, worded for the operator.

use chronik_log::LogError;

use crate::storage::StorageError;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directories cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The controller rejected a request of this node permanently.
    #[error("the controller refused {what}: {reason}")]
    Refused {
        /// The request that was refused.
        what: &'static str,
        /// The controller's error.
        reason: String,
    },
    /// The keys that encrypt remote segments cannot be used.
    #[error("{0}")]
    Tiering(String),
    /// The node belongs to another cluster, or is a known voter with an empty directory.
    #[error("{0}")]
    Admission(String),
    /// No controller has registered the broker.
    #[error(
        "the node gave up after {waited_ms} ms (initial.broker.registration.timeout.ms): {why}. Is a majority of the \
         controllers running, and do controller.quorum.voters or controller.quorum.bootstrap.servers name them?"
    )]
    NoController {
        /// How long the node waited.
        waited_ms: u64,
        /// What the node was waiting for.
        why: String,
    },
}
