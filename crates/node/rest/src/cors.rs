//! CORS: lets web pages from the origins in `chronik.registry.cors.origins` call the HTTP API.
//!
//! `Access-Control-Allow-Credentials` is never sent, so a page must set the `Authorization` header itself.

use std::sync::Arc;

use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request};

/// Returns the origin of a request, if it is one of `allowed`.
pub(crate) fn allowed_origin<B>(allowed: &[Arc<str>], request: &Request<B>) -> Option<HeaderValue> {
    let origin = request.headers().get(header::ORIGIN)?;
    let is_match = |own: &Arc<str>| &**own == "*" || own.as_bytes().eq_ignore_ascii_case(origin.as_bytes());
    allowed.iter().any(is_match).then(|| origin.clone())
}

/// Returns whether this is a CORS preflight request, in which a browser asks what it may send. It has no credentials.
pub(crate) fn is_preflight<B>(request: &Request<B>) -> bool {
    request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

/// Adds the CORS headers that let a page from `origin` read the response.
pub(crate) fn allow(origin: HeaderValue, headers: &mut HeaderMap) {
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    for (name, value) in [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, PUT, DELETE"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "Authorization, *"),
        (header::VARY, "Origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
