//! The handlers of Chronik's own calls, which each service adds for its rows of the table (docs/design/calls.md).
//!
//! A handler gets a request that is within its bounds, authorized, and audited if it changes anything.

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
    /// Whether the client has a right, for leaving out of a listing what it may not see. Logs no denial.
    fn may(&self, operation: Operation, resource: ResourceType, name: &str) -> bool;

    /// Like [`Caller::may`] for Read on a topic, if the answer then has parts of its records. That is audited.
    fn may_read(&self, topic: &str) -> bool;

    /// Returns the client's principal.
    fn principal(&self) -> &Principal;

    /// Returns the address from which the client has connected.
    fn address(&self) -> std::net::IpAddr;
}

impl dyn Caller {
    /// Whether a listing of the `wanted` resource, or of all, has the one that is called `name`.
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
    /// Has `handle` answer the call `C` with `service`. Its future is dropped when the client leaves.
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
            let request = request.downcast().expect("a row reads the request of its own call");
            let answer = handle(Arc::clone(&service), caller, *request);
            Box::pin(async move {
                answer.await.map_or_else(Into::into, |answer| encode_response(&answer, version))
            })
        });
        assert!(self.0.insert(C::ROW.name, handler).is_none(), "{} has one handler", C::ROW.name);
    }

    /// Answers the calls of `others` with a refusal instead.
    pub(crate) fn refuse(&mut self, others: Handlers, refusal: &Refusal) {
        for name in others.0.into_keys() {
            let refusal = refusal.clone();
            let handler: Box<Handler> =
                Box::new(move |_, _, _| Box::pin(std::future::ready(refusal.clone().into())));
            self.0.insert(name, handler);
        }
    }

    /// Returns `None` if this node does not run the service that answers the call.
    pub fn of(&self, row: &Row) -> Option<&Handler> {
        self.0.get(row.name).map(|handler| &**handler)
    }
}
