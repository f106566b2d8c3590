//! AlterUserScramCredentials (51): creates, updates and deletes SCRAM credentials (KIP-554).
//!
//! Users are handled independently, but each may appear only once: two credentials for one user need two requests. The
//! log stores the keys derived from a password, never the password.
//!
//! Deleting a user's last credential also removes the delegation tokens that the user owns.

use chronik_types::{ErrorCode, SortedMap, SortedSet};

use super::too_old;
use super::{Change, CommandError, Context, Decision};
use crate::records::{
    Name, RemoveDelegationTokenRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};

/// Kafka's numbers of the mechanisms: SCRAM-SHA-256 and SCRAM-SHA-512.
const MECHANISMS: std::ops::RangeInclusive<i8> = 1..=2;
/// The allowed iteration counts. Fewer make brute-forcing too cheap; more make each login too expensive for the node.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16384;

/// Change users' credentials.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlterScramCredentials {
    /// The user and mechanism of each credential to delete.
    pub deletions: Vec<(Name, i8)>,
    /// The credentials to add or replace.
    pub upsertions: Vec<UserScramCredentialRecord>,
}

/// The result for each user.
pub type ScramResults = Vec<(Name, Result<(), CommandError>)>;

pub(super) fn decide(
    context: &Context<'_>,
    command: AlterScramCredentials,
) -> Decision<Change, ScramResults> {
    let mut users: SortedMap<Name, Result<Change, CommandError>> = SortedMap::new();
    let is_last = |name: &Name| context.state.scram_credentials_of(name).count() == 1;
    let mut deleted: SortedSet<Name> =
        command.deletions.iter().map(|(name, _)| name.clone()).filter(is_last).collect();
    let deletions = command.deletions.into_iter().map(|(name, mechanism)| {
        let checked = check(context, &name, mechanism).and_then(|()| {
            if context.state.scram_credential(&name, mechanism).is_some() {
                return Ok(());
            }
            // Canonical's Kafka operator matches the words "delete a user credential that does not exist" in this
            // message.
            let message =
                "Cannot delete a user credential that does not exist. Check the name and the mechanism.";
            Err(CommandError::new(ErrorCode::ResourceNotFound, message))
        });
        let record = RemoveUserScramCredentialRecord { name: name.clone(), mechanism, ..Default::default() };
        (name, checked.map(|()| Change::new(record)))
    });
    let upsertions = command.upsertions.into_iter().map(|record| {
        let checked =
            check(context, &record.name, record.mechanism).and_then(|()| check_iterations(record.iterations));
        // No other account has begun at this offset. Adding 1 keeps the id above 0, which means none.
        let account = context.state.scram_account(&record.name).unwrap_or(context.at.end.0 + 1);
        (record.name.clone(), checked.map(|()| Change::new(UserScramCredentialRecord { account, ..record })))
    });
    for (name, outcome) in deletions.chain(upsertions) {
        let outcome = match users.remove(&name) {
            None => outcome,
            // Only the first error is reported.
            Some(Err(refused)) => Err(refused),
            Some(Ok(_)) => {
                let message = "The request names this user twice. Send one request for each credential.";
                Err(CommandError::new(ErrorCode::DuplicateResource, message))
            }
        };
        users.insert(name, outcome);
    }
    deleted.retain(|name| users[name].is_ok());
    // The tokens go first. If the changes take several batches and only some are committed, the user is still there to
    // be deleted again.
    let mut changes = remove_tokens(context, &deleted);
    let reply = users.into_iter().map(|(name, outcome)| (name, outcome.map(|change| changes.push(change))));
    let reply = reply.collect();
    Decision { changes, reply }
}

fn remove_tokens(context: &Context<'_>, owners: &SortedSet<Name>) -> Vec<Change> {
    if owners.is_empty() {
        return Vec::new();
    }
    let is_owner =
        |principal: &str| principal.strip_prefix("User:").is_some_and(|name| owners.contains(name));
    let owned = context.state.tokens().filter(|token| is_owner(&token.owner));
    let removal = |token_id| Change::new(RemoveDelegationTokenRecord { token_id, ..Default::default() });
    owned.map(|token| removal(token.token_id.clone())).collect()
}

fn check(context: &Context<'_>, name: &str, mechanism: i8) -> Result<(), CommandError> {
    if !context.state.metadata_version().has_scram() {
        return Err(too_old("SCRAM", "3.5-IV2"));
    }
    if name.is_empty() {
        return Err(CommandError::new(ErrorCode::UnacceptableCredential, "The user has no name."));
    }
    if !MECHANISMS.contains(&mechanism) {
        return Err(CommandError::new(
            ErrorCode::UnsupportedSaslMechanism,
            "Use SCRAM-SHA-256 or SCRAM-SHA-512.",
        ));
    }
    Ok(())
}

fn check_iterations(iterations: i32) -> Result<(), CommandError> {
    if ITERATIONS.contains(&iterations) {
        return Ok(());
    }
    let message = format!("Use {} to {} iterations.", ITERATIONS.start(), ITERATIONS.end());
    Err(CommandError::new(ErrorCode::UnacceptableCredential, message))
}
