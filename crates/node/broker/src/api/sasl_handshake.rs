//! SaslHandshake (17), versions 0-1: a client selects its SASL mechanism.
//!
//! After version 0 the SASL messages follow as bare frames, after version 1 in SaslAuthenticate (KIP-152). A mechanism
//! that is not enabled gets UNSUPPORTED_SASL_MECHANISM and the connection is closed. A handshake on a non-SASL
//! listener, or a second one that is not a permitted re-authentication, gets ILLEGAL_SASL_STATE.

use chronik_types::ErrorCode;

use crate::context::RequestContext;
use crate::reply::{Reply, Started};

super::serve!(SaslHandshakeRequest => handle);

fn handle(context: &RequestContext, request: Request) -> Started {
    let client = &context.client;
    let config = context.cluster().config();
    let security = config.security.listener(&client.peer.listener_name);
    let Some((login, security)) = client.login.as_ref().zip(security) else {
        let code = ErrorCode::IllegalSaslState;
        return Response { error_code: code, ..Default::default() }.into();
    };
    let code = login.begin(context.cluster(), security, &request.mechanism, context.header.version);
    let enabled = security.sasl.mechanisms.iter().cloned();
    let response = Response { error_code: code, mechanisms: enabled.collect() };
    if code == ErrorCode::UnsupportedSaslMechanism {
        context.audit_failed_login(&request.mechanism, None, "the mechanism is not enabled");
    }
    match code {
        ErrorCode::UnsupportedSaslMechanism => Started::Done(Reply::Last(
            response.into(),
            format!("the client asks for the SASL mechanism {}, which is not enabled", &*request.mechanism),
        )),
        _ => response.into(),
    }
}
