//! Outgoing connections to other nodes: one socket each, with any number of frames in flight.
//!
//! A peer that disappears silently (a pulled cable, a frozen host) is detected by the kernel: data that stays
//! unacknowledged for [`UNACKNOWLEDGED_MAX`] breaks the connection. A process that exits resets its connections.
//!
//! If the peer's listener uses SASL, the link authenticates, and re-authenticates before each session expires. Frames
//! sent in the meantime are held until the login completes.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use anyhow::Context as _;
use arc_swap::ArcSwap;
use bytes::Bytes;
use chronik_config::{BrokerConfig, ListenerSecurity, NodeConfig, SecurityConfig};
use chronik_net::kerberos::OwnTickets;
use chronik_net::login::{self, Login, Next};
use chronik_net::names;
use chronik_net::own_token::OwnToken;
use chronik_runtime::env::{ConnectionError, Destination, Link};
use chronik_wire::client::correlation_id;
use chronik_wire::frame::Splitter;
use rustls::ClientConfig;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::material::Material;
use super::outbox::Outbox;
use super::spare_buffers::{Incoming, SpareBuffers};
use super::tickets::Tickets;
use super::transport::{Tls, Transport};

/// The largest accepted response. An honest peer's response is bounded by the request; this limits the memory that a
/// faulty one can claim.
const FRAME_BYTES_MAX: usize = 256 << 20;
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(10);
/// The `client.id` of login requests.
const CLIENT_ID: &str = "chronik";

/// Connects to other nodes, using the current security settings for their listeners.
pub(crate) struct Connector {
    in_force: Arc<ArcSwap<BrokerConfig>>,
    to_brokers: Credentials,
    to_controllers: Credentials,
}

/// The TLS keys, OAuth token and Kerberos tickets that this node uses for one of its peers' listeners.
struct Credentials {
    tls: Material<ClientConfig>,
    token: Option<Arc<OwnToken>>,
    tickets: Tickets,
}

type ListenerOf = fn(&SecurityConfig) -> Option<&Arc<ListenerSecurity>>;

impl Credentials {
    fn new(in_force: &Arc<ArcSwap<BrokerConfig>>, listener: ListenerOf, whose: &str) -> Credentials {
        let in_force = Arc::clone(in_force);
        let settings = move || listener(&in_force.load().security).cloned();
        let token = OwnToken::start(settings.clone());
        if let Some(Err(error)) = token.as_deref().map(OwnToken::current) {
            tracing::warn!(error = format!("{error:#}"), "this node cannot log in at {whose} listener");
        }
        Credentials {
            tls: Material::new(&whose.into(), true),
            token,
            tickets: Tickets::new(Arc::new(settings)),
        }
    }
}

impl Connector {
    /// Creates the connector. Blocks while tokens or a ticket are fetched, if any are needed.
    ///
    /// # Errors
    /// The controllers require a token or a Kerberos login, and that fails. This is fatal because a voter with an empty
    /// disk would otherwise consider all controllers unreachable, and join later without having asked whether they
    /// already know it ([`chronik_broker::check_may_format`]). The only controller needs no Kerberos login to start.
    pub(crate) fn new(node: &NodeConfig, in_force: Arc<ArcSwap<BrokerConfig>>) -> anyhow::Result<Connector> {
        let to_controllers = Credentials::new(&in_force, SecurityConfig::of_controllers, "the controllers'");
        to_controllers
            .token
            .as_deref()
            .map(OwnToken::current)
            .transpose()
            .context("log in to the controllers")?;
        // Unusable settings are left to the validation, because GSSAPI is the default.
        if let Some(listener) = in_force.load_full().security.of_controllers()
            && !node.is_only_controller()
            && OwnTickets::is_needed(listener)
            && OwnTickets::check(&listener.sasl).is_ok()
        {
            to_controllers.tickets.own.log_in(&listener.sasl).context("log in to the controllers")?;
        }
        let to_brokers = Credentials::new(&in_force, SecurityConfig::of_brokers, "the brokers'");
        Ok(Connector { in_force, to_brokers, to_controllers })
    }

