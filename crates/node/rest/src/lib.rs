//! The HTTP API of a node: the schema registry, producing and reading records, and the catalog and files of tables.
//!
//! The server accepts connections within the limits of the broker's listeners, does the TLS handshake, and passes them
//! to [`Service::serve`]. A request is authenticated before its body is read, except at the OAuth token endpoint, whose
//! form holds the credentials. Bodies are limited in size and in time, each client has a share of the memory, and
//! whatever may take long runs off the network threads.

mod body;
mod call;
mod cors;
mod iceberg;
mod login;
mod memory;
mod openapi;
mod proxy;
mod registry;
mod reply;
mod service;
mod stream;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker::{LOGIN_MAX, Peer};
use chronik_schema::Json;
use futures_util::future::{Either, select};
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};

use call::Call;
use login::Session;
use reply::{HttpResponse, Reply};
pub use service::Service;

/// The largest request line with its headers. A token can take several kilobytes.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Service {
    /// Serves a connection until it ends. `until_authenticated` is dropped at its first authenticated request.
    pub async fn serve(
        self: &Arc<Self>,
        stream: Box<dyn Stream>,
        peer: Peer,
        until_authenticated: Box<dyn Send>,
    ) {
        let session = &Arc::new(Session::new(&self.node, peer, until_authenticated));
        let answer = |request| async move {
            let origin = cors::allowed_origin(&self.config.cors_origins, &request);
            let mut response = if origin.is_some() && cors::is_preflight(&request) {
                session.count_anonymous_request();
                Reply::json(&Json::object([])).into_response()
            } else {
                self.answer(session, request).await.unwrap_or_else(Reply::into_response)
            };
            if let Some(origin) = origin {
                cors::allow(origin, response.headers_mut());
            }
            if session.has_no_tries_left() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        };
        let idle_max = self.node.config().network.idle_ms_max.map(Duration::from_millis);
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(idle_max).max_buf_size(HEAD_BYTES_MAX);
        // Without vectored writes, hyper copies each response into a buffer that the connection keeps, and that the
        // memory budget does not count.
        http.writev(true);
        let mut connection = pin!(async {
            let served = pin!(http.serve_connection(TokioIo::new(stream), service_fn(answer)));
            match select(pin!(session.user_deleted()), served).await {
                Either::Left(_) => Ok(()),
                Either::Right((ended, _)) => ended,
            }
        });
        let ended = match tokio::time::timeout(LOGIN_MAX, &mut connection).await {
            Ok(ended) => ended,
            Err(_) if session.is_authenticated() => connection.await,
            Err(_) => return tracing::debug!("an HTTP client did not log in in time"),
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "an HTTP connection ended");
        }
    }

    async fn answer(
        self: &Arc<Self>,
        session: &Arc<Session>,
        request: hyper::Request<Incoming>,
    ) -> Result<HttpResponse, Reply> {
        let (mut head, body) = request.into_parts();
        if iceberg::files::is_signed(&head) {
            return Box::pin(iceberg::files::answer(self, session, &head)).await;
        }
        let is_catalog = head.uri.path().starts_with(iceberg::ROOT);
        if is_catalog {
            Box::pin(iceberg::tokens::unseal(session, &mut head)).await;
        }
        if head.uri.path() == iceberg::tokens::PATH && head.method == hyper::Method::POST {
            return Box::pin(iceberg::tokens::answer(session, head, body)).await.map(Reply::into_response);
        }
        let client = session.client(&head).await.map_err(|refusal| match refusal.status {
            401 if is_catalog => iceberg::error(401, "NotAuthorizedException", login::CHALLENGE),
            _ => refusal,
        });
        let call = Call::new(self, client?, head);
        if stream::is_stream(&call.head, &body) {
            return Box::pin(stream::answer(self, session, call.client.party(), call.head, body)).await;
        }
        let mut buffer = call.read(body).await?;
        let body = std::mem::take(&mut buffer.bytes);
        let reply = match call.head.uri.path().split('/').nth(1).unwrap_or_default() {
            "topics" | "brokers" | "v3" => proxy::answer(&call, body).await,
            "iceberg" => Box::pin(iceberg::answer(&call, session.is_tls())).await,
            "openapi.json" => call.respond(|_| Ok(Reply::json(&openapi::description()))).await,
            _ => registry::answer(&call, body).await,
        };
        drop(buffer);
        Ok(reply.unwrap_or_else(|refusal| refusal).into_response_with(|text| call.memory.hold(text)))
    }
}
