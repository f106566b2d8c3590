//! ExpireDelegationToken (40), versions 1-2: makes a token expire after the given period, or at once if that is
//! negative.

use chronik_broker_core::controller::code_of;
use chronik_metadata::cluster::AlterToken;
use chronik_types::ErrorCode;

use crate::api::tokens;
use crate::context::RequestContext;

super::serve!(ExpireDelegationTokenRequest => async handle, else error_code);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, ErrorCode> {
    let config = tokens::settings(context)?;
    let id = tokens::find(context, &config, &request.hmac)?;
    let ends_in_ms = Some(request.expiry_time_period_ms).filter(|ms| *ms >= 0);
    let command = AlterToken { id, by: context.principal.to_string().into(), ends_in_ms };
    let expiry_timestamp_ms = code_of(context.cluster().ask_and_await_brokers(command).await)?;
    Ok(Response { expiry_timestamp_ms, ..Default::default() })
}
