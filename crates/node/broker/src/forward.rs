//! Forwards admin requests to the active controller in an `Envelope`, and relays its response to the client (KIP-590).
//!
//! The request waits while there is no controller, and is resent to the new one after a NOT_CONTROLLER response. It is
//! also resent after a broken connection or a change of controller, so it may run twice and see its own effect
//! (`TOPIC_ALREADY_EXISTS`), as in Kafka. An older controller rejects an envelope with a request version that it does
//! not support. A rejected envelope closes the client's connection, so that the client negotiates versions again.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_calls::{AnsweredBy, Refusal, Row};
use chronik_client::peers::{Encoded, Purpose};
use chronik_client::topic_client::{Attempt, Led};
use chronik_runtime::wait::WaitOrDeadline;
use chronik_types::{ErrorCode, Offset};
use chronik_wire::client::{decode_response, encode_request};
use chronik_wire::messages::{CreateTopicsRequest, CreateTopicsResponse, EnvelopeRequest, ProduceRequest};
use chronik_wire::{ApiKey, Listener, Request, RequestHeader, Response, decode_request, throttle_time};
use futures_util::future::{Either, select};

use crate::client::Client;
use crate::context::RequestContext;
use crate::reply::{Reply, Started};

/// How long forwarding is retried (`request.timeout.ms` is 30 s in Kafka's clients and brokers).
const FORWARD_MAX: Duration = Duration::from_secs(30);
/// The most that an envelope adds to a request, besides its principal.
const ENVELOPE_OVERHEAD: usize = 256;
/// The backoff between attempts.
const BACKOFF: Duration = Duration::from_millis(20);

/// Whether the request in `frame` came to a broker listener, for an API that is forwarded to the controller.
pub(crate) fn may_forward(client: &Client, frame: &[u8]) -> bool {
    let key = frame.first_chunk().map(|key| i16::from_be_bytes(*key));
    client.peer.listener == Listener::Broker && key.and_then(ApiKey::from_key).is_some_and(can_be_forwarded)
}

pub(crate) fn can_be_forwarded(api: ApiKey) -> bool {
    api.info().is_forwarded || api == ApiKey::ChronikCall
}

/// Whether a request is one of Chronik's own calls, and not one that the controller answers.
pub(crate) fn is_call_to_broker(request: &Request) -> bool {
    let Request::ChronikCall(request) = request else { return false };
    Row::named(&request.call).is_none_or(|row| row.answered_by != AnsweredBy::Controller)
}

/// Starts handling a request on the active controller, local or remote. `frame` is the whole request without its size
/// prefix.
pub(crate) fn start(context: RequestContext, frame: Bytes) -> Started {
    Started::Parked(Box::pin(async move { forward(&context, frame).await }))
}

/// Auto-creates topics on behalf of a client: the controller checks the client's ACLs, and charges the topics to the
/// client's mutation quota.
///
/// Errors: `REQUEST_TIMED_OUT` after the request's timeout; the topics may be created even so.
pub(crate) async fn create_topics(
    context: &RequestContext,
    request: CreateTopicsRequest,
) -> Result<CreateTopicsResponse, ErrorCode> {
    /// The first version in which the mutation quota refuses a request instead of only throttling it.
    const VERSION: i16 = 6;
    let timeout =
        context.cluster().env.sleep(Duration::from_millis(request.timeout_ms.unsigned_abs().into()));
    let frame = encode_request(VERSION, context.header.correlation_id, &context.header.client_id, &request);
    let frame = frame.map_err(|_| ErrorCode::InvalidRequest)?.slice(4..);
    let (header, _) = RequestHeader::parse(frame.clone()).map_err(|_| ErrorCode::InvalidRequest)?;
    // Use a separate throttle, which is then discarded. The quota's refusal is enough, and throttling would also hold
    // up the client's other requests.
    let context = RequestContext { header, throttle: Arc::default(), ..context.clone() };
    match select(pin!(forward(&context, frame)), timeout).await {
        Either::Left((Reply::Response(Response::CreateTopics(response)), _)) => Ok(response),
        Either::Left((Reply::Raw(frame), _)) => decode_response::<CreateTopicsRequest>(VERSION, frame)
            .map(|(_, response)| response)
            .map_err(|_| ErrorCode::UnknownServerError),
        Either::Left(_) => Err(ErrorCode::UnknownServerError),
        Either::Right(_) => Err(ErrorCode::RequestTimedOut),
    }
}

