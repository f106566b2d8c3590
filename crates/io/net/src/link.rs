//! An outgoing connection: one socket, with any number of frames in flight.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_runtime::env::{ConnectionError, Hangup, Link, Stage};
use chronik_wire::frame::Splitter;
use socket2::SockRef;
use tokio::net::{TcpSocket, TcpStream};

use crate::names;
use crate::outbox::Outbox;
use crate::spare_buffers::{Incoming, SpareBuffers};
use crate::tcp::{self, Meter};
use crate::transport::Transport;

/// The largest accepted response. An honest peer's response is bounded by the request; this limits the memory that a
/// faulty peer can claim. For example, the first bytes of an HTTP response parse as a length of about a gigabyte.
pub(crate) const FRAME_BYTES_MAX: usize = 256 << 20;
/// The start of a TLS alert record (version 3.x), which a TLS listener sends to a plaintext client.
const TLS_ALERT: &[u8] = &[0x15, 3];

/// The read buffers of all links.
static SPARES: LazyLock<Arc<SpareBuffers>> = LazyLock::new(Arc::default);

/// Connects to the first of a host's addresses that accepts. Without `receive_bytes`, the system sizes the receive
/// buffer.
///
/// # Errors
/// The host cannot be resolved or reached, or it refuses.
pub async fn open(host: &str, port: u16, receive_bytes: Option<u32>) -> Result<TcpStream, ConnectionError> {
    open_within(host, port, receive_bytes, Duration::MAX)
        .await
        .map_err(|error| broken(Stage::Connect, &error))
}

/// Like [`open`], but tries each address for `timeout` at most, so that an address that drops packets does not keep the
/// others from being tried.
pub(crate) async fn open_within(
    host: &str,
    port: u16,
    receive_bytes: Option<u32>,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let mut last = io::Error::new(ErrorKind::NotFound, "the name has no address");
    for address in names::look_up_async(host, port).await? {
        match tokio::time::timeout(timeout, connect(address, receive_bytes)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last = error,
            Err(_) => last = io::Error::new(ErrorKind::TimedOut, "connection timed out"),
        }
    }
    Err(last)
}

async fn connect(address: SocketAddr, receive_bytes: Option<u32>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_nodelay(true)?;
    tcp::keep_alive(&SockRef::from(&socket))?;
    // The TCP window scale is negotiated in the handshake, so set the buffer size before connecting.
    if let Some(bytes) = receive_bytes {
        socket.set_recv_buffer_size(bytes)?;
    }
    socket.connect(address).await
}

/// Returns a link over an open transport.
pub fn over(transport: impl Transport + Send + 'static) -> Box<dyn Link> {
    limited(transport, FRAME_BYTES_MAX, None)
}

/// Like [`over`], with another limit for the size of a response.
pub(crate) fn limited(
    transport: impl Transport + Send + 'static,
    frame_bytes_max: usize,
    meter: Option<Meter>,
) -> Box<dyn Link> {
    Box::new(Socket {
        transport,
        splitter: Splitter::new(frame_bytes_max),
        incoming: Incoming::new(Arc::clone(&SPARES)),
        outgoing: Outbox::default(),
        meter,
    })
}

/// Converts a socket error. A refused, reset or broken connection gets `Hangup::Reset`, a sign that the peer exited.
pub fn broken(stage: Stage, error: &io::Error) -> ConnectionError {
    let is_reset = matches!(
        error.kind(),
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    );
    ConnectionError { stage, hangup: is_reset.then_some(Hangup::Reset), reason: error.to_string() }
}

struct Socket<T> {
    transport: T,
    splitter: Splitter,
    incoming: Incoming,
    outgoing: Outbox,
    meter: Option<Meter>,
}

impl<T: Transport + Send> Link for Socket<T> {
    fn send(&mut self, frame: Bytes) {
        self.outgoing.push(frame);
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
        loop {
            self.transport.write(&mut self.outgoing, cx).map_err(|error| broken(Stage::Transfer, &error))?;
            match self.splitter.next(&mut self.incoming.bytes) {
                Ok(Some(frame)) => {
                    self.incoming.cut(frame.len());
                    return Poll::Ready(Ok(frame));
                }
                Ok(None) => {}
                Err(_) if self.incoming.bytes.starts_with(TLS_ALERT) => {
                    let reason = "the listener uses TLS: set security.protocol=SSL or SASL_SSL";
                    return Poll::Ready(Err(ConnectionError::new(Stage::Parse, reason)));
                }
                Err(error) => return Poll::Ready(Err(ConnectionError::new(Stage::Parse, error))),
            }
            self.incoming.take_spare();
            self.splitter.reserve(&mut self.incoming.bytes);
            let Poll::Ready(read) = self.transport.poll_read(&mut self.incoming.bytes, cx) else {
                if !self.incoming.bytes.is_empty()
                    && let Some(meter) = &mut self.meter
                {
                    meter.note_wait();
                }
                self.incoming.give_back();
                return Poll::Pending;
            };
            // With TLS 1.3, a rejection of our certificate arrives after the handshake, as `InvalidData`. It is not
            // transient, so do not report it as a transfer error.
            let failed = |error: io::Error| {
                let is_invalid = error.kind() == ErrorKind::InvalidData;
                broken(if is_invalid { Stage::Parse } else { Stage::Transfer }, &error)
            };
            let count = read.map_err(failed)?;
            if let Some(meter) = &mut self.meter {
                meter.note_read(count, self.transport.socket());
            }
            if count == 0 {
                return Poll::Ready(Err(ConnectionError::hung_up(
                    Stage::Transfer,
                    Hangup::Closed,
                    "closed by the peer",
                )));
            }
        }
    }
}
