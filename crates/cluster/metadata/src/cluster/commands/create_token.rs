//! CreateDelegationToken (38): issues a token with which other clients can authenticate as its owner (KIP-48, KIP-373).
//!
//! The caller authorizes the request and derives the token's secret. Creating a token for oneself needs no ACL, so the
//! tokens of each requester are limited in total size.

use chronik_types::ErrorCode;

use super::{Change, CommandError, Context, Decision};
use crate::records::{DelegationTokenRecord, Name};

/// The longest string that Kafka's nodes can read from a record.
const PRINCIPAL_BYTES_MAX: usize = i16::MAX as usize;
/// The memory that one requester's tokens may use: enough for more than 10,000 typical tokens.
const REQUESTER_BYTES_MAX: usize = 4 << 20;

/// Issues a delegation token.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateToken {
    /// The token, with its timestamps not yet set.
    pub token: DelegationTokenRecord,
    /// The maximum lifetime including renewals, in ms.
    pub lifetime_ms: i64,
    /// How long the token is valid without being renewed, in ms.
    pub renewal_ms: i64,
    /// The SCRAM account with which the requester has logged in.
    pub account: Option<i64>,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: CreateToken,
) -> Decision<Change, Result<DelegationTokenRecord, CommandError>> {
    if !context.state.metadata_version().has_delegation_tokens() {
        return Decision::reply(Err(CommandError::code(ErrorCode::UnsupportedVersion)));
    }
    // The request may have been on its way while its user was deleted.
    let requester = command.token.requester.strip_prefix("User:").unwrap_or_default();
    if command.account.is_some_and(|account| !context.state.has_scram_account(requester, account)) {
        return Decision::reply(Err(CommandError::code(ErrorCode::DelegationTokenAuthorizationFailed)));
    }
    if principals(&command.token).any(|principal| principal.len() > PRINCIPAL_BYTES_MAX) {
        return Decision::reply(Err(CommandError::code(ErrorCode::InvalidRequest)));
    }
    let earlier = context.state.tokens().filter(|token| token.requester == command.token.requester);
    if earlier.map(|token| memory(token)).sum::<usize>() + memory(&command.token) > REQUESTER_BYTES_MAX {
        return Decision::reply(Err(CommandError::code(ErrorCode::PolicyViolation)));
    }
    let now = context.at.now.0;
    let max_timestamp = now.saturating_add(command.lifetime_ms);
    let token = DelegationTokenRecord {
        issue_timestamp: now,
        max_timestamp,
        expiration_timestamp: now.saturating_add(command.renewal_ms).min(max_timestamp),
        ..command.token
    };
    Decision { changes: vec![Change::new(token.clone())], reply: Ok(token) }
}

fn principals(token: &DelegationTokenRecord) -> impl Iterator<Item = &Name> {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers)
}

/// Estimates the memory used by a token, in bytes.
fn memory(token: &DelegationTokenRecord) -> usize {
    192 + principals(token).map(|principal| 32 + principal.len()).sum::<usize>()
}
