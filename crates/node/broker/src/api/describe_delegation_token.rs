//! DescribeDelegationToken (41), versions 1-3: the tokens that the client owns, may renew, or may describe,
//! with their HMACs.
//!
//! If the request lists users, the response has only the tokens that one of those users owns, has requested or may
//! renew. An empty list matches no token, as in Kafka. v2 is flexible, v3 adds each token's requester.

use chronik_metadata::records::DelegationTokenRecord;
use chronik_security::{Principal, token_hmac};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, SortedSet};
use chronik_wire::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};

use super::create_delegation_token::WITH_REQUESTER;
use crate::api::tokens;
use crate::context::RequestContext;

super::serve!(DescribeDelegationTokenRequest => handle, else error_code);

fn handle(context: &RequestContext, request: Request) -> Result<Response, ErrorCode> {
    let config = tokens::settings(context)?;
    let secret = config.secret.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    let requester = context.principal.to_string();
    let asked: Option<SortedSet<(&str, &str)>> = request
        .owners
        .as_ref()
        .map(|owners| owners.iter().map(|owner| (&*owner.principal_type, &*owner.principal_name)).collect());
    let is_asked_for = |token: &DelegationTokenRecord| {
        let mut principals = [&token.owner, &token.requester].into_iter().chain(&token.renewers);
        asked
            .as_ref()
            .is_none_or(|asked| principals.any(|principal| asked.contains(&Principal::parts(principal))))
    };
    let is_owner_or_renewer = |token: &DelegationTokenRecord| {
        *token.owner == *requester || token.renewers.iter().any(|renewer| **renewer == *requester)
    };
    let may_see = |token: &DelegationTokenRecord| {
        tokens::may(context, Operation::Describe, ResourceType::DelegationToken, &token.token_id)
            || tokens::may(context, Operation::DescribeTokens, ResourceType::User, &token.owner)
    };
    let image = context.image();
    let found = image
        .state
        .tokens()
        .filter(|token| is_asked_for(token) && (is_owner_or_renewer(token) || may_see(token)));
    let with_requester = context.header.version >= WITH_REQUESTER;
    let tokens = found.map(|token| described(token, secret.reveal(), with_requester)).collect();
    Ok(Response { tokens, ..Default::default() })
}

fn described(token: &DelegationTokenRecord, secret: &str, with_requester: bool) -> DescribedDelegationToken {
    let (kind, name) = Principal::parts(&token.owner);
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = Principal::parts(renewer);
        DescribedDelegationTokenRenewer { principal_type: kind.into(), principal_name: name.into() }
    });
    let (by_kind, by_name) = if with_requester { Principal::parts(&token.requester) } else { ("", "") };
    DescribedDelegationToken {
        principal_type: kind.into(),
        principal_name: name.into(),
        token_requester_principal_type: by_kind.into(),
        token_requester_principal_name: by_name.into(),
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: token_hmac(secret, &token.token_id).into(),
        renewers: renewers.collect(),
    }
}
