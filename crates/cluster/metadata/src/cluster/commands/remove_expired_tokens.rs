//! Removes expired delegation tokens. The active controller does so every `delegation.token.expiry.check.interval.ms`.

use super::{Change, Context, Decision};
use crate::records::RemoveDelegationTokenRecord;

/// Removes all expired delegation tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoveExpiredTokens;

pub(super) fn decide(context: &Context<'_>, _: RemoveExpiredTokens) -> Decision<Change, usize> {
    let expired = context.state.tokens().filter(|token| token.expiration_timestamp < context.at.now.0);
    let changes: Vec<Change> = expired
        .map(|token| {
            let token_id = token.token_id.clone();
            Change::new(RemoveDelegationTokenRecord { token_id, ..Default::default() })
        })
        .collect();
    let reply = changes.len();
    Decision { changes, reply }
}
