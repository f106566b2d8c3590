//! CreateDelegationToken (38), versions 1-3: a token with which other clients can log in as the requesting
//! user (KIP-48).
//!
//! v2 is flexible, v3 allows requests for another user (KIP-373).

use chronik_metadata::cluster::CreateToken;
use chronik_metadata::records::{DelegationTokenRecord, Name};
use chronik_security::{Principal, token_hmac};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, uuid_to_text};
use uuid::Uuid;

use crate::api::tokens;
use crate::context::RequestContext;

super::serve!(CreateDelegationTokenRequest => async handle);

/// The first version whose response has the token requester fields.
pub(super) const WITH_REQUESTER: i16 = 3;

async fn handle(context: RequestContext, request: Request) -> Response {
    let requester = Name::from(context.principal.to_string());
    let given = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
    let kind = request.owner_principal_type.as_deref().filter(|kind| !kind.is_empty()).unwrap_or("User");
    let owner = given.map_or_else(|| requester.clone(), |name| format!("{kind}:{name}").into());
    let (kind, name) = Principal::parts(&owner);
    let with_requester = context.header.version >= WITH_REQUESTER;
    let (by_kind, by_name) = if with_requester { Principal::parts(&requester) } else { ("", "") };
    let response = Response {
        principal_type: kind.into(),
        principal_name: name.into(),
        token_requester_principal_type: by_kind.into(),
        token_requester_principal_name: by_name.into(),
        ..Default::default()
    };
    match create(&context, &request, &owner, &requester).await {
        Ok((token, mac)) => Response {
            issue_timestamp_ms: token.issue_timestamp,
            expiry_timestamp_ms: token.expiration_timestamp,
            max_timestamp_ms: token.max_timestamp,
            token_id: token.token_id.clone(),
            hmac: mac.into(),
            ..response
        },
        Err(code) => Response { error_code: code, ..response },
    }
}

async fn create(
    context: &RequestContext,
    request: &Request,
    owner: &Name,
    requester: &Name,
) -> Result<(DelegationTokenRecord, Vec<u8>), ErrorCode> {
    let config = tokens::settings(context)?;
    let secret = config.secret.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
    if owner != requester && !tokens::may(context, Operation::CreateTokens, ResourceType::User, owner) {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    if request.renewers.iter().any(|renewer| &*renewer.principal_type != "User") {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    if owner == requester {
        context.cluster().store_token_groups(&context.principal).await?;
    }
    let renewers = request.renewers.iter();
    let renewers = renewers.map(|renewer| format!("User:{}", &*renewer.principal_name).into());
    let id = uuid_to_text(Uuid::from_u128(context.cluster().env.random()));
    let lifetime = config.lifetime_ms;
    let command = CreateToken {
        token: DelegationTokenRecord {
            owner: owner.clone(),
            requester: requester.clone(),
            renewers: renewers.collect(),
            token_id: id.as_str().into(),
            ..Default::default()
        },
        lifetime_ms: Some(request.max_lifetime_ms)
            .filter(|ms| *ms > 0)
            .map_or(lifetime, |ms| ms.min(lifetime)),
        renewal_ms: config.renewal_ms,
        account: context.principal.account,
    };
    let token = context.cluster().ask_and_await_brokers(command).await?.map_err(|refused| refused.code)?;
    Ok((token, token_hmac(secret.reveal(), &id)))
}
