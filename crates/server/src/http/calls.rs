//! The port on which `chronik dev` takes requests for faults: one path, to which programs on this machine post JSON.
//!
//! No web page may use it. A browser sends `Origin` with every POST, and a page whose name resolves to this machine
//! cannot change `Host`.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use chronik_console::host;
use chronik_console::response::{self, Response};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode, header};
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

struct Calls {
    path: String,
    call: Box<dyn Fn(Bytes) -> BoxFuture<'static, Answer> + Send + Sync>,
}

/// Passes the body of each POST to `path` to `call`, until the future is dropped.
///
/// # Errors
/// The listener cannot be used.
pub async fn serve_calls<F: Future<Output = Answer> + Send + 'static>(
    listener: std::net::TcpListener,
    path: String,
    call: impl Fn(Bytes) -> F + Send + Sync + 'static,
) -> anyhow::Result<Infallible> {
    let calls = Arc::new(Calls { path, call: Box::new(move |body| call(body).boxed()) });
    let mut listener = PageListener::new(TcpListener::from_std(listener)?);
    let mut connections = JoinSet::new();
    loop {
        let (visitor, _) = listener.accept().await;
        while connections.try_join_next().is_some() {}
        let calls = Arc::clone(&calls);
        connections.spawn(async move {
            let answer = |request| calls.answer(request).boxed();
            if let Err(error) = serve_connection(Box::new(visitor), true, &answer).await {
                tracing::trace!(%error, "a connection to the port for faults ended");
            }
        });
    }
}

impl Calls {
    async fn answer(&self, request: Request<Incoming>) -> Response {
        let (head, body) = request.into_parts();
        let is_local = matches!(host(&head).split(':').next(), Some("localhost" | "127.0.0.1"));
        if !is_local || head.headers.contains_key(header::ORIGIN) {
            return refusal(StatusCode::FORBIDDEN, "call this port as localhost, and not from a web page");
        }
        if head.uri.path().trim_end_matches('/') != self.path {
            return refusal(StatusCode::NOT_FOUND, "use the address that `chronik dev` gives, with its path");
        }
        if head.method != Method::POST {
            return response::wrong_method("POST");
        }
        let Ok(body) = read(body).await else {
            return refusal(StatusCode::BAD_REQUEST, "the body is incomplete, or larger than 64 KiB");
        };
        match (self.call)(body).await {
            Answer::Done(value) => document(StatusCode::OK, &value),
            Answer::Invalid(reason) => refusal(StatusCode::BAD_REQUEST, &reason),
            Answer::Failed(reason) => refusal(StatusCode::CONFLICT, &reason),
        }
    }
}

fn read(body: Incoming) -> BoxFuture<'static, Result<Bytes, ()>> {
    Limited::new(body, BODY_BYTES_MAX)
        .collect()
        .map(|body| body.map(|body| body.to_bytes()).map_err(drop))
        .boxed()
}

fn refusal(status: StatusCode, reason: &str) -> Response {
    document(status, &json!({ "error": reason }))
}

fn document(status: StatusCode, value: &Value) -> Response {
    response::typed(status, "application/json", format!("{value}\n"))
}
