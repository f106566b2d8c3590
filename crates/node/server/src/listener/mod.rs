//! Binds listeners and accepts connections. Sockets are bound before the node starts, so that port 0 becomes a real
//! port, and are served once the node is up.
//!
//! `max.connections`, `max.connections.per.ip` (with overrides) and `max.connection.creation.rate` are enforced here.
//! As in Kafka, new connections wait in the backlog at a node-wide limit, and are closed immediately above their
//! address's limit. Controller listeners are counted separately, and they and a dedicated inter-broker listener are
//! exempt from the node-wide limits. Otherwise clients could lock other nodes out, and without a quorum nobody could
//! raise the limit again. A listener's own limits, such as `listener.name.NAME.max.connections`, always apply.
//!
//! When the file descriptors for connections run out, a connection that has sent no request yet, or has not logged in,
//! is closed to make room ([`NewConnections`]). If there is none, the new connection is closed immediately.

mod connection;
pub(crate) mod guard;
pub(crate) mod in_process;
pub(crate) mod intercept;
pub(crate) mod listeners;
mod low_water;
mod new_connections;
mod permits;
pub(crate) mod registry_listener;

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context;
use chronik_broker::{Identification, Node, Peer};
use chronik_config::{BrokerConfig, Endpoint, ListenerLimits, NetworkConfig};
use chronik_log::disk::is_exhausted;
use chronik_net::names;
use chronik_net::spare_buffers::SpareBuffers;
use chronik_net::stores::Stores;
use chronik_net::tcp::{self, Network};
use chronik_runtime::line_limit::LineLimit;
use chronik_runtime::tasks::Tasks;
use chronik_security::tls::Refusal;
use chronik_wire::Listener;
use parking_lot::Mutex;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::Instant;

use connection::{ConnectionLimits, Ended, serve};
use guard::{Admitted, Guard};
use intercept::{Intercepted, Interceptor};
use new_connections::{NewConnection, NewConnections};
pub(crate) use permits::wait;
use registry_listener::Stream;

/// A bound socket, and the connections accepted on it.
pub(crate) struct BoundListener {
    /// The endpoint as configured, whose port may be 0.
    pub configured: Endpoint,
    endpoint: Endpoint,
    kind: Listener,
    /// Whether this is the schema registry's HTTP port. Such a port only borrows the name and security settings of a
    /// broker listener.
    is_http: bool,
    /// The socket before [`BoundListener::listen`].
    socket: Mutex<Option<Socket>>,
    /// Moved into the accept task, so that the socket closes when that task ends.
    listener: Mutex<Option<TcpListener>>,
    guard: Guard,
    /// The number of open connections.
    open: AtomicU32,
}

impl BoundListener {
    /// Returns whether this is a broker or a controller listener.
    pub(crate) fn kind(&self) -> Listener {
        self.kind
    }

    /// Returns the number of open connections.
    pub(crate) fn connections(&self) -> u32 {
        self.open.load(Ordering::Relaxed)
    }

    /// Returns the bound endpoint, with its actual port.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Starts listening. Until now the socket was only bound, and the system refused connections to it.
    ///
    /// # Errors
    /// Another process has begun to listen on the port since it was bound.
    pub(crate) fn listen(&self, network: &NetworkConfig) -> anyhow::Result<()> {
        let socket = self.socket.lock().take().expect("it begins to listen once");
        let listener = listen_on(socket, network)
            .map_err(|error| explained(error, &self.endpoint.to_string(), "listeners"))?;
        *self.listener.lock() = Some(TcpListener::from_std(listener)?);
        Ok(())
    }

    /// Returns the key and trust stores that a new connection would use.
    pub(crate) fn stores(&self, now: &BrokerConfig) -> Option<Arc<Stores>> {
        self.guard.stores(now.security.listener(&self.endpoint.listener)?)
    }
}

/// Sockets that were bound in advance, by port, for nodes that must know each other's ports before they start.
pub type Held = HashMap<u16, std::net::TcpListener>;

/// Binds an endpoint, or takes its socket from `held`. Port 0 in `endpoint` is replaced with the port that the system
/// chose. The caller must call [`BoundListener::listen`] before serving the listener.
pub(crate) fn bind(
    endpoint: &mut Endpoint,
    kind: Listener,
    now: &BrokerConfig,
    held: &mut Held,
) -> anyhow::Result<Arc<BoundListener>> {
    bind_for("listeners", endpoint, kind, now, held).map(Arc::new)
}

