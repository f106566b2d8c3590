//! The listener for the HTTP port. It limits the number of connections and closes idle ones, so that they cannot use up
//! the node's file descriptors.
//!
//! Slow connections must not keep a liveness probe from reaching `/healthz`. So when many are open, a new connection
//! evicts the oldest connection from the address with the most connections.
//!
//! With `chronik.console.tls.listener` the port also accepts TLS, which is detected by a connection's first byte. So
//! plaintext probes and scrapes keep working.

use std::cmp::Reverse;
use std::io::{self, ErrorKind, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Context as _, Result};
use chronik_broker::Node;
use chronik_config::{ClientAuth, TlsConfig};
use chronik_net::material::Material;
use chronik_net::transport::Tls;
use chronik_rest::Stream;
use chronik_runtime::wait::run_until;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, Sleep};

use crate::listener::registry_listener;

/// The type of the TLS record with which a handshake begins.
const TLS_HANDSHAKE: u8 = 22;
/// With more open connections than this, each new connection evicts another.
const OPEN_MAX: usize = 48;
/// The hard limit, which includes evicted connections whose handlers have not finished yet.
const CONNECTIONS_MAX: usize = 64;
/// A connection that sends nothing for this long is closed.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The pause after a failed accept, as when the process has run out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An HTTP listener with a connection limit and eviction.
pub(crate) struct PageListener {
    listener: TcpListener,
    permits: Arc<Semaphore>,
    /// The open connections, oldest first. Dropping a sender closes its connection.
    open: Vec<(IpAddr, oneshot::Sender<()>)>,
}

impl PageListener {
    pub(crate) fn new(listener: TcpListener) -> PageListener {
        PageListener { listener, permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)), open: Vec::new() }
    }

    fn evict_if_full(&mut self) {
        self.open.retain(|(_, closer)| !closer.is_closed());
        if self.open.len() > OPEN_MAX {
            let count = |of: IpAddr| self.open.iter().filter(|(address, _)| *address == of).count();
            let evicted = (0..self.open.len()).min_by_key(|at| Reverse(count(self.open[*at].0)));
            self.open.remove(evicted.expect("there are connections"));
        }
    }

    pub(crate) async fn accept(&mut self) -> (HttpConnection<TcpStream>, IpAddr) {
        let permit = Arc::clone(&self.permits).acquire_owned().await.expect("nobody closes the semaphore");
        let (stream, address) = loop {
            match self.listener.accept().await {
                Ok(accepted) => break accepted,
                Err(error) => tracing::debug!(%error, "the HTTP port could not accept a connection"),
            }
            tokio::time::sleep(ACCEPT_PAUSE).await;
        };
        // On a dual-stack socket, an IPv4 client has an IPv4-mapped IPv6 address. Convert it back.
        let address = address.ip().to_canonical();
        let (closer, evicted) = oneshot::channel();
        self.open.push((address, closer));
        self.evict_if_full();
        let silence = Box::pin(tokio::time::sleep(SILENCE_MAX));
        (HttpConnection { stream, silence, evicted, permit }, address)
    }
}

/// The key store of the listener whose TLS keys the console uses. It is reloaded in the same way as for that listener.
pub(crate) struct ConsoleKeys {
    node: Arc<Node>,
    listener: Arc<str>,
    material: Material<ServerConfig>,
}

impl ConsoleKeys {
    /// Returns `None` if the console has no TLS.
    pub(crate) fn of(node: &Arc<Node>) -> Option<ConsoleKeys> {
        let listener = Arc::clone(&node.options().console_tls_endpoint()?.listener);
        Some(ConsoleKeys { node: Arc::clone(node), material: Material::new(&listener, false), listener })
    }

    fn current(&self) -> Result<Arc<ServerConfig>> {
        let config = self.node.config();
        let lender = config.security.listener(&self.listener).context("the listener was removed")?;
        self.material.current(&TlsConfig { client_auth: ClientAuth::None, ..lender.tls.clone() })
    }
}

/// An HTTP connection that fails when it is evicted or stays idle.
pub(crate) struct HttpConnection<S> {
    stream: S,
    silence: Pin<Box<Sleep>>,
    evicted: oneshot::Receiver<()>,
    permit: OwnedSemaphorePermit,
}

impl HttpConnection<TcpStream> {
    /// Performs the TLS handshake, if there are keys and the client begins one. Returns the stream, and whether it uses
    /// TLS.
    pub(crate) async fn negotiate(self, keys: Option<&ConsoleKeys>) -> Result<(Box<dyn Stream>, bool)> {
        let Some(keys) = keys else { return Ok((Box::new(self), false)) };
        let HttpConnection { stream, mut silence, mut evicted, permit } = self;
        let handshake = async move {
            let mut first = [0];
            stream.peek(&mut first).await?;
            let has_tls = first == [TLS_HANDSHAKE];
            let stream: Box<dyn Stream> = if has_tls {
                Box::new(registry_listener::Stream::new(Tls::accept(stream, keys.current()?).await?))
            } else {
                Box::new(stream)
            };
            anyhow::Ok((stream, has_tls))
        };
        let outcome = run_until(Box::pin(handshake), run_until(&mut evicted, &mut silence)).await;
        let (stream, has_tls) = outcome.context("the connection was evicted, or stayed idle")??;
        Ok((Box::new(HttpConnection { stream, silence, evicted, permit }), has_tls))
    }
}

impl<S> HttpConnection<S> {
    /// Fails if the connection was evicted. Otherwise registers the task to be woken on eviction.
    fn check_open(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.evicted.is_terminated() || Pin::new(&mut self.evicted).poll(cx).is_ready() {
            return Err(ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

impl<S: Stream> AsyncRead for HttpConnection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        if let Poll::Ready(read) = Pin::new(&mut self.stream).poll_read(cx, into) {
            self.silence.as_mut().reset(Instant::now() + SILENCE_MAX);
            return Poll::Ready(read);
        }
        self.silence.as_mut().poll(cx).map(|()| Err(ErrorKind::TimedOut.into()))
    }
}

impl<S: Stream> AsyncWrite for HttpConnection<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check_open(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
