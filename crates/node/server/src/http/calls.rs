//! The HTTP port on which `chronik dev` accepts requests to inject faults: one path, to which programs post JSON.
//!
//! Web pages must not be able to use the port. It therefore refuses requests with an `Origin` header, which a browser
//! sends with every POST. It also refuses a foreign `Host`: a page whose name resolves to this machine (DNS rebinding)
//! cannot change that header.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::map_request_with_state;
use axum::routing::post;
use bytes::Bytes;
use chronik_console::host;
use chronik_console::response::{self, Response};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::{StatusCode, header};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::page_listener::PageListener;
use super::serve_connection;

const BODY_BYTES_MAX: usize = 64 << 10;

/// The outcome of a call.
pub enum Answer {
    Done(Value),
    /// The body is not a call.
    Invalid(String),
    /// The call cannot be carried out.
    Failed(String),
}

type Call = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Answer> + Send + Sync>;

/// Serves POST requests for `path` by invoking `call` with their body, until the future is dropped. A request's `Host`
/// header must be an IPv4 address, `localhost`, or `own_host`.
///
/// # Errors
/// The listener cannot be used.
pub async fn serve_calls<F: Future<Output = Answer> + Send + 'static>(
    listener: std::net::TcpListener,
    own_host: &str,
    path: String,
    call: impl Fn(Bytes) -> F + Send + Sync + 'static,
) -> anyhow::Result<Infallible> {
    let routes = routes(own_host, &path, Arc::new(move |body| call(body).boxed()));
    let mut listener = PageListener::new(TcpListener::from_std(listener)?);
    let mut connections = JoinSet::new();
    loop {
        let (visitor, from) = listener.accept().await;
        while connections.try_join_next().is_some() {}
        let routes = routes.clone();
        connections.spawn(async move {
            if let Err(error) = serve_connection(Box::new(visitor), from, true, routes).await {
                tracing::trace!(%error, "a connection to the port for faults ended");
            }
        });
    }
}

fn routes(own_host: &str, path: &str, call: Call) -> Router {
    let advice = "use the address that `chronik dev` gives, with its path";
    let routes = if path.is_empty() { Router::new() } else { Router::new().route(path, post(answer)) };
    routes
        .route(&format!("{path}/"), post(answer))
        .fallback(move || async move { refusal(StatusCode::NOT_FOUND, advice) })
        .layer(map_request_with_state(Arc::<str>::from(own_host), refuse_web_pages))
        .with_state(call)
}

async fn refuse_web_pages(State(own_host): State<Arc<str>>, request: Request) -> Result<Request, Response> {
    let (head, body) = request.into_parts();
    let name = host(&head).split(':').next().unwrap_or_default();
    let is_own =
        name == "localhost" || name.eq_ignore_ascii_case(&own_host) || name.parse::<Ipv4Addr>().is_ok();
    if !is_own || head.headers.contains_key(header::ORIGIN) {
        let advice = format!("call this port as {own_host}, and not from a web page");
        return Err(refusal(StatusCode::FORBIDDEN, &advice));
    }
    Ok(Request::from_parts(head, body))
}

async fn answer(State(call): State<Call>, body: Body) -> Response {
    let Ok(body) = to_bytes(body, BODY_BYTES_MAX).await else {
        return refusal(StatusCode::BAD_REQUEST, "the body is incomplete, or larger than 64 KiB");
    };
    match call(body).await {
        Answer::Done(value) => document(StatusCode::OK, &value),
        Answer::Invalid(reason) => refusal(StatusCode::BAD_REQUEST, &reason),
        Answer::Failed(reason) => refusal(StatusCode::CONFLICT, &reason),
    }
}

fn refusal(status: StatusCode, reason: &str) -> Response {
    document(status, &json!({ "error": reason }))
}

fn document(status: StatusCode, value: &Value) -> Response {
    response::typed(status, "application/json", format!("{value}\n"))
}