/// Like [`bind`], for the port of the schema registry, which listens at once.
pub(crate) fn bind_registry(
    mut endpoint: Endpoint,
    now: &BrokerConfig,
    held: &mut Held,
) -> anyhow::Result<Arc<BoundListener>> {
    let bound = bind_for("chronik.registry.listener", &mut endpoint, Listener::Broker, now, held)?;
    bound.listen(&now.network)?;
    Ok(Arc::new(BoundListener { is_http: true, ..bound }))
}

fn bind_for(
    key: &str,
    endpoint: &mut Endpoint,
    kind: Listener,
    now: &BrokerConfig,
    held: &mut Held,
) -> anyhow::Result<BoundListener> {
    let configured = endpoint.clone();
    let guard = Guard::new(endpoint, &now.security)
        .with_context(|| format!("listener {} ({})", endpoint.listener, endpoint.protocol.name()))?;
    let socket = match held.remove(&endpoint.port) {
        Some(listener) => Socket::from(listener),
        None => {
            // Java listens on both IPv4 and IPv6 for 0.0.0.0, so the clients of a Kafka broker with this setting may be
            // using either.
            let host = if key == "listeners" && &*endpoint.host == "0.0.0.0" { "" } else { &endpoint.host };
            bind_host(host, endpoint.port, &now.network, key)?
        }
    };
    endpoint.port = socket.local_addr()?.as_socket().expect("it is a TCP socket").port();
    let endpoint = endpoint.clone();
    let socket = Mutex::new(Some(socket));
    let listener = Mutex::new(None);
    Ok(BoundListener {
        configured,
        endpoint,
        kind,
        is_http: false,
        socket,
        listener,
        guard,
        open: AtomicU32::new(0),
    })
}

/// Reserves a port for a node that is about to start. Port 0 lets the system choose.
///
/// # Errors
/// The port cannot be bound.
pub fn hold(address: Ipv4Addr, port: u16, network: &NetworkConfig) -> anyhow::Result<std::net::TcpListener> {
    Ok(listen_on(bind_socket(SocketAddr::from((address, port)), network)?, network)?)
}

/// Listens on the host's first address, or with both IPv4 and IPv6 on all interfaces if the host is empty. There is no
/// fallback to the next address, since two nodes could then both believe that they own the port. `key` names the config
/// key for error messages.
pub(crate) fn open(
    host: &str,
    port: u16,
    network: &NetworkConfig,
    key: &str,
) -> anyhow::Result<std::net::TcpListener> {
    listen_on(bind_host(host, port, network, key)?, network)
        .map_err(|error| explained(error, &format!("{host}:{port}"), key))
}

fn bind_host(host: &str, port: u16, network: &NetworkConfig, key: &str) -> anyhow::Result<Socket> {
    let address = if host.is_empty() {
        SocketAddr::new(any_address(), port)
    } else {
        let addresses = names::look_up(host, port).with_context(|| format!("look up {host} ({key})"))?;
        addresses.first().copied().with_context(|| format!("{host} has no address ({key})"))?
    };
    bind_socket(address, network)
        .map_err(|error| explained(error, &format!("{host}:{port} ({address})"), key))
}

/// Returns the wildcard address: `::`, which includes IPv4, if the machine has IPv6, and otherwise `0.0.0.0`.
fn any_address() -> IpAddr {
    let probe = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP));
    if probe.and_then(|socket| socket.set_only_v6(false)).is_ok() {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    }
}

fn explained(error: io::Error, address: &str, key: &str) -> anyhow::Error {
    let advice = match error.kind() {
        ErrorKind::AddrInUse => {
            "is another broker running there? Stop it if this node replaces it, or choose another port"
        }
        ErrorKind::PermissionDenied => "this user may not use the port, choose 1024 or higher",
        ErrorKind::AddrNotAvailable => "this machine does not have the address, choose one that it has",
        _ => "choose another address",
    };
    anyhow::Error::new(error).context(format!("listen on {address}: {advice} with --set {key}=..."))
}

