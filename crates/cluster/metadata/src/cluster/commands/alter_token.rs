//! RenewDelegationToken (39) and ExpireDelegationToken (40): change a token's expiry time, or remove the token.
//!
//! Only the token's owner and its renewers may do so.

use chronik_types::ErrorCode;

use super::{Change, CommandError, Context, Decision};
use crate::records::{Name, RemoveDelegationTokenRecord};

/// Changes a delegation token's expiry time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterToken {
    /// The token id.
    pub id: Name,
    /// The requesting principal, such as `User:alice`.
    pub by: Name,
    /// The new time to expiry in ms, capped by the token's maximum lifetime. `None` removes the token immediately.
    pub ends_in_ms: Option<i64>,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: AlterToken,
) -> Decision<Change, Result<i64, CommandError>> {
    let now = context.at.now.0;
    let refused = |code| Decision::reply(Err(CommandError::code(code)));
    let Some(token) = context.state.token(&command.id) else {
        return refused(ErrorCode::DelegationTokenNotFound);
    };
    // An expired token can still be removed.
    if token.expiration_timestamp < now && command.ends_in_ms.is_some() {
        return refused(ErrorCode::DelegationTokenExpired);
    }
    if token.owner != command.by && !token.renewers.contains(&command.by) {
        return refused(ErrorCode::DelegationTokenOwnerMismatch);
    }
    let Some(ends_in_ms) = command.ends_in_ms else {
        let record = RemoveDelegationTokenRecord { token_id: command.id, ..Default::default() };
        return Decision { changes: vec![Change::new(record)], reply: Ok(now) };
    };
    let mut token = (**token).clone();
    token.expiration_timestamp = now.saturating_add(ends_in_ms).min(token.max_timestamp);
    let reply = Ok(token.expiration_timestamp);
    Decision { changes: vec![Change::new(token)], reply }
}
