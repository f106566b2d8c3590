//! Chooses the made-up SCRAM credential for an unknown user, so that a stranger cannot tell which users exist.
//!
//! The choice depends only on the metadata, so all nodes answer alike, also after a restart.

use chronik_metadata::cluster::{ClusterState, META_TOPIC};
use chronik_security::sasl::scram::{Credential, Hash};

/// Returns the credential that a login as `user`, who has none, is checked against.
pub(super) fn credential(state: &ClusterState, hash: Hash, user: &str) -> Credential {
    let decoy = Credential::decoy(hash, user, secret(state));
    // Imitate a user whom the secret picks. The neighbours of the given name would show where real names lie.
    let place: String = decoy.server_key.iter().map(|byte| char::from(b'a' + byte % 26)).collect();
    let real = state.scram_credentials_near(&place);
    match real.iter().find(|real| real.mechanism == hash.code()).or(real.first()) {
        Some(real) => decoy.resembling(&real.salt, real.iterations),
        None => decoy,
    }
}

/// Returns the longest-lived random id in the metadata. None of them is sent to a client that has not logged in.
fn secret(state: &ClusterState) -> u128 {
    let of_directory = || state.brokers().find_map(|broker| broker.log_dirs.first().copied());
    let of_process = || state.brokers().next().map(|broker| broker.incarnation);
    let id = state.topic_id(META_TOPIC).map(|id| id.0).or_else(of_directory).or_else(of_process);
    id.or_else(|| state.controllers().next().map(|controller| controller.incarnation))
        .unwrap_or_default()
        .as_u128()
}