/// Binds a socket that refuses connections until [`listen_on`] is called.
pub(crate) fn bind_socket(address: SocketAddr, network: &NetworkConfig) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        // Accept IPv4 too. The default for that depends on the machine's settings.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    tcp::prepare_listener(&socket, network)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

pub(crate) fn listen_on(socket: Socket, network: &NetworkConfig) -> io::Result<std::net::TcpListener> {
    socket.listen(i32::try_from(network.listen_backlog).unwrap_or(i32::MAX))?;
    Ok(socket.into())
}

/// The number of open connections, in total and per address.
#[derive(Default)]
struct Counts {
    all: u32,
    per_address: HashMap<IpAddr, u32>,
}

/// `max.connections.per.ip.overrides` by address.
#[derive(Default)]
struct Overrides {
    /// The config value that `limits` was resolved from.
    of: Vec<(Arc<str>, u32)>,
    limits: HashMap<IpAddr, u32>,
}

impl Overrides {
    fn has(&self, host: &str, limit: u32) -> bool {
        self.of.iter().any(|(of, wanted)| (&**of, *wanted) == (host, limit))
    }

    /// Applies `limit` to a host's resolved addresses, unless the override has changed in the meantime.
    fn found(&mut self, host: &str, limit: u32, addresses: &[SocketAddr]) {
        if self.has(host, limit) {
            self.limits.extend(addresses.iter().map(|address| (address.ip().to_canonical(), limit)));
        }
    }
}

/// The delay before an unresolvable host is looked up again.
const RESOLVE_RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The minimum time between warnings that a listener cannot accept connections.
const WARN_INTERVAL: Duration = Duration::from_secs(10);
/// A connection rate above this is treated as unlimited.
const RATE_MAX: u32 = 1_000_000;

/// How far the descriptor budget may be exceeded while evicted connections are still closing.
const CLOSING_MAX: usize = 16;

/// The inter-broker listener reserves `1 / RESERVED_SHARE` of the descriptor budget, up to [`RESERVED_MAX`].
const RESERVED_SHARE: usize = 8;
const RESERVED_MAX: usize = 1024;

/// Accepts connections for a group of listeners that share connection limits: either a node's broker listeners or its
/// controller listeners.
pub(crate) struct Acceptor {
    node: Arc<Node>,
    network: Arc<Network>,
    /// Serves the connections to the registry's port.
    http: Option<Arc<chronik_rest::Service>>,
    /// Sees the frames of every connection. Only the nodes of `chronik dev` have one.
    interceptor: Option<Arc<dyn Interceptor>>,
    /// The file descriptor budget for connections.
    descriptors: usize,
    /// The part of that budget that only the inter-broker listener may use.
    reserved: AtomicUsize,
    /// Whether the warning about exhausted descriptors has been logged.
    has_warned: AtomicBool,
    silent_connections: Arc<NewConnections>,
    counts: Mutex<Counts>,
    /// Notified when a connection ends.
    left: Notify,
    /// When the next connection may be accepted.
    next: Mutex<Instant>,
    overrides: Mutex<Overrides>,
    spares: Arc<SpareBuffers>,
    /// Rate-limits the log lines about rejected connections.
    closed: LineLimit,
    since: Instant,
}

impl Acceptor {
    /// Creates an acceptor for a running node, with a budget of `descriptors` connections.
    pub(crate) fn new(
        node: Arc<Node>,
        network: Arc<Network>,
        descriptors: usize,
        interceptor: Option<Arc<dyn Interceptor>>,
    ) -> Arc<Acceptor> {
        Arc::new(Acceptor {
            http: chronik_rest::Service::new(&node),
            node,
            network,
            interceptor,
            descriptors,
            reserved: AtomicUsize::new(0),
            has_warned: AtomicBool::new(false),
            silent_connections: Arc::default(),
            counts: Mutex::default(),
            left: Notify::new(),
            next: Mutex::new(Instant::now()),
            overrides: Mutex::default(),
            spares: Arc::default(),
            closed: LineLimit::default(),
            since: Instant::now(),
        })
    }

    /// Sets whether a part of the descriptors is reserved for the inter-broker listener. That only makes sense if
    /// clients use another listener.
    pub(crate) fn reserve_for_brokers(&self, reserves: bool) {
        let reserved = if reserves { (self.descriptors / RESERVED_SHARE).min(RESERVED_MAX) } else { 0 };
        self.reserved.store(reserved, Ordering::Relaxed);
    }

