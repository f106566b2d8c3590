//! ExpireDelegationToken (40), versions 1-2: makes a token expire after the given period, or at once if that is
//! negative.

use chronik_state::cluster::AlterToken;
use chronik_types::ErrorCode;
use chronik_wire::messages::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use crate::api::tokens;
use crate::context::RequestContext;

super::serve!(ExpireDelegationTokenRequest => async handle);

async fn handle(
    context: RequestContext,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    match expire(&context, &request).await {
        Ok(expiry) => ExpireDelegationTokenResponse { expiry_timestamp_ms: expiry, ..Default::default() },
        Err(code) => ExpireDelegationTokenResponse { error_code: code, ..Default::default() },
    }
}

async fn expire(context: &RequestContext, request: &ExpireDelegationTokenRequest) -> Result<i64, ErrorCode> {
    let config = tokens::settings(context)?;
    let id = tokens::find(context, &config, &request.hmac)?;
    let ends_in_ms = Some(request.expiry_time_period_ms).filter(|ms| *ms >= 0);
    let command = AlterToken { id, by: context.principal.to_string().into(), ends_in_ms };
    context.cluster().ask_and_await_brokers(command).await?.map_err(|refused| refused.code)
}
