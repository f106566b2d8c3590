//! A connection to one broker: framing, headers and API version negotiation.
//!
//! Responses arrive in request order, so the correlation id is only verified, never looked up. The owner must drop a
//! connection after a call has failed halfway.
//!
//! If the listener uses SASL, the connection authenticates before its first request and re-authenticates before its
//! session expires.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use chronik_types::ErrorCode;
use chronik_wire::client::{
    NEGOTIATION_VERSION, PeerVersions, api_versions_request, correlation_id, decode_response, encode_request,
};
use chronik_wire::frame::{STEP, Splitter};
use chronik_wire::messages::RequestMessage;

use super::security::CLIENT_ID;
use super::{Address, Error, Security};
use chronik_net::login::Next;
use chronik_net::names;
use chronik_net::stream::Stream;

/// The longest connect timeout. A host that is up accepts or refuses a connection immediately.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// A longer response cannot be from Kafka. (The first bytes of an HTTP response decode to a length of about a
/// gigabyte.)
const RESPONSE_BYTES_MAX: usize = 512 << 20;
/// The start of a TLS alert record (version 3.x), which a TLS listener sends to a plaintext client.
const TLS_ALERT: &[u8] = &[0x15, 3];
const WITH_TLS: &str = "the listener uses TLS: set security.protocol=SSL or SASL_SSL in --command-config";
const CLOSED: &str = "the broker closed it; see the broker's log";

/// A connection with its negotiated versions.
pub struct Connection {
    address: Address,
    stream: Stream,
    security: Option<Security>,
    /// When to re-authenticate.
    renew: Option<Instant>,
    timeout: Duration,
    next_correlation_id: i32,
    offered: PeerVersions,
}

impl Connection {
    /// Connects, asks for the broker's API versions, and logs in if the protocol uses SASL.
    pub fn open(address: &Address, timeout: Duration, security: Option<&Security>) -> Result<Self, Error> {
        let socket = connect(address, timeout.min(CONNECT_TIMEOUT_MAX))
            .map_err(|cause| Error::Connect { address: address.clone(), cause })?;
        let stream = match security.and_then(|security| security.tls.clone()) {
            Some(tls) => socket
                .set_read_timeout(Some(timeout))
                .and_then(|()| Stream::with_tls(socket, tls, &address.host))
                .map_err(|cause| Error::Tls { address: address.clone(), cause })?,
            None => Stream::Plain(socket),
        };
        Self::over(stream, address.clone(), timeout, security)
    }

    /// Negotiates versions and authenticates over a stream that is already open.
    pub fn over(
        stream: Stream,
        address: Address,
        timeout: Duration,
        security: Option<&Security>,
    ) -> Result<Self, Error> {
        let mut connection = Self {
            address,
            stream,
            security: security.cloned(),
            renew: None,
            timeout,
            next_correlation_id: 0,
            offered: PeerVersions::default(),
        };
        connection.offered = connection.negotiate(timeout)?;
        connection.log_in()?;
        Ok(connection)
    }

    /// Authenticates, if the security protocol uses SASL.
    fn log_in(&mut self) -> Result<(), Error> {
        self.renew = None;
        let Some(security) = self.security.clone().filter(|security| security.protocol.has_sasl()) else {
            return Ok(());
        };
        let address = self.address.clone();
        let refused = |error: anyhow::Error| Error::Login {
            address,
            reason: format!("{error:#}"),
            lacks_mechanism: error.is::<chronik_net::login::NotEnabled>(),
        };
        let (mut login, mut frame) = security.begin_login(&self.address).map_err(refused.clone())?;
        loop {
            self.write(&frame)?;
            let answer = self.receive_frame(self.timeout)?;
            match login
                .step(answer)
                .inspect_err(|_| security.refused(&self.address))
                .map_err(refused.clone())?
            {
                Next::Send(next) => frame = next,
                Next::Done(renew_after) => {
                    self.renew = renew_after.map(|after| Instant::now() + after);
                    return Ok(());
                }
            }
        }
    }

