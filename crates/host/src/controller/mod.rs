//! The requests that nodes send to the active controller, one file per API. Each is decided in the same way whether it
//! came over the network or from this node ([`crate::cluster::ControllerRequest`]).

mod allocate_producer_ids;
mod alter_partition;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod broker_registration;
mod controller_registration;
pub mod create_topics;
pub mod describe_quorum;

use chronik_state::cluster::CommandError;
use chronik_types::{ErrorCode, Name};

/// Returns a result's wire error code and message.
pub fn outcome<T>(result: &Result<T, CommandError>) -> (ErrorCode, Option<Name>) {
    match result {
        Ok(_) => (ErrorCode::None, None),
        Err(refused) => (refused.code, refused.message.as_deref().map(Name::from)),
    }
}