    /// Returns a listener's descriptor budget. A listener that is subject to the node-wide limits (`has_node_limits`,
    /// see [`Acceptor::serve`]) cannot use the reserved part.
    fn budget(&self, has_node_limits: bool) -> usize {
        self.descriptors - if has_node_limits { self.reserved.load(Ordering::Relaxed) } else { 0 }
    }

    /// Accepts connections until the future is dropped. If `has_node_limits` is set, the node-wide connection limit and
    /// creation rate apply in addition to the listener's own. `tasks` owns the connections.
    pub(crate) async fn serve(
        self: Arc<Acceptor>,
        bound: Arc<BoundListener>,
        has_node_limits: bool,
        tasks: Arc<Tasks>,
    ) {
        let listener = bound.listener.lock().take().expect("it listens, and is served once");
        if bound.is_http
            && let Some(http) = &self.http
        {
            tasks.spawn(Arc::clone(http).follow_takeover());
        }
        let mut last_warned: Option<Instant> = None;
        let own_next = Mutex::new(Instant::now());
        loop {
            self.wait_for_capacity(&bound, has_node_limits).await;
            wait_for_turn(&own_next, self.limits_of(&bound).connection_rate_max.unwrap_or(u32::MAX)).await;
            if has_node_limits {
                wait_for_turn(&self.next, self.node.config().network.connection_rate_max).await;
            }
            self.resolve_overrides();
            match listener.accept().await {
                Ok((stream, address)) => {
                    self.admit(
                        &bound,
                        &tasks,
                        stream,
                        address.ip().to_canonical(),
                        self.budget(has_node_limits),
                    );
                }
                Err(error) => {
                    // Logs cannot roll segments without file descriptors, so close the connections that have never sent
                    // a request.
                    while is_exhausted(&error) && self.silent_connections.close_oldest(Instant::now()) {}
                    if last_warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
                        tracing::warn!(listener = %bound.endpoint.listener, %error, "a connection cannot be accepted");
                        last_warned = Some(Instant::now());
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    fn limits_of(&self, bound: &BoundListener) -> ListenerLimits {
        self.node.config().network.listeners.get(&bound.endpoint.listener).copied().unwrap_or_default()
    }

    /// Resolves the hosts in `max.connections.per.ip.overrides` whenever that setting has changed. Connections never
    /// wait for DNS: a host has the general limit until it is resolved.
    fn resolve_overrides(self: &Arc<Acceptor>) {
        let wanted = &self.node.config().network.connections_per_ip_overrides;
        let mut overrides = self.overrides.lock();
        if overrides.of == *wanted {
            return;
        }
        overrides.of.clone_from(wanted);
        overrides.limits.clear();
        for (host, limit) in wanted {
            if let Ok(address) = host.parse::<IpAddr>() {
                overrides.limits.insert(address.to_canonical(), *limit);
            } else {
                self.node.tasks().spawn(Arc::clone(self).resolve_override(Arc::clone(host), *limit));
            }
        }
    }

    /// Retries resolving `host` until that succeeds or its override is changed.
    async fn resolve_override(self: Arc<Acceptor>, host: Arc<str>, limit: u32) {
        let mut has_warned = false;
        loop {
            match names::look_up_async(&host, 0).await {
                Ok(found) => return self.overrides.lock().found(&host, limit, &found),
                Err(error) if !has_warned => {
                    tracing::warn!(%host, %error, "max.connections.per.ip.overrides: the host cannot be resolved; its limit applies once it can");
                    has_warned = true;
                }
                Err(_) => {}
            }
            tokio::time::sleep(RESOLVE_RETRY_INTERVAL).await;
            if !self.overrides.lock().has(&host, limit) {
                return;
            }
        }
    }

    /// Waits until the listener's `max.connections` allows another connection, and also the node's if `has_node_limits`
    /// is set.
    async fn wait_for_capacity(&self, bound: &BoundListener, has_node_limits: bool) {
        loop {
            let left = self.left.notified();
            let all = self.counts.lock().all;
            // Evicted connections close in a moment, so let the next client wait for that instead of rejecting it.
            let is_full = all as usize >= self.budget(has_node_limits) + CLOSING_MAX
                || has_node_limits && all >= self.node.config().network.connections_max;
            let open = bound.open.load(Ordering::Relaxed);
            if !is_full && self.limits_of(bound).connections_max.is_none_or(|max| open < max) {
                return;
            }
            // Wake up periodically, since the limit may be raised without any connection ending.
            let _ = tokio::time::timeout(Duration::from_secs(1), left).await;
        }
    }

    fn admit(
        self: &Arc<Acceptor>,
        bound: &Arc<BoundListener>,
        tasks: &Arc<Tasks>,
        stream: TcpStream,
        address: IpAddr,
        budget: usize,
    ) {
        let metrics = Arc::clone(&self.node.metrics);
        if !self.has_descriptor(budget) {
            metrics.connections_refused.inc();
            return;
        }
        if !self.enter(address) {
            metrics.connections_refused.inc();
            tracing::debug!(%address, "too many connections from one address (max.connections.per.ip)");
            return;
        }
        metrics.connections.inc();
        bound.open.fetch_add(1, Ordering::Relaxed);
        let counted = CountedConnection { acceptor: Arc::clone(self), bound: Arc::clone(bound), address };
        if bound.kind == Listener::Broker
            && let Some(time) = self.node.connection_from(address)
        {
            metrics.connections_refused.inc();
            tracing::debug!(%address, "the address connects too often (connection_creation_rate)");
            tasks.spawn(async move {
                tokio::time::sleep(time).await;
                drop((stream, counted));
            });
            return;
        }
        tasks.spawn_connection(
            self.silent_connections.start(|eviction_entry| counted.serve(stream, eviction_entry)),
        );
    }

    /// Returns `Some` if a rejected connection should be logged, with the number of lines suppressed since the last
    /// one.
    fn should_log_close(&self) -> Option<u64> {
        self.closed.take(self.since.elapsed())
    }

    /// Returns whether there is a descriptor for another connection, evicting a silent connection if necessary.
    fn has_descriptor(&self, budget: usize) -> bool {
        let open = self.counts.lock().all as usize;
        if open < budget {
            if open < budget / 2 {
                self.has_warned.store(false, Ordering::Relaxed);
            }
            return true;
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                connections = open,
                "file descriptors for connections are used up: connections without a request are closed, new ones are refused. \
                 Raise the limit of open files (ulimit -Hn)"
            );
        }
        open < budget + CLOSING_MAX && self.silent_connections.close_oldest(Instant::now())
    }

    fn enter(&self, address: IpAddr) -> bool {
        let config = self.node.config();
        let overridden = self.overrides.lock().limits.get(&address).copied();
        let max = overridden.unwrap_or(config.network.connections_per_ip_max);
        let mut counts = self.counts.lock();
        let count = counts.per_address.get(&address).copied().unwrap_or(0);
        if count >= max {
            return false;
        }
        counts.per_address.insert(address, count + 1);
        counts.all += 1;
        true
    }
}

/// Limits new connections to `rate` per second. `next` holds the earliest time for the next one.
async fn wait_for_turn(next: &Mutex<Instant>, rate: u32) {
    if rate > RATE_MAX {
        return;
    }
    let turn = {
        let mut next = next.lock();
        let turn = Instant::now().max(*next);
        *next = turn + Duration::from_secs(1) / rate;
        turn
    };
    tokio::time::sleep_until(turn).await;
}

/// A connection that counts against the limits. Dropping it releases its counts.
struct CountedConnection {
    acceptor: Arc<Acceptor>,
    bound: Arc<BoundListener>,
    address: IpAddr,
}

impl CountedConnection {
    /// Counts, audits and logs a TLS handshake that has failed.
    fn report_handshake(&self, error: &anyhow::Error) {
        let node = &self.acceptor.node;
        let address = self.address;
        let listener = &self.bound.endpoint.listener;
        let refusal = error.downcast_ref::<Refusal>();
        let subject = refusal.map(|refusal| refusal.subject.as_str());
        let reason = refusal.map_or_else(|| format!("{error:#}"), |refusal| refusal.reason.to_string());
        node.metrics.connections_refused.inc();
        node.metrics.certificates_refused.inc_by(refusal.is_some().into());
        if refusal.is_some() || node.config().security.requires_certificate(&self.bound.endpoint) {
            node.audit_certificate(address, Err((subject, &reason)));
        }
        let Some(left_out) = self.acceptor.should_log_close() else { return };
        if let Some(subject) = subject {
            tracing::warn!(%address, %listener, subject, reason, left_out, "a client's certificate is refused");
        } else {
            tracing::info!(%address, %listener, error = reason, left_out, "connection closed: the TLS handshake failed");
        }
    }

    async fn serve(self, stream: TcpStream, eviction_entry: NewConnection) {
        let bound = &self.bound;
        let address = self.address;
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%address, %error, "the socket is already closed");
            return;
        }
        let port = stream.peer_addr().map_or(0, |from| from.port());
        let reached = if bound.endpoint.protocol.has_tls() { None } else { stream.local_addr().ok() };
        let node = Arc::clone(&self.acceptor.node);
        let idle_max = node.config().network.idle_ms_max.map(Duration::from_millis);
        let limits = ConnectionLimits {
            idle_max,
            spares: Arc::clone(&self.acceptor.spares),
            network: Arc::clone(&self.acceptor.network),
            eviction_entry,
        };
        let config = node.config();
        let listener_name = Arc::clone(&bound.endpoint.listener);
        let admitted = match bound.guard.admit(stream, config.security.listener(&listener_name)).await {
            Ok(admitted) => admitted,
            Err(error) if is_silent(&error) => {
                tracing::debug!(%address, listener = %listener_name, "closed before the first request");
                return;
            }
            Err(error) => {
                self.report_handshake(&error);
                return;
            }
        };
        if let Admitted::Tls(tls, Identification::Known(principal)) = &admitted
            && tls.certificate().is_some()
        {
            node.audit_certificate(address, Ok(principal));
        }
        let peer = |identification| Peer {
            listener: bound.kind,
            listener_name,
            address,
            port,
            reached,
            identification,
        };
        if bound.is_http
            && let Some(http) = &self.acceptor.http
        {
            let (stream, known): (Box<dyn chronik_rest::Stream>, _) = match admitted {
                Admitted::Plain(stream, known) => (Box::new(Stream::new(stream)), known),
                Admitted::Tls(tls, known) => (Box::new(Stream::new(*tls)), known),
            };
            // Box the future, so that its size does not enlarge the task of every Kafka connection.
            return Box::pin(http.serve(stream, peer(known), Box::new(limits.eviction_entry))).await;
        }
        let ended = match (admitted, &self.acceptor.interceptor) {
            (Admitted::Plain(stream, known), None) => serve(stream, node, peer(known), limits).await,
            (Admitted::Tls(tls, known), None) => serve(*tls, node, peer(known), limits).await,
            (admitted, Some(interceptor)) => {
                let (Admitted::Plain(_, known) | Admitted::Tls(_, known)) = &admitted;
                let peer = peer(known.clone());
                let tap = Arc::clone(interceptor).connect(Arc::clone(&node));
                let transport = Intercepted::new(admitted, tap, config.network.request_bytes_max as usize);
                Box::pin(serve(transport, node, peer, limits)).await
            }
        };
        match ended {
            Ended::Refused(reason) => {
                self.acceptor.node.metrics.connections_refused.inc();
                if let Some(left_out) = self.acceptor.should_log_close() {
                    tracing::info!(%address, %reason, left_out, "connection closed: its request cannot be served");
                }
            }
            ended => tracing::debug!(%address, %ended, "connection ended"),
        }
    }
}

/// Returns whether the peer closed the connection during the TLS handshake, as port scans and load balancers' health
/// checks do.
fn is_silent(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == ErrorKind::UnexpectedEof)
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.acceptor.node.metrics.connections.dec();
        let mut counts = self.acceptor.counts.lock();
        counts.all -= 1;
        if let Some(count) = counts.per_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.per_address.remove(&self.address);
            }
        }
        drop(counts);
        self.bound.open.fetch_sub(1, Ordering::Relaxed);
        self.acceptor.left.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_host_serves_every_family_that_the_machine_has() {
        let network = BrokerConfig::resolve(&chronik_config::Layers::none()).network;
        let listener = open("", 0, &network, "listeners").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        if std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
            std::net::TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
        }
    }
}
