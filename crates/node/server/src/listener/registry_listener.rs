//! The HTTP port of the schema registry, and of the API that produces and reads records.
//!
//! It uses the TLS and authentication settings of one of the broker's listeners, and shares the connection limits of
//! those listeners. `chronik.registry.security.listener` selects the listener. By default, a listener that
//! authenticates is preferred, so that this port does not bypass authentication, and then a client listener is
//! preferred to the inter-broker listener.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use chronik_config::{BrokerConfig, Endpoint, NodeConfig};
use chronik_net::outbox::Outbox;
use chronik_net::transport::Transport;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

const READ_BYTES: usize = 8 << 10;
/// The most bytes that one write accepts. With this many bytes buffered, a write first waits for a flush.
const WRITE_BYTES: usize = 64 << 10;
/// A client that reads nothing of a pending response for this long is disconnected.
const STALLED_MAX: Duration = Duration::from_secs(30);

/// Returns the registry's address, with the name and protocol of the listener whose security it uses. `None`
/// if the node serves no registry.
///
/// # Errors
/// `chronik.registry.security.listener` is not the name of a broker listener.
pub(crate) fn endpoint(node: &NodeConfig, now: &BrokerConfig) -> anyhow::Result<Option<Endpoint>> {
    if !node.is_broker {
        return Ok(None);
    }
    let Some(registry) = &node.registry else { return Ok(None) };
    let is_named =
        |own: &&Endpoint| registry.security_listener.as_ref().is_none_or(|name| *name == own.listener);
    let authenticates = |own: &Endpoint| own.protocol.has_sasl() || now.security.requires_certificate(own);
    let rank = |own: &&Endpoint| {
        (!authenticates(own), own.listener == node.listeners.inter_broker, !own.protocol.has_tls())
    };
    let lender = node.listeners.broker.iter().filter(is_named).min_by_key(rank);
    let lender = lender
        .context("chronik.registry.security.listener must be the name of one of the broker's listeners")?;
    let (host, port) = registry.address.clone();
    Ok(Some(Endpoint { host, port, ..lender.clone() }))
}

/// Adapts a [`Transport`] to the `AsyncRead` and `AsyncWrite` that hyper needs.
pub(crate) struct Stream<T> {
    transport: T,
    input: BytesMut,
    output: Outbox,
    stalled: Option<Pin<Box<Sleep>>>,
}

impl<T> Stream<T> {
    pub(crate) fn new(transport: T) -> Stream<T> {
        Stream { transport, input: BytesMut::new(), output: Outbox::default(), stalled: None }
    }
}

impl<T: Transport> Stream<T> {
    /// Reads ahead, and fails if that shows that the client has closed the connection.
    ///
    /// hyper stops reading once it has buffered the start of the next request, so it would not notice a disconnect and
    /// would keep working. It does flush whenever its task is woken, so `poll_flush` calls this method.
    fn check_open(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.input.len() >= READ_BYTES {
            return Ok(());
        }
        self.input.reserve(READ_BYTES);
        match self.transport.poll_read(&mut self.input, cx)? {
            Poll::Ready(0) => return Err(ErrorKind::ConnectionAborted.into()),
            // Wake the task, because hyper may be waiting for the bytes that were just read.
            Poll::Ready(_) => cx.waker().wake_by_ref(),
            Poll::Pending => {}
        }
        Ok(())
    }
}

impl<T: Transport + Unpin> AsyncRead for Stream<T> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Stream { transport, input, .. } = self.get_mut();
        if input.is_empty() {
            input.reserve(READ_BYTES);
            ready!(transport.poll_read(input, cx))?;
        }
        into.put_slice(&input.split_to(input.len().min(into.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl<T: Transport + Unpin> AsyncWrite for Stream<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.output.bytes() >= WRITE_BYTES {
            ready!(self.as_mut().poll_flush(cx))?;
        }
        let taken = &bytes[..bytes.len().min(WRITE_BYTES)];
        self.output.push(Bytes::copy_from_slice(taken));
        Poll::Ready(Ok(taken.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.output.is_empty() && !self.transport.has_buffered_output() {
            return Poll::Ready(self.check_open(cx));
        }
        let Stream { transport, output, stalled, .. } = self.get_mut();
        if transport.write(output, cx)? > 0 {
            *stalled = None;
        }
        if output.is_empty() && !transport.has_buffered_output() {
            return Poll::Ready(Ok(()));
        }
        let timer = stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep(STALLED_MAX)));
        timer.as_mut().poll(cx).map(|()| Err(ErrorKind::TimedOut.into()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}
