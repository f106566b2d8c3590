//! The requests that nodes send to the active controller, one file per API. Each is decided in the same way whether it
//! came over the network or from this node ([`crate::cluster::ControllerRequest`]).

mod allocate_producer_ids;
pub mod alter_mirror;
mod alter_partition;
mod assign_replicas_to_dirs;
pub mod balance;
mod broker_heartbeat;
mod broker_registration;
mod controller_registration;
pub mod create_topics;
pub mod describe_quorum;
pub mod recovery;
pub mod stored_state;
pub mod undelete;
pub mod user_groups;

use chronik_metadata::cluster::CommandError;
use chronik_types::{ErrorCode, Name};

/// Returns a result's wire error code and message.
pub fn outcome<T>(result: &Result<T, CommandError>) -> (ErrorCode, Option<Name>) {
    match result {
        Ok(_) => (ErrorCode::None, None),
        Err(refused) => (refused.code, refused.message.as_deref().map(Name::from)),
    }
}

/// Flattens the result of a controller command into its answer or an error code.
///
/// # Errors
/// The controller refused the command, or could not decide it.
pub fn code_of<T>(answer: Result<Result<T, CommandError>, ErrorCode>) -> Result<T, ErrorCode> {
    answer?.map_err(|refused| refused.code)
}

/// Returns the same error as the result for each of `keys`.
pub fn refuse_all<K, T>(keys: Vec<K>, error: impl Into<CommandError>) -> Vec<(K, Result<T, CommandError>)> {
    let error = error.into();
    keys.into_iter().map(|key| (key, Err(error.clone()))).collect()
}

/// Converts the endpoints and features of a broker's or controller's registration request to their metadata records.
macro_rules! registered {
    ($request:ident) => {{
        let endpoints =
            $request.listeners.into_iter().map(|listener| chronik_metadata::records::EndpointRecord {
                name: listener.name,
                host: listener.host,
                port: listener.port,
                security_protocol: listener.security_protocol,
                ..Default::default()
            });
        let features =
            $request.features.into_iter().map(|feature| chronik_metadata::records::FeatureRangeRecord {
                name: feature.name,
                min_supported_version: feature.min_supported_version,
                max_supported_version: feature.max_supported_version,
                ..Default::default()
            });
        (endpoints.collect(), features.collect())
    }};
}
use registered;
