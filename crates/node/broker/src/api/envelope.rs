//! Envelope (58), version 0: a client's request, forwarded to the controller by a broker (KIP-590).
//!
//! The inner request is handled with the client's principal and address, and its response is returned with its own
//! header. A node that is not the active controller, or loses leadership before the commit, fails the whole envelope
//! with NOT_CONTROLLER, and the broker retries with the new one. An API that cannot be forwarded gets INVALID_REQUEST.
//!
//! On a broker's listener an envelope holds a write to the schema registry (`registry-service/src/write.rs`).

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use chronik_security::Principal;
use chronik_types::ErrorCode;
use chronik_wire::{Listener, RequestHeader, decode_request, encode_response};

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
    let principal = Principal::read(&envelope.request_principal.unwrap_or_default())
        .map_err(|_| ErrorCode::PrincipalDeserializationFailure)?;
    let address = address(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    if context.client.peer.listener == Listener::Broker {
        let registry = context.shared.registry.clone().ok_or(ErrorCode::InvalidRequest)?;
        let context = RequestContext { principal: Arc::new(principal), address, is_http: true, ..context };
        return registry.serve_forwarded(Arc::new(context), &envelope.request_data).await;
    }
    let (header, body) =
        RequestHeader::parse(envelope.request_data).map_err(|_| ErrorCode::InvalidRequest)?;
    if !header.api.info().is_forwarded {
        return Err(ErrorCode::InvalidRequest);
    }
    let request = decode_request(&header, body).map_err(|_| ErrorCode::InvalidRequest)?;
    if !context.cluster().quorum.is_controlling() {
        return Err(ErrorCode::NotController);
    }
    let principal = Arc::new(principal);
    let throttle: Arc<Throttle> = Arc::default();
    let shared = Arc::clone(&context.shared);
    let context = RequestContext {
        header: header.clone(),
        principal,
        address,
        throttle: Arc::clone(&throttle),
        ..context
    };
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

/// An address of four or sixteen bytes (`InetAddress.getByAddress`).
fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}
