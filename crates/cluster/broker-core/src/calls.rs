//! The handlers of Chronik's own RPCs, named *calls* (docs/design/calls.md). Each service registers the handlers of
//! the calls that it implements.
//!
//! Before a request reaches its handler, it has been checked against its size limits, authorized, and audited if it
//! changes anything.

use std::any::Any;
use std::sync::Arc;

use chronik_calls::{Arguments, Call, Refusal, Row, encode_response};
use chronik_security::Principal;
use chronik_types::SortedMap;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::ChronikCallResponse;
use futures_util::future::BoxFuture;

/// The client that has sent a call.
pub trait Caller: Any + Send + Sync {
    /// Whether the client is authorized for `operation` on a resource. Meant for filtering listings, so a denial is not
    /// logged.
    fn may(&self, operation: Operation, resource: ResourceType, name: &str) -> bool;

    /// Whether the client may read `topic`. Use this instead of [`Caller::may`] if the response will contain data from
    /// the topic's records, because that access is audited.
    fn may_read(&self, topic: &str) -> bool;

    /// Returns the client's principal.
    fn principal(&self) -> &Principal;

    /// Returns the address from which the client has connected.
    fn address(&self) -> std::net::IpAddr;
}

impl dyn Caller {
    /// Whether a listing should include the resource `name`. It must match `wanted`, if that is given, and the client
    /// must be allowed to describe it.
    pub fn lists(&self, resource: ResourceType, wanted: Option<&str>, name: &str) -> bool {
        wanted.is_none_or(|wanted| wanted == name) && self.may(Operation::Describe, resource, name)
    }
}

/// Answers a request in the given version.
pub type Handler =
    dyn Fn(Arc<dyn Caller>, Box<dyn Arguments>, i16) -> BoxFuture<'static, ChronikCallResponse> + Send + Sync;

/// The handlers of a node, by the name of their call.
#[derive(Default)]
pub struct Handlers(SortedMap<&'static str, Box<Handler>>);

impl Handlers {
    /// Registers `handle` as the handler of the call `C`, to be run with `service`. The handler's future is dropped if
    /// the client disconnects.
    ///
    /// # Panics
    /// The call has a handler already.
    pub fn add<S, C, F>(&mut self, service: &Arc<S>, handle: fn(Arc<S>, Arc<dyn Caller>, C) -> F)
    where
        S: Send + Sync + 'static,
        C: Call,
        F: Future<Output = Result<C::Answer, Refusal>> + Send + 'static,
    {
        let service = Arc::clone(service);
        let handler: Box<Handler> = Box::new(move |caller, request, version| {
            let request: Box<dyn Any> = request;
            let request =
                request.downcast().expect("a call's handler only gets requests of that call's type");
            let answer = handle(Arc::clone(&service), caller, *request);
            Box::pin(async move {
                answer.await.map_or_else(Into::into, |answer| encode_response(&answer, version))
            })
        });
        assert!(self.0.insert(C::ROW.name, handler).is_none(), "{} has one handler", C::ROW.name);
    }

    /// Answers every call that has a handler in `others` with `refusal` instead.
    pub(crate) fn refuse(&mut self, others: Handlers, refusal: &Refusal) {
        for name in others.0.into_keys() {
            let refusal = refusal.clone();
            let handler: Box<Handler> =
                Box::new(move |_, _, _| Box::pin(std::future::ready(refusal.clone().into())));
            self.0.insert(name, handler);
        }
    }

    /// Returns the handler of a call, or `None` if this node does not run the service that answers it.
    pub fn of(&self, row: &Row) -> Option<&Handler> {
        self.0.get(row.name).map(|handler| &**handler)
    }
}
