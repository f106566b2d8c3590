//! The HTTP API of a node: the schema registry, and producing and reading records.
//!
//! The server accepts connections within the limits of the broker's listeners, does the TLS handshake, and
//! passes them to [`Service::serve`]. A request is authenticated before its body is read. Bodies are limited
//! in size and in time, each client has a share of the memory, and whatever may take long runs off the network threads.

mod body;
mod cors;
mod login;
mod memory;
mod openapi;
mod proxy;
mod registry;
mod reply;
mod stream;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use chronik_broker::{HttpClient, LOGIN_MAX, Meter, Node, Peer};
use chronik_config::RegistryConfig;
use chronik_registry::Code;
use chronik_registry::api::BODY_BYTES_MAX;
use chronik_schema::Json;
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;

use body::Buffer;
use login::Session;
use memory::{Memory, Reservation};
use reply::{HttpResponse, Reply};

/// The largest request line with its headers. A token can take several kilobytes.
const HEAD_BYTES_MAX: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The most requests that are forwarded to another registry at once. Each takes a thread.
const FORWARDED_MAX: usize = 8;

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// What all connections of a node share.
pub struct Service {
    node: Arc<Node>,
    config: RegistryConfig,
    memory: Memory,
    forwarded: Arc<Semaphore>,
    /// Whether a forwarded write has asked the other registry for its default level.
    has_asked_for_level: AtomicBool,
}

/// An authenticated request.
struct Call<'a> {
    service: &'a Service,
    client: HttpClient,
    head: Parts,
    /// What the body has become, and finally the response.
    memory: Reservation,
}

impl Service {
    /// Creates the service of a node, if that has `chronik.registry.listener`.
    pub fn new(node: &Arc<Node>) -> Option<Arc<Service>> {
        let config = node.options().registry.clone()?;
        Some(Arc::new(Service {
            node: Arc::clone(node),
            config,
            memory: Memory::default(),
            forwarded: Arc::new(Semaphore::new(FORWARDED_MAX)),
            has_asked_for_level: AtomicBool::new(false),
        }))
    }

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
        // Otherwise a response is copied into a buffer that is not counted, and that the connection keeps.
        http.writev(true);
        let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service_fn(answer)));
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
        let (head, body) = request.into_parts();
        let call = Call::new(self, session.client(&head).await?, head);
        if stream::is_stream(&call.head, &body) {
            return Box::pin(stream::answer(self, session, call.client.party(), call.head, body)).await;
        }
        let mut buffer = call.read(body).await?;
        let body = std::mem::take(&mut buffer.bytes);
        let reply = match call.head.uri.path().split('/').nth(1).unwrap_or_default() {
            "topics" | "brokers" | "v3" => proxy::answer(&call, body).await,
            "openapi.json" => call.respond(|_| Ok(Reply::json(&openapi::description()))).await,
            _ => registry::answer(&call, body).await,
        };
        drop(buffer);
        Ok(reply.unwrap_or_else(|refusal| refusal).into_response_with(|text| call.memory.hold(text)))
    }
}

impl<'a> Call<'a> {
    fn new(service: &'a Service, client: HttpClient, head: Parts) -> Call<'a> {
        Call { service, memory: service.memory.reserve(client.party()), client, head }
    }

    async fn read(&self, mut body: Incoming) -> Result<Buffer, Reply> {
        let mut buffer = Buffer::new(self.service.memory.reserve(self.client.party()));
        if body.is_end_stream() {
            return Ok(buffer);
        }
        if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
            return Err(body::too_large());
        }
        // A page of another site can make a browser send a body without a type, but not one of ours.
        if !self.head.headers.contains_key(header::CONTENT_TYPE) {
            return Err(Code::UnsupportedMediaType
                .with("The body needs a Content-Type, such as application/json.")
                .into());
        }
        let read = async {
            while buffer.read(&mut body).await? {}
            Ok(buffer)
        };
        let late = |_| Reply::error(408, "The body did not arrive within 30 s.");
        tokio::time::timeout(BODY_TIMEOUT, read).await.map_err(late)?
    }

    /// Runs `work` on another thread, and counts the response that it makes before anything else is waited for.
    async fn respond(
        &self,
        work: impl FnOnce(&Meter<'_>) -> Result<Reply, Reply> + Send + 'static,
    ) -> Result<Reply, Reply> {
        let memory = self.memory.clone();
        let counted = move |meter: &Meter<'_>| {
            let reply = work(meter)?;
            memory.resize(reply.body.len()).map(|()| reply)
        };
        self.client.run(counted).await
    }

    /// Returns the media types in a header, without their parameters.
    fn media_types(&self, name: header::HeaderName) -> impl Iterator<Item = &str> {
        let values = self.head.headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).map(|one| one.split(';').next().unwrap_or_default().trim())
    }
}