    /// Connects to a node, with TLS and SASL if its listener requires them.
    ///
    /// # Errors
    /// The host cannot be resolved, rejects the connection, or fails certificate verification.
    pub(crate) async fn connect(
        &self,
        host: String,
        port: u16,
        to: Destination,
    ) -> Result<Box<dyn Link>, ConnectionError> {
        let stream = open(&host, port).await?;
        let config = self.in_force.load_full();
        let (security, own) = match to {
            Destination::Port => (None, &self.to_brokers),
            Destination::Broker => (config.security.of_brokers(), &self.to_brokers),
            Destination::Controller => (config.security.of_controllers(), &self.to_controllers),
        };
        let Some(security) = security else { return Ok(Box::new(Socket::new(stream))) };
        if !security.protocol.has_tls() {
            return log_in(Socket::new(stream), security, own, host).await;
        }
        let config = own.tls.current(&security.tls).map_err(|error| unusable(&error))?;
        let handshake_result = Tls::connect(stream, config, &host).await;
        let tls =
            handshake_result.map_err(|error| broken(&error, &format!("begin TLS with {host}:{port}")))?;
        log_in(Socket::new(tls), security, own, host).await
    }
}

async fn open(host: &str, port: u16) -> Result<TcpStream, ConnectionError> {
    let addresses = names::look_up_async(host, port).await;
    let addresses = addresses.map_err(|error| broken(&error, &format!("look up {host}")))?;
    let stream = TcpStream::connect(&addresses[..]).await;
    let stream = stream.map_err(|error| broken(&error, &format!("connect to {host}:{port}")))?;
    let set = stream.set_nodelay(true);
    let set = set.and_then(|()| SockRef::from(&stream).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX)));
    set.map_err(|error| broken(&error, "set up the socket"))?;
    Ok(stream)
}

/// Authenticates with SASL, if the peer's listener requires it.
async fn log_in<T: Transport + Send + 'static>(
    mut socket: Socket<T>,
    security: &Arc<ListenerSecurity>,
    own: &Credentials,
    host: String,
) -> Result<Box<dyn Link>, ConnectionError> {
    if security.protocol.has_sasl() {
        if OwnTickets::is_needed(security) {
            own.tickets.obtain(security, &host).await.map_err(|error| unusable(&format!("{error:#}")))?;
        }
        let mut session = Session::new(Arc::clone(security), own, host);
        session.begin(&mut socket.outgoing)?;
        socket.session = Some(Box::new(session));
        poll_fn(|cx| {
            let received = socket.poll_receive(cx);
            match received {
                Poll::Ready(Err(broken)) => Poll::Ready(Err(broken)),
                Poll::Ready(Ok(_)) => Poll::Ready(Err(unusable(&"a response to no request"))),
                Poll::Pending if socket.is_logging_in() => Poll::Pending,
                Poll::Pending => Poll::Ready(Ok(())),
            }
        })
        .await?;
    }
    Ok(Box::new(socket))
}

fn broken(error: &io::Error, what: &str) -> ConnectionError {
    let gone = matches!(
        error.kind(),
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    );
    ConnectionError { gone, reason: format!("{what}: {error}") }
}

/// Returns an error for a peer that is running but cannot be used.
fn unusable(reason: &impl ToString) -> ConnectionError {
    ConnectionError { gone: false, reason: reason.to_string() }
}

/// The read buffers of all links.
static SPARES: LazyLock<Arc<SpareBuffers>> = LazyLock::new(Arc::default);

struct Socket<T> {
    transport: T,
    splitter: Splitter,
    incoming: Incoming,
    outgoing: Outbox,
    session: Option<Box<Session>>,
}

/// The SASL state of a link.
struct Session {
    security: Arc<ListenerSecurity>,
    token: Option<Arc<OwnToken>>,
    tickets: Arc<OwnTickets>,
    /// The peer's host name, which selects the ticket.
    host: String,
    /// The login in progress.
    login: Option<Login>,
    /// When to re-authenticate.
    renew: Option<Instant>,
    /// Frames held back until the login completes.
    held: Vec<Bytes>,
}

impl Session {
    fn new(security: Arc<ListenerSecurity>, own: &Credentials, host: String) -> Session {
        let (token, tickets) = (own.token.clone(), Arc::clone(&own.tickets.own));
        Session { security, token, tickets, host, login: None, renew: None, held: Vec::new() }
    }

