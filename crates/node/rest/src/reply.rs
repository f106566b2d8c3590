//! A response. Errors have Confluent's form: `error_code`, whose first three digits are the status, and `message`.

use std::convert::Infallible;

use bytes::Bytes;
use chronik_registry::api::Response;
use chronik_schema::Json;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{Either, Full};
use hyper::StatusCode;
use hyper::header::{self, HeaderName, HeaderValue};

pub(crate) const JSON: &str = "application/json";

/// A response whose body is complete, or a stream.
pub(crate) type HttpResponse = hyper::Response<Either<Full<Bytes>, UnsyncBoxBody<Bytes, Infallible>>>;

pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) content_type: &'static str,
    pub(crate) body: String,
    header: Option<(HeaderName, HeaderValue)>,
}

impl Reply {
    pub(crate) fn json(body: &Json) -> Reply {
        Reply::text(body.to_string())
    }

    /// Returns a success whose body is JSON already.
    pub(crate) fn text(body: String) -> Reply {
        Response { status: 200, body }.into()
    }

    pub(crate) fn with_status(self, status: u16) -> Reply {
        Reply { status, ..self }
    }

    pub(crate) fn error(code: i32, message: impl Into<String>) -> Reply {
        let body = Json::object([("error_code", code.into()), ("message", message.into().into())]);
        Reply { status: (if code < 1000 { code } else { code / 100 }) as u16, ..Reply::json(&body) }
    }

    pub(crate) fn with_header(self, name: HeaderName, value: HeaderValue) -> Reply {
        Reply { header: Some((name, value)), ..self }
    }

    /// Returns the HTTP response, without counting its body against the memory budget.
    pub(crate) fn into_response(self) -> HttpResponse {
        self.into_response_with(Bytes::from)
    }

    /// Returns the HTTP response. `hold` turns the text into the body, and can account for its memory.
    pub(crate) fn into_response_with(self, hold: impl FnOnce(String) -> Bytes) -> HttpResponse {
        let mut response = hyper::Response::new(Either::Left(Full::new(hold(self.body))));
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(self.content_type));
        // The response may contain a schema's text, which a client wrote. Browsers must not interpret it as HTML.
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.extend(self.header);
        response
    }
}

impl From<Response> for Reply {
    fn from(Response { status, body }: Response) -> Reply {
        Reply { status, content_type: JSON, body, header: None }
    }
}

impl From<chronik_registry::Error> for Reply {
    fn from(error: chronik_registry::Error) -> Reply {
        Response::from(error).into()
    }
}
