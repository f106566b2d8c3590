//! Shared by the delegation token handlers: access checks, and token lookup by HMAC.

use std::sync::Arc;

use chronik_config::TokenConfig;
use chronik_metadata::records::Name;
use chronik_security::{Principal, token_of};
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};

use crate::context::RequestContext;

/// Returns the delegation token configuration, if the client may make token requests.
///
/// Errors: `DELEGATION_TOKEN_REQUEST_NOT_ALLOWED` for a client that is anonymous or authenticated with a token;
/// `DELEGATION_TOKEN_AUTH_DISABLED` if `delegation.token.secret.key` is not set.
pub(crate) fn settings(context: &RequestContext) -> Result<Arc<TokenConfig>, ErrorCode> {
    if context.principal.by_token || context.principal.is_same_user(&Principal::anonymous()) {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let config = Arc::clone(&context.cluster().config().security.tokens);
    if config.secret.is_none() { Err(ErrorCode::DelegationTokenAuthDisabled) } else { Ok(config) }
}

/// Returns the id of the token with this HMAC.
///
/// Errors: `DELEGATION_TOKEN_NOT_FOUND`.
pub(crate) fn find(context: &RequestContext, config: &TokenConfig, mac: &[u8]) -> Result<Name, ErrorCode> {
    let image = context.image();
    let secret = config.secret.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    let ids = image.state.tokens().map(|token| &*token.token_id);
    token_of(secret.reveal(), mac, ids).map(Name::from).ok_or(ErrorCode::DelegationTokenNotFound)
}

/// Whether ACLs let the client access other users' tokens. Always false without an authorizer, since a token allows
/// impersonating its owner.
pub(crate) fn may(
    context: &RequestContext,
    operation: Operation,
    resource: ResourceType,
    name: &str,
) -> bool {
    context.cluster().options.authorizer.is_some() && context.may(operation, resource, name)
}
