//! ChronikCall (24000), version 0: the dispatcher of Chronik's own calls (docs/design/calls.md).
//!
//! Each call has a [`Row`] in the table of calls. The dispatcher limits the request's size, authorizes and audits it as
//! that row says, passes it to the handler that a service has registered, and counts the outcome. An unknown call gets
//! `UNSUPPORTED_VERSION`, and a request that is malformed or too large `INVALID_REQUEST`. A controller's listener
//! serves only the calls that the controller answers.

use std::sync::Arc;

use bytes::Bytes;
use chronik_calls::{AnsweredBy, Effect, Refusal, Row};
use chronik_runtime::audit::{Outcome, bounded};
use chronik_types::ErrorCode;
use chronik_types::codec::Reader;
use chronik_wire::Listener;

use crate::context::RequestContext;

/// The maximum size of a call's request. The largest call carries an HTTP body of 4 MiB for the schema registry.
const REQUEST_BYTES_MAX: usize = 8 << 20;

super::serve!(ChronikCallRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let version = context.header.version;
    let Some(row) = Row::named(&request.call).filter(|row| row.versions.min <= version) else {
        let message = format!(
            "node {} runs Chronik {}, which does not have the call {}; upgrade the node",
            context.cluster().node_id(),
            env!("CARGO_PKG_VERSION"),
            bounded(&request.call)
        );
        return Refusal::new(ErrorCode::UnsupportedVersion, message).into();
    };
    let context = Arc::new(RequestContext { call: Some(row), ..context });
    let response = dispatch(&context, row, request.body).await.unwrap_or_else(Into::into);
    context.shared.metrics.requests.count_call(row.name, response.error_code);
    response
}

async fn dispatch(
    context: &Arc<RequestContext>,
    row: &'static Row,
    body: Bytes,
) -> Result<Response, Refusal> {
    let invalid = |why: &str| Refusal::new(ErrorCode::InvalidRequest, format!("{}: {why}", row.name));
    if context.client.peer.listener == Listener::Controller && row.answered_by != AnsweredBy::Controller {
        return Err(invalid("this is the listener of a controller; send the call to a broker"));
    }
    if body.len() > REQUEST_BYTES_MAX {
        return Err(invalid(&format!("it has {} bytes, allowed are {REQUEST_BYTES_MAX}", body.len())));
    }
    let version = context.header.version;
    let request = (row.read)(&mut Reader::of_request(body, version, true));
    let request = request.map_err(|error| invalid(&error.to_string()))?;
    context.authorize_call(row, &*request)?;
    let record = context.audit_call(row, &*request).await.map_err(|backlog| {
        // The audit log is behind. NOT_CONTROLLER makes a broker retry a call that it has forwarded.
        let is_forwarded = context.client.peer.listener == Listener::Controller;
        Refusal::new(
            if is_forwarded { ErrorCode::NotController } else { ErrorCode::RequestTimedOut },
            backlog.to_string(),
        )
    })?;
    let response = if let Some(handler) = context.shared.handlers.of(row) {
        handler(Arc::<RequestContext>::clone(context), request, version).await
    } else {
        let node = context.cluster().node_id();
        Refusal::new(Refusal::NO_SERVICE, format!("node {node} is not configured to answer {}", row.name))
            .into()
    };
    if let Some(record) = record {
        let mut outcome = Outcome::of_code(response.error_code, true);
        // A call that sends credentials to another system has disclosed them even if that system refuses it.
        outcome.may_have_effect |= row.effect == Effect::SendsSecret;
        record.end(&outcome);
    }
    Ok(response)
}
