//! The types that describe a row of the table of calls, and the encoding of a call's request and response in the API
//! ChronikCall.

use std::any::Any;
use std::fmt::{self, Debug};

use bytes::Bytes;
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::codec::{DecodeError, Reader, Value, Writer};
use chronik_wire::messages::{
    ChronikCallRequest, ChronikCallResponse, Message, RequestMessage, VersionRange,
};

use crate::{CALLS, Field, Layouts};

/// One row of the table of calls.
pub struct Row {
    /// The call's name on the wire, in the audit log and in metrics.
    pub name: &'static str,
    pub doc: &'static str,
    /// The versions of ChronikCall that have the call.
    pub versions: VersionRange,
    pub answered_by: AnsweredBy,
    /// The rights that the caller must all have. The audit log records the first.
    pub rights: &'static [Right],
    pub effect: Effect,
    /// Reads the request.
    pub read: fn(&mut Reader) -> Result<Box<dyn Arguments>, DecodeError>,
    /// Adds the layouts of request and response, and returns the name of the response's type.
    pub describe: fn(&mut Layouts) -> String,
}

/// The side effect of a call, which decides whether it is audited. Each row must declare one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Reads,
    Changes,
    /// The call logs in to another cluster, with secrets that the caller cannot read.
    SendsSecret,
}

impl Row {
    /// Whether the call is written to the audit log.
    pub fn is_audited(&self) -> bool {
        self.effect != Effect::Reads
    }

    pub fn named(name: &str) -> Option<&'static Row> {
        CALLS.iter().copied().find(|row| row.name == name)
    }
}

/// The node to which a call is addressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnsweredBy {
    /// Every broker gives the same answer.
    AnyBroker,
    /// A broker answers for its own part of the work.
    EachBroker,
    /// The leader of the partition that the call is about. Other brokers refuse with a retriable error.
    Leader,
    /// The active controller, to which any broker forwards the call.
    Controller,
}

/// An operation that ACLs must allow on a resource. The resource's name comes from the request.
#[derive(Clone, Copy, Debug)]
pub struct Right {
    pub operation: Operation,
    pub resource: ResourceType,
}

/// The parts of any call's request that the dispatcher needs for authorization and the audit log.
pub trait Arguments: Any + Send + Sync {
    /// Returns the name of the resource for each of the row's rights. The name is `None` for the cluster. It is also
    /// `None` in a request for a listing, whose handler must leave out the resources that the caller has no right to.
    fn resources(&self) -> Vec<Option<&str>>;

    /// Returns the arguments that the audit log records.
    fn audited(&self) -> Vec<(&'static str, Box<dyn Debug + '_>)>;
}

impl fmt::Display for dyn Arguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (name, value)) in self.audited().into_iter().enumerate() {
            write!(f, "{}{name}={value:?}", if at == 0 { "" } else { " " })?;
        }
        Ok(())
    }
}

/// The request of a call.
pub trait Call: RequestMessage<Response = Reply<<Self as Call>::Answer>> + Field + Arguments {
    const ROW: &'static Row;
    type Answer: Field + Clone + Debug + PartialEq + Send + Sync + 'static;
}

/// The response to a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply<T> {
    pub result: Result<T, Refusal>,
}

/// The error with which a call is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

impl Refusal {
    /// The error code of a node on which the service that answers the call is not enabled.
    pub const NO_SERVICE: ErrorCode = ErrorCode::InvalidConfig;

    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into() }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal::new(code, code.to_string())
    }
}

impl From<Refusal> for ChronikCallResponse {
    fn from(Refusal { code, message }: Refusal) -> ChronikCallResponse {
        ChronikCallResponse { error_code: code, error_message: Some(message.into()), ..Default::default() }
    }
}

/// Encodes an answer. Its strings may have any length, so that one long error text cannot fail a whole listing.
pub fn encode_response(answer: &impl Field, version: i16) -> ChronikCallResponse {
    let mut body = Writer::of_record();
    body.set_version(version, true);
    answer.write(&mut body);
    ChronikCallResponse { body: body.into_record(), ..Default::default() }
}

pub(crate) fn write_request<C: Call>(call: &C, to: &mut Writer) {
    let mut body = Writer::new(C::API, to.version(), true, 0);
    Field::write(call, &mut body);
    let body = body.into_body().unwrap_or_else(|_| {
        to.refuse("string of more than 32767 bytes");
        Bytes::new()
    });
    ChronikCallRequest { call: C::API.into(), body }.write(to);
}

pub(crate) fn read_request<C: Call>(from: &mut Reader) -> Result<C, DecodeError> {
    let request = ChronikCallRequest::read(from, C::API)?;
    Field::read(&mut Reader::of_request(request.body, from.version(), true), C::API)
}

