//! RenewDelegationToken (39), versions 1-2: extends a token's expiry, up to its `delegation.token.max.lifetime.ms`.

use chronik_broker_core::controller::code_of;
use chronik_metadata::cluster::AlterToken;
use chronik_types::ErrorCode;

use crate::api::tokens;
use crate::context::RequestContext;

super::serve!(RenewDelegationTokenRequest => async handle, else error_code);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, ErrorCode> {
    let config = tokens::settings(context)?;
    let most = config.renewal_ms;
    let renewal = Some(request.renew_period_ms).filter(|ms| *ms > 0).map_or(most, |ms| ms.min(most));
    let id = tokens::find(context, &config, &request.hmac)?;
    let command = AlterToken { id, by: context.principal.to_string().into(), ends_in_ms: Some(renewal) };
    let expiry_timestamp_ms = code_of(context.cluster().ask_and_await_brokers(command).await)?;
    Ok(Response { expiry_timestamp_ms, ..Default::default() })
}
