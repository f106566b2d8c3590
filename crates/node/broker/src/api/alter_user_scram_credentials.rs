//! AlterUserScramCredentials (51), version 0: creates, updates and deletes SCRAM credentials (KIP-554).
//!
//! Handled by the controller. The client sends the salted password, but only the stored key and server key derived from
//! it are kept.

use chronik_broker_core::controller::{outcome, refuse_all};
use chronik_metadata::cluster::AlterScramCredentials;
use chronik_metadata::records::{Name, UserScramCredentialRecord};
use chronik_security::sasl::scram::{Credential, Hash};
use chronik_types::acl::Operation;
use chronik_wire::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use chronik_wire::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;

use crate::context::RequestContext;

super::serve!(AlterUserScramCredentialsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let named = request.deletions.iter().map(|deletion| &deletion.name);
    let named = named.chain(request.upsertions.iter().map(|upsertion| &upsertion.name));
    let mut names: Vec<Name> = named.cloned().collect();
    names.sort();
    names.dedup();
    let deletions = request.deletions.iter().map(|deletion| (deletion.name.clone(), deletion.mechanism));
    let command = AlterScramCredentials {
        deletions: deletions.collect(),
        upsertions: request.upsertions.into_iter().map(record).collect(),
    };
    let results = match context.authorize_cluster(Operation::Alter) {
        Ok(()) => context.cluster().ask_and_await_brokers(command).await,
        Err(code) => Err(code),
    };
    let results = results.unwrap_or_else(|code| refuse_all(names, code));
    let results = results.iter().map(|(name, result)| {
        let (error_code, error_message) = outcome(result);
        AlterUserScramCredentialsResult { user: name.clone(), error_code, error_message }
    });
    Response { results: results.collect(), ..Default::default() }
}

/// Builds the metadata record for a credential. An unknown mechanism gets no keys, and the controller rejects it.
fn record(upsertion: ScramCredentialUpsertion) -> UserScramCredentialRecord {
    let ScramCredentialUpsertion { name, mechanism, iterations, salt, salted_password } = upsertion;
    let record = UserScramCredentialRecord {
        name: (&*name).into(),
        mechanism,
        salt: salt.clone(),
        iterations,
        ..Default::default()
    };
    let Some(hash) = Hash::from_code(mechanism) else { return record };
    let keys = Credential::of_salted(hash, &salted_password, salt.to_vec(), iterations);
    UserScramCredentialRecord {
        stored_key: keys.stored_key.into(),
        server_key: keys.server_key.into(),
        ..record
    }
}