    /// Sends a request and waits for the response. `build` receives the newest version that both sides support, capped
    /// at `version_max`.
    pub fn call<R: RequestMessage>(
        &mut self,
        version_max: i16,
        timeout: Duration,
        build: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, Error> {
        self.renew_login()?;
        let version = self.version::<R>(version_max)?;
        let id = self.send(&build(version), version)?;
        let frame = self.receive_response(id, timeout)?;
        Ok(decode_response::<R>(version, frame).map_err(|error| self.malformed(error))?.1)
    }

    /// Sends a request that gets no response.
    pub fn post<R: RequestMessage>(
        &mut self,
        version_max: i16,
        build: impl FnOnce(i16) -> R,
    ) -> Result<(), Error> {
        self.renew_login()?;
        let version = self.version::<R>(version_max)?;
        self.send(&build(version), version).map(|_| ())
    }

    fn renew_login(&mut self) -> Result<(), Error> {
        if self.renew.is_some_and(|renew| renew <= Instant::now()) { self.log_in() } else { Ok(()) }
    }

    fn version<R: RequestMessage>(&self, version_max: i16) -> Result<i16, Error> {
        let (oldest, newest) = (R::VERSIONS.min, R::VERSIONS.max.min(version_max));
        if let Some(version) = self.offered.choose(R::KEY, (oldest, newest)) {
            return Ok(version);
        }
        let api = R::API.to_owned();
        if !self.offered.offers(R::KEY) && self.offered.offers(chronik_wire::ApiKey::Vote.key()) {
            return Err(Error::Controller { address: self.address.clone(), api });
        }
        let spoken = format!("versions {oldest} to {newest}");
        Err(Error::Unsupported { address: self.address.clone(), api, spoken })
    }

    fn negotiate(&mut self, timeout: Duration) -> Result<PeerVersions, Error> {
        let id = self.send(&api_versions_request(), NEGOTIATION_VERSION)?;
        let frame = self.receive_response(id, timeout)?;
        let (code, offered) = PeerVersions::decode(frame).map_err(|error| self.malformed(error))?;
        if code != ErrorCode::UnsupportedVersion {
            Error::check(format!("ApiVersions of {}", self.address), code, None)?;
        }
        Ok(offered)
    }

    fn send<R: RequestMessage>(&mut self, request: &R, version: i16) -> Result<i32, Error> {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1);
        let frame = encode_request(version, id, CLIENT_ID, request)
            .map_err(|error| Error::Unsendable { reason: error.to_string() })?;
        self.write(&frame)?;
        Ok(id)
    }

    fn write(&mut self, frame: &[u8]) -> Result<(), Error> {
        let written = self.stream.write_all(frame).and_then(|()| self.stream.flush());
        written.map_err(|cause| self.lost(cause))
    }

    /// Reads the next response frame, without its length prefix.
    fn receive_frame(&mut self, timeout: Duration) -> Result<Bytes, Error> {
        // Allow an extra second, so that a long poll that uses the whole timeout is not mistaken for an unresponsive
        // broker.
        let read_timeout = timeout + Duration::from_secs(1);
        self.stream.socket().set_read_timeout(Some(read_timeout)).map_err(|cause| self.lost(cause))?;
        self.read_frame().map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                Error::Silent { address: self.address.clone(), seconds: read_timeout.as_secs() }
            }
            io::ErrorKind::InvalidData => self.malformed(error),
            _ => self.lost(error),
        })
    }

    fn receive_response(&mut self, id: i32, timeout: Duration) -> Result<Bytes, Error> {
        let frame = self.receive_frame(timeout)?;
        match correlation_id(&frame).filter(|answered| *answered != id) {
            Some(answered) => Err(self.malformed(format!("expected correlation id {id}, got {answered}"))),
            None => Ok(frame),
        }
    }

    /// Reads one frame and nothing beyond it.
    fn read_frame(&mut self) -> io::Result<Bytes> {
        let (splitter, mut buffer) = (Splitter::new(RESPONSE_BYTES_MAX), BytesMut::new());
        loop {
            let filled = buffer.len();
            buffer.resize((4 + splitter.announced(&buffer)).min(filled + STEP), 0);
            self.stream.read_exact(&mut buffer[filled..])?;
            let frame = if buffer.starts_with(TLS_ALERT) {
                Err(WITH_TLS)
            } else {
                splitter.next(&mut buffer).map_err(|_| "invalid response length")
            };
            if let Some(frame) = frame.map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))? {
                return Ok(frame);
            }
        }
    }

    fn lost(&self, cause: io::Error) -> Error {
        // The library's own message ("failed to fill whole buffer") does not help a user.
        let has_sasl = self.security.as_ref().is_some_and(|security| security.protocol.has_sasl());
        let cause = match cause.kind() {
            io::ErrorKind::UnexpectedEof if has_sasl => io::Error::new(cause.kind(), CLOSED),
            io::ErrorKind::UnexpectedEof => io::Error::new(
                cause.kind(),
                format!("{CLOSED}; if the listener needs a login, give one with --command-config"),
            ),
            _ => cause,
        };
        Error::Lost { address: self.address.clone(), cause }
    }

    fn malformed(&self, reason: impl ToString) -> Error {
        Error::Malformed { address: self.address.clone(), reason: reason.to_string() }
    }
}

/// Tries every address that the host resolves to, so that `localhost` works with both IPv4 and IPv6.
fn connect(address: &Address, timeout: Duration) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for target in names::look_up(&address.host, address.port)? {
        match TcpStream::connect_timeout(&target, timeout) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                stream.set_write_timeout(Some(timeout.max(CONNECT_TIMEOUT_MAX)))?;
                return Ok(stream);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}