impl<T> Default for Reply<T> {
    fn default() -> Self {
        Reply { result: Err(ErrorCode::UnknownServerError.into()) }
    }
}

impl<T: Field> Value for Reply<T> {
    fn read(from: &mut Reader, what: &'static str) -> Result<Self, DecodeError> {
        let response = ChronikCallResponse::read(from, what)?;
        let result = match (response.error_code, response.error_message) {
            (ErrorCode::None, _) => {
                let mut body = Reader::of_record(response.body);
                body.set_version(from.version(), true);
                Ok(T::read(&mut body, what)?)
            }
            (code, Some(message)) => Err(Refusal::new(code, &*message)),
            (code, None) => Err(code.into()),
        };
        Ok(Reply { result })
    }

    fn write(&self, to: &mut Writer) {
        match &self.result {
            Ok(answer) => encode_response(answer, to.version()).write(to),
            Err(refusal) => ChronikCallResponse::from(refusal.clone()).write(to),
        }
    }
}

impl<T: Field + Clone + Debug + PartialEq + Send + Sync + 'static> Message for Reply<T> {
    const API: &'static str = ChronikCallResponse::API;
    const KEY: i16 = ChronikCallResponse::KEY;
    const VERSIONS: VersionRange = ChronikCallResponse::VERSIONS;
    const FLEXIBLE: i16 = 0;
}

/// Generates [`CALLS`] and the type of each request. `rows.rs` explains the syntax.
macro_rules! calls {
    ($(
        $(#[doc = $doc:literal])*
        $name:ident { $($(#[$meta:meta])* $field:ident: $kind:ty $([$added:literal..])?),* $(,)? } -> $answer:ty,
        versions $since:literal.., by $by:ident,
        needs [$($operation:ident on $resource:ident $(($named:ident))?),+]
        , $effect:ident $(($($audited:ident $(= $shown:expr)?),*))?;
    )*) => {
        /// Every call.
        pub static CALLS: &[&$crate::Row] = &[$(<$name as $crate::Call>::ROW),*];

        $($crate::field::messages! {
            $(#[doc = $doc])*
            #[derive(Default)]
            pub struct $name { $($(#[$meta])* pub $field: $kind $([$added..])?,)* }
        }

        const _: () = {
            use chronik_types::acl::{Operation, ResourceType};
            use chronik_types::codec::{DecodeError, Reader, Value, Writer};
            use chronik_wire::messages::{ChronikCallRequest, Message, RequestMessage, VersionRange};
            use $crate::{AnsweredBy, Arguments, Call, Field, Reply, Right, Row};

            impl Call for $name {
                const ROW: &'static Row = &Row {
                    name: Self::API,
                    doc: concat!($($doc, "\n"),*),
                    versions: Self::VERSIONS,
                    answered_by: AnsweredBy::$by,
                    rights: &[$(Right { operation: Operation::$operation, resource: ResourceType::$resource }),+],
                    effect: $crate::Effect::$effect,
                    read: |from| Ok(Box::new(<Self as Field>::read(from, Self::API)?)),
                    describe: |layouts| {
                        Self::describe(layouts);
                        <$answer>::describe(layouts)
                    },
                };
                type Answer = $answer;
            }

            impl Arguments for $name {
                fn resources(&self) -> Vec<Option<&str>> {
                    vec![$([$(Option::<&String>::from(&self.$named).map(String::as_str),)? None][0]),+]
                }

                #[allow(unused_variables, reason = "a row names the fields that are audited")]
                fn audited(&self) -> Vec<(&'static str, Box<dyn std::fmt::Debug + '_>)> {
                    let $name { $($field),* } = self;
                    $($($(let $audited = $shown;)?)*)?
                    vec![$($((stringify!($audited), Box::new($audited))),*)?]
                }
            }

            impl Value for $name {
                fn read(from: &mut Reader, _: &'static str) -> Result<Self, DecodeError> {
                    $crate::call::read_request(from)
                }

                fn write(&self, to: &mut Writer) {
                    $crate::call::write_request(self, to);
                }
            }

            impl Message for $name {
                const API: &'static str = stringify!($name);
                const KEY: i16 = ChronikCallRequest::KEY;
                const VERSIONS: VersionRange = VersionRange { min: $since, max: ChronikCallRequest::VERSIONS.max };
                const FLEXIBLE: i16 = 0;
            }

            impl RequestMessage for $name {
                type Response = Reply<$answer>;
            }
        };)*
    };
}
pub(crate) use calls;
