//! RenewDelegationToken (39), versions 1-2: extends a token's expiry, up to its `delegation.token.max.lifetime.ms`.

use chronik_state::cluster::AlterToken;
use chronik_types::ErrorCode;
use chronik_wire::messages::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use crate::api::tokens;
use crate::context::RequestContext;

super::serve!(RenewDelegationTokenRequest => async handle);

async fn handle(
    context: RequestContext,
    request: RenewDelegationTokenRequest,
) -> RenewDelegationTokenResponse {
    match renew(&context, &request).await {
        Ok(expiry) => RenewDelegationTokenResponse { expiry_timestamp_ms: expiry, ..Default::default() },
        Err(code) => RenewDelegationTokenResponse { error_code: code, ..Default::default() },
    }
}

async fn renew(context: &RequestContext, request: &RenewDelegationTokenRequest) -> Result<i64, ErrorCode> {
    let config = tokens::settings(context)?;
    let most = config.renewal_ms;
    let renewal = Some(request.renew_period_ms).filter(|ms| *ms > 0).map_or(most, |ms| ms.min(most));
    let id = tokens::find(context, &config, &request.hmac)?;
    let command = AlterToken { id, by: context.principal.to_string().into(), ends_in_ms: Some(renewal) };
    context.cluster().ask_and_await_brokers(command).await?.map_err(|refused| refused.code)
}