    fn begin(&mut self, outgoing: &mut Outbox) -> Result<(), ConnectionError> {
        let ticket = self.tickets.held(&self.host);
        let begun = Login::begin(&self.security.sasl, self.token.as_deref(), ticket.as_ref(), CLIENT_ID);
        let (login, frame) = begun.map_err(|error| unusable(&format!("log in: {error:#}")))?;
        outgoing.push(frame);
        self.login = Some(login);
        Ok(())
    }

    /// Handles a response to the login in progress.
    fn step(&mut self, frame: Bytes, outgoing: &mut Outbox) -> Result<(), ConnectionError> {
        let Some(login) = &mut self.login else { return Ok(()) };
        let next = login.step(frame).inspect_err(|_| self.tickets.refused(&self.host));
        match next.map_err(|error| unusable(&format!("log in: {error:#}")))? {
            Next::Send(frame) => outgoing.push(frame),
            Next::Done(renew_after) => {
                self.login = None;
                self.renew = renew_after.map(|after| Instant::now() + after);
                self.held.drain(..).for_each(|frame| outgoing.push(frame));
            }
        }
        Ok(())
    }

    /// Starts re-authentication if it is due. Returns whether a login is in progress, in which case frames must be
    /// held.
    fn check_login(&mut self, outgoing: &mut Outbox) -> bool {
        let is_due = self.login.is_none() && self.renew.is_some_and(|renew| renew <= Instant::now());
        if is_due && let Err(error) = self.begin(outgoing) {
            // The peer will close the connection, and the next connection attempt reports the cause.
            tracing::warn!(%error, "the login to another node cannot be renewed");
            self.renew = None;
        }
        self.login.is_some()
    }
}

impl<T: Transport> Socket<T> {
    fn new(transport: T) -> Socket<T> {
        Socket {
            transport,
            splitter: Splitter::new(FRAME_BYTES_MAX),
            incoming: Incoming::new(Arc::clone(&SPARES)),
            outgoing: Outbox::default(),
            session: None,
        }
    }

    fn is_logging_in(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.login.is_some())
    }

    /// Writes pending output and reads the next frame, whether it is for the login or for the caller.
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
        loop {
            if let Err(error) = self.transport.write(&mut self.outgoing, cx) {
                return Poll::Ready(Err(broken(&error, "write")));
            }
            match self.splitter.next(&mut self.incoming.bytes) {
                Ok(Some(frame)) => {
                    self.incoming.cut(frame.len());
                    return Poll::Ready(Ok(frame));
                }
                Ok(None) => {}
                Err(error) => return Poll::Ready(Err(unusable(&error))),
            }
            self.incoming.take_spare();
            self.splitter.reserve(&mut self.incoming.bytes);
            let Poll::Ready(read) = self.transport.poll_read(&mut self.incoming.bytes, cx) else {
                self.incoming.give_back();
                return Poll::Pending;
            };
            match read {
                Ok(0) => {
                    let reason = "closed by the peer".to_owned();
                    return Poll::Ready(Err(ConnectionError { gone: true, reason }));
                }
                Ok(_) => {}
                Err(error) => return Poll::Ready(Err(broken(&error, "read"))),
            }
        }
    }
}

impl<T: Transport + Send> Link for Socket<T> {
    fn send(&mut self, frame: Bytes) {
        if let Some(session) = &mut self.session
            && session.check_login(&mut self.outgoing)
        {
            session.held.push(frame);
        } else {
            self.outgoing.push(frame);
        }
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
        loop {
            let frame = match ready!(self.poll_frame(cx)) {
                Ok(frame) => frame,
                // A peer closes the connection after rejecting a login, so this does not mean that it is down.
                Err(broken) if self.is_logging_in() => {
                    return Poll::Ready(Err(ConnectionError { gone: false, ..broken }));
                }
                Err(broken) => return Poll::Ready(Err(broken)),
            };
            match &mut self.session {
                Some(session) if correlation_id(&frame) == Some(login::CORRELATION_ID) => {
                    session.step(frame, &mut self.outgoing)?;
                }
                _ => return Poll::Ready(Ok(frame)),
            }
        }
    }
}
