//! Envelope (58), version 0: a client's request, forwarded to the controller by a broker (KIP-590).
//!
//! The inner request is handled with the client's principal and address, and its response is returned with its own
//! header. A node that is not the active controller, or loses leadership before the commit, fails the whole envelope
//! with NOT_CONTROLLER, and the broker retries with the new one. An API that cannot be forwarded gets INVALID_REQUEST.

use std::sync::Arc;

use bytes::Bytes;
use chronik_types::ErrorCode;
use chronik_wire::{RequestHeader, decode_request, encode_response};

use crate::context::RequestContext;
use crate::context::throttle::Throttle;
use crate::forward;
use crate::reply::Reply;

super::serve!(EnvelopeRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    match open(context, request).await {
        Ok(answer) => Response { response_data: Some(answer), ..Default::default() },
        Err(code) => Response { error_code: code, response_data: None },
    }
}

async fn open(context: RequestContext, envelope: Request) -> Result<Bytes, ErrorCode> {
    let context = context
        .on_behalf_of(&envelope.request_principal.unwrap_or_default(), &envelope.client_host_address)?;
    let (header, body) =
        RequestHeader::parse(envelope.request_data).map_err(|_| ErrorCode::InvalidRequest)?;
    if !forward::can_be_forwarded(header.api) {
        return Err(ErrorCode::InvalidRequest);
    }
    let request = decode_request(&header, body).map_err(|_| ErrorCode::InvalidRequest)?;
    if !context.cluster().quorum.is_controlling() {
        return Err(ErrorCode::NotController);
    }
    let throttle: Arc<Throttle> = Arc::default();
    let shared = Arc::clone(&context.shared);
    let context = RequestContext { header: header.clone(), throttle: Arc::clone(&throttle), ..context };
    let reply = context.start(request).end().await;
    let Reply::Response(mut response) = reply else { return Err(ErrorCode::UnknownServerError) };
    if forward::is_not_controller(&response) {
        return Err(ErrorCode::NotController);
    }
    if throttle.ms() > 0 {
        response.set_throttle_time(header.version, throttle.ms());
    }
    shared.metrics.requests.count_errors(&response);
    let frame = encode_response(&header, response).map_err(|error| {
        tracing::error!(api = header.api.name(), %error, "the response to a forwarded request cannot be encoded");
        ErrorCode::UnknownServerError
    })?;
    // The response inside has no size prefix.
    Ok(frame.into_bytes().slice(4..))
}