/// Sends a Produce request in an Envelope to a leader that runs Chronik, on behalf of the context's client.
pub(crate) fn produce(context: &RequestContext, led: &Led, request: &ProduceRequest) -> Attempt<Offset> {
    /// The first version that names topics by id.
    const VERSION: i16 = 13;
    let frame = encode_request(VERSION, 0, &context.header.client_id, request);
    let envelope = frame.map(|frame| context.envelope(frame.slice(4..)));
    if envelope.as_ref().is_ok_and(|envelope| is_too_large(context, envelope)) {
        return Box::pin(std::future::ready(Err(ErrorCode::MessageTooLarge.into())));
    }
    let channel = Arc::clone(&led.channel);
    let client_id = Arc::clone(channel.client_id());
    // A broker's listener does not list Envelope, so there is no version to negotiate.
    let call = channel.call(FORWARD_MAX, move |_, correlation_id| {
        Ok(Encoded { version: 0, frame: encode_request(0, correlation_id, &client_id, &envelope?)? })
    });
    let indexes: Vec<_> = led.partitions.iter().map(|one| one.index).collect();
    let throttle = Arc::clone(&context.throttle);
    Box::pin(async move {
        let unreadable = |_| ErrorCode::UnknownServerError;
        let answer = call.await.map_err(|error| channel.failed(error))?;
        let (_, opened) = decode_response::<EnvelopeRequest>(0, answer.frame).map_err(unreadable)?;
        chronik_client::Error::check(opened.error_code, None)?;
        let frame = opened.response_data.unwrap_or_default();
        let (_, response) = decode_response::<ProduceRequest>(VERSION, frame).map_err(unreadable)?;
        throttle.throttle_for(Duration::from_millis(response.throttle_time_ms.unsigned_abs().into()));
        Ok(chronik_client::produce::offsets(response, &indexes))
    })
}

async fn forward(context: &RequestContext, frame: Bytes) -> Reply {
    let cluster = context.cluster();
    let deadline = cluster.env.elapsed() + FORWARD_MAX;
    loop {
        let changed = cluster.quorum.leader_changed();
        let leadership = cluster.quorum.leadership();
        let is_over = cluster.env.elapsed() >= deadline;
        if leadership.is_controlling || is_over {
            // After the deadline, handling the request locally yields NOT_CONTROLLER in the API's own response format.
            let reply = here(context, frame.clone()).await;
            // If leadership was lost before the commit, retry with the next controller.
            if is_over || !matches!(&reply, Reply::Response(response) if is_not_controller(response)) {
                return reply;
            }
        } else if let Some(to) = leadership.address {
            let runs_kafka = || cluster.image().state.nodes_below(1).any(|id| id == to.id);
            if context.header.api == ApiKey::ChronikCall && runs_kafka() {
                let message =
                    format!("node {}, the active controller, runs Kafka; first move it to Chronik", to.id);
                return Reply::Response(Response::ChronikCall(
                    Refusal::new(ErrorCode::UnsupportedVersion, message).into(),
                ));
            }
            let envelope =
                EnvelopeRequest { controller_epoch: leadership.epoch, ..context.envelope(frame.clone()) };
            if is_too_large(context, &envelope) {
                return Reply::Close(
                    "with its envelope, the request exceeds socket.request.max.bytes".into(),
                );
            }
            let channel = cluster.peers.channel(&to.host, to.port, Purpose::Forwarding);
            let answer = channel.ask(FORWARD_MAX, move |_| envelope);
            match cluster.unless_replaced(to.id, answer).await {
                None => continue,
                Some(Ok(answer)) => match answer.error_code {
                    ErrorCode::None => {
                        let answer = answer.response_data.unwrap_or_default();
                        context.throttle.throttle_for(throttle_time(&context.header, &answer));
                        return Reply::Raw(answer);
                    }
                    ErrorCode::NotController => {}
                    code => return Reply::Close(format!("the controller refuses the envelope: {code}")),
                },
                Some(Err(error)) => tracing::debug!(%error, "a request did not reach the controller"),
            }
        }
        let mut pause = cluster.env.sleep(BACKOFF);
        WaitOrDeadline { wait: &changed, deadline: &mut pause }.await;
    }
}

/// Whether the envelope exceeds `socket.request.max.bytes`. Sending it would make the other node close the connection,
/// which the requests of all users share.
fn is_too_large(context: &RequestContext, envelope: &EnvelopeRequest) -> bool {
    let bytes = envelope.request_data.len() + envelope.request_principal.as_ref().map_or(0, Bytes::len);
    bytes + ENVELOPE_OVERHEAD > context.cluster().config().network.request_bytes_max as usize
}

/// Serves the request on this node.
async fn here(context: &RequestContext, frame: Bytes) -> Reply {
    let decoded = RequestHeader::parse(frame).and_then(|(header, body)| decode_request(&header, body));
    match decoded {
        Err(error) => Reply::Close(error.to_string()),
        Ok(request) => context.clone().start(request).end().await,
    }
}

/// Whether a response says that this node is not the controller, so that the request should be retried.
pub(crate) fn is_not_controller(response: &Response) -> bool {
    let wanted = match response.api() {
        ApiKey::DescribeQuorum | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => {
            ErrorCode::NotLeaderOrFollower
        }
        _ => ErrorCode::NotController,
    };
    let mut is_found = false;
    response.errors(&mut |code| is_found |= code == wanted);
    is_found
}
