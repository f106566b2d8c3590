//! The REST API. It evaluates a request against a state, and returns a response and the records to commit first.
//!
//! Every node can run [`handle`]. A response without records is final if the state is up to date. A response with
//! records is valid only on the leader of `_schemas-0`, and only if the log has not grown since that state.

mod access;
mod associate;
mod associations;
mod audit;
mod call;
mod compatibility;
mod delete;
mod forward;
mod lookup;
mod register;
mod request;
mod route;
mod schemas;
mod settings;
mod subjects;
mod tags;
mod view;

use std::cell::Cell;

use chronik_schema::Json;

use crate::error::{Code, Error};
use crate::model::fields::Object;
use crate::model::{IdRange, Level};
use crate::record::Record;
use crate::state::RegistryState;
use call::Call;

pub use access::{Access, Everything, Right, may_read};
pub use audit::Audited;
pub use forward::Forwarded;
pub use request::Request;
pub use route::{CONTENT_TYPE, negotiate, routes};

/// The largest accepted body. A record holds a schema of up to 1 MiB, which escaping can make longer.
pub const BODY_BYTES_MAX: usize = 4 << 20;
/// The maximum size of one record, chosen to fit into a topic with Kafka's default `max.message.bytes`.
pub(crate) const RECORD_BYTES_MAX: usize = (1 << 20) - 256;
/// The largest response. Escaping makes it longer than the schemas in it.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The registry's settings from the node's configuration.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The default compatibility level. It takes precedence over the level that was kept from a replaced registry.
    pub level: Option<Level>,
    /// The default of `validateFields`.
    pub validates_fields: bool,
    /// The default of `validateNewSchemas`.
    pub validates_new_schemas: bool,
    pub has_mutable_modes: bool,
    /// The most that the subjects of one topic may take in memory.
    pub topic_bytes_max: usize,
    /// The range from which new schemas get their ids. `None` means no restriction.
    pub id_range: Option<IdRange>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            level: None,
            validates_fields: false,
            validates_new_schemas: true,
            has_mutable_modes: true,
            topic_bytes_max: usize::MAX,
            id_range: None,
        }
    }
}

/// The caller of a request, and the other inputs that a decision needs besides the state.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub access: &'a dyn Access,
    /// The Kafka cluster's id, and the id of the group in which Confluent's instances elect their leader.
    pub cluster: (&'a str, &'a str),
    pub settings: Settings,
    pub now_ms: i64,
    /// The source of the ids of new associations.
    pub random: u128,
    /// Returns whether the request has used up its time, or its client has left. It stays true once it is.
    pub is_over: &'a dyn Fn() -> bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    /// JSON, or the bare text of a schema. Empty with status 204.
    pub body: String,
}

impl Response {
    fn ok(body: impl Into<Json>) -> Response {
        Response { status: 200, body: body.into().to_string() }
    }

    fn text(body: String) -> Response {
        Response { status: 200, body }
    }

    fn no_content() -> Response {
        Response { status: 204, body: String::new() }
    }

    /// Returns whether this refusal might be due to stale state, so that the request could succeed after catching up.
    pub fn may_be_stale(&self) -> bool {
        matches!(self.status, 404 | 409 | 422)
    }
}

fn error_json(error: &Error) -> Object {
    Object::default().with("error_code", error.code as i32).with("message", &*error.message)
}

impl From<Error> for Response {
    fn from(error: Error) -> Response {
        Response { status: error.code.status(), ..Response::ok(error_json(&error)) }
    }
}

/// The result of a request.
#[derive(Debug)]
pub struct Outcome {
    pub response: Response,
    /// The records to append, as one batch. Empty for reads and refusals.
    pub records: Vec<Record>,
    /// Changes that were accepted although they alter values, for the log.
    pub warnings: Vec<String>,
    /// Whether a part of a batch was refused, perhaps before its rights were checked. Another registry might accept
    /// that part, so the request must not be forwarded.
    pub is_partial: bool,
    /// The entry for the audit log, if the request changes something, or failed after its change was authorized.
    pub audited: Option<Audited>,
}

impl From<Response> for Outcome {
    fn from(response: Response) -> Outcome {
        Outcome { response, records: Vec::new(), warnings: Vec::new(), is_partial: false, audited: None }
    }
}

/// Evaluates a read that needs only a few lookups and has a small response. Returns `None` for any other request.
///
/// The result is the same as from [`handle`], but this function is cheap enough to run on a network thread.
pub fn handle_if_quick(state: &RegistryState, request: &Request, caller: Caller<'_>) -> Option<Outcome> {
    const STEPS_MAX: usize = 200;
    const SHOWN_BYTES_MAX: usize = 64 << 10;
    // A lookup may try every context.
    if !request.may_be_quick() || state.context_count() > STEPS_MAX {
        return None;
    }
    let steps = Cell::new(0);
    let is_over = &|| steps.replace(steps.get() + 1) >= STEPS_MAX;
    let mut call =
        Call { shown_max: SHOWN_BYTES_MAX, ..Call::new(state, request, Caller { is_over, ..caller }) };
    let response = (request.handler())(&mut call).unwrap_or_else(Response::from);
    assert!(call.records.is_empty(), "only a read may be quick");
    (!is_over() && call.shown.get() <= SHOWN_BYTES_MAX).then(|| response.into())
}

/// Evaluates a request against `state`, which is left unchanged.
pub fn handle(state: &RegistryState, request: &Request, caller: Caller<'_>) -> Outcome {
    let mut call = Call::new(state, request, caller);
    let response = (request.handler())(&mut call);
    // Check the time again: a handler may have mistaken a timeout for a schema that cannot be parsed.
    let response = call.check_time().and(response).and_then(|response| {
        if call.records.iter().any(|record| record.bytes() > RECORD_BYTES_MAX) {
            return Err(too_large());
        }
        if response.body.len() > RESPONSE_BYTES_MAX {
            return Err(answer_too_large());
        }
        Ok(response)
    });
    let audited = Audited::of(&call, response.is_ok());
    match response {
        Err(error) => Outcome { audited, ..Response::from(error).into() },
        Ok(response) if call.records.is_empty() => response.into(),
        Ok(response) => {
            call.records.extend(call.state.unkept_ids());
            Outcome {
                response,
                records: call.records,
                warnings: call.warnings,
                is_partial: call.is_partial,
                audited,
            }
        }
    }
}

fn answer_too_large() -> Error {
    Code::BodyTooLarge.with("The answer would have more than 32 MiB: ask for fewer, with offset and limit.")
}

fn too_large() -> Error {
    Code::SchemaTooLarge.with("The schema is larger than 1 MiB: move some of its types into references.")
}
