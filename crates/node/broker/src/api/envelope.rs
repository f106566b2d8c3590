//! Envelope (58), version 0: a client's request, forwarded to the controller by a broker (KIP-590).
//!
//! The inner request is handled with the client's principal and address, and its response is returned with its own
//! header. A node that is not the active controller, or loses leadership before the commit, fails the whole envelope
//! with NOT_CONTROLLER, and the broker retries with the new one. An API that cannot be forwarded gets INVALID_REQUEST.
//!
//! An envelope that names a controller epoch gets NOT_CONTROLLER in any other. The broker resends a request to the next
//! controller, and its first copy may arrive after the client has gone on: a late deletion would hit a new topic.
//!
//! On a broker's listener an envelope holds the Produce request of an HTTP client.

use std::sync::Arc;

use bytes::Bytes;
use chronik_types::{ErrorCode, LeaderEpoch};
use chronik_wire::{Listener, RequestHeader, decode_request, encode_response};

use crate::context::RequestContext;
use crate::forward;
use crate::reply::{Reply, Started, parked};

super::serve!(EnvelopeRequest => start);

fn start(broker: &RequestContext, envelope: Request) -> Started {
    let principal = envelope.request_principal.unwrap_or_default();
    let data = envelope.request_data;
    let started = broker.on_behalf_of(&principal, &envelope.client_host_address).and_then(|client| {
        if broker.client.peer.listener == Listener::Broker {
            produce(broker, client, data)
        } else {
            Ok(parked(async move { response(control(client, envelope.controller_epoch, data).await) }))
        }
    });
    started.unwrap_or_else(|code| response(Err(code)).into())
}

fn response(answer: Result<Bytes, ErrorCode>) -> Response {
    match answer {
        Ok(answer) => Response { response_data: Some(answer), ..Default::default() },
        Err(code) => Response { error_code: code, response_data: None },
    }
}

fn produce(broker: &RequestContext, client: RequestContext, data: Bytes) -> Result<Started, ErrorCode> {
    let (header, body) = RequestHeader::parse(data).map_err(|_| ErrorCode::InvalidRequest)?;
    let request = decode_request(&header, body).map_err(|_| ErrorCode::InvalidRequest)?;
    match &request {
        chronik_wire::Request::Produce(produce) if produce.transactional_id.is_none() => {
            // The forwarding broker must itself be allowed to write to the topics. Otherwise ClusterAction would be
            // enough to write to any topic, by naming a super user as the client.
            for topic in &produce.topics {
                broker.topic_to_write(&broker.image().state, &topic.topic)?;
            }
        }
        _ => return Err(ErrorCode::InvalidRequest),
    }
    let context = RequestContext { header, throttle: Arc::default(), is_http: true, ..client };
    Ok(enclose(context.clone().start(request), context))
}

/// Wraps the reply of the inner request in an Envelope response. The variant of `Started` is preserved, because the
/// connection uses it to order requests and to sync their appends.
fn enclose(started: Started, context: RequestContext) -> Started {
    match started {
        Started::Done(reply) => response(encode(&context, reply)).into(),
        Started::Parked(reply) => parked(async move { response(encode(&context, reply.await)) }),
        Started::Preparing(next) => Started::Preparing(Box::pin(async move { enclose(next.await, context) })),
    }
}

async fn control(client: RequestContext, epoch: LeaderEpoch, data: Bytes) -> Result<Bytes, ErrorCode> {
    let (header, body) = RequestHeader::parse(data).map_err(|_| ErrorCode::InvalidRequest)?;
    if !forward::can_be_forwarded(header.api) {
        return Err(ErrorCode::InvalidRequest);
    }
    let request = decode_request(&header, body).map_err(|_| ErrorCode::InvalidRequest)?;
    let leadership = client.cluster().quorum.leadership();
    if !leadership.is_controlling || ![LeaderEpoch::NONE, leadership.epoch].contains(&epoch) {
        return Err(ErrorCode::NotController);
    }
    let context = RequestContext { header, throttle: Arc::default(), ..client };
    encode(&context, context.clone().start(request).end().await)
}

fn encode(context: &RequestContext, reply: Reply) -> Result<Bytes, ErrorCode> {
    let RequestContext { header, throttle, shared, .. } = context;
    let mut response = match reply {
        Reply::Response(response) => response,
        // The request was dropped because the audit log is behind for this client. NOT_CONTROLLER makes the forwarding
        // broker retry it until its deadline.
        Reply::Close(_) if context.is_audited() && !context.is_http => return Err(ErrorCode::NotController),
        _ => return Err(ErrorCode::UnknownServerError),
    };
    if forward::is_not_controller(&response) {
        return Err(ErrorCode::NotController);
    }
    if throttle.ms() > 0 {
        response.set_throttle_time(header.version, throttle.ms());
    }
    shared.metrics.requests.count_errors(&response);
    let frame = encode_response(header, response).map_err(|error| {
        tracing::error!(api = header.api.name(), %error, "the response to a forwarded request cannot be encoded");
        ErrorCode::UnknownServerError
    })?;
    // The response inside has no size prefix.
    Ok(frame.into_bytes().slice(4..))
}
