//! A small blocking Kafka client for the commands: one thread, one request in flight per connection.
//!
//! The client negotiates versions with each broker, finds leaders through Metadata, and retries transient errors until
//! a deadline. It is written for tools, not for throughput, and also works against Apache Kafka. Its errors are shown
//! to users, so they say what to do.

mod acls;
mod address;
mod configs;
mod connection;
mod controllers;
mod coordinator;
mod ends;
mod error;
mod features;
mod log_dirs;
mod metadata;
mod offsets;
mod partitions;
mod quotas;
mod retry;
mod security;
mod topics;
mod wanted;

use std::collections::BTreeMap;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_types::NodeId;
use chronik_wire::messages::RequestMessage;

use chronik_net::stream::Stream;

pub use address::Address;
pub use configs::{Changes, Owner, Setting, Source};
pub use connection::Connection;
pub use coordinator::CoordinatorType;
pub use ends::FoundOffsets;
pub use error::Error;
pub use features::Feature;
pub use log_dirs::{LogDir, Replica, Space, Storage, Unserved};
pub use metadata::{Partition, Topic};
pub use offsets::{At, FoundOffset, Isolation};
pub use partitions::{OpenTransaction, PartitionProducer};
pub use quotas::{Entity, Quota};
pub use security::Security;
pub use topics::{Created, NewTopic};
pub use wanted::{Wanted, by_topic, in_requests, led_partitions};

/// How long to wait for a bootstrap broker before trying the next one.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(2);

/// Connection settings for a [`Client`].
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// The bootstrap addresses, tried in order until one responds.
    pub bootstrap: Vec<Address>,
    /// How long to wait for a response, and how long each [`Client::retry`] keeps retrying.
    pub timeout: Duration,
    /// SASL and TLS settings; `None` for an unauthenticated plaintext connection.
    pub security: Option<Security>,
}

/// Connects a client to the node in its own process, bypassing the node's network listeners.
#[derive(Clone)]
pub struct InProcess {
    pub node: NodeId,
    /// Opens a connection.
    pub connect: Arc<dyn Fn() -> io::Result<TcpStream> + Send + Sync>,
}

/// A client with one connection to a bootstrap broker, and connections to other brokers opened on demand.
pub struct Client {
    options: ClientOptions,
    inside: Option<InProcess>,
    nodes: BTreeMap<NodeId, Address>,
    to_nodes: BTreeMap<NodeId, Connection>,
    to_any: Option<Connection>,
    /// Whether a bootstrap connection ever succeeded. If so, connect errors are retried, since the broker may come
    /// back.
    was_connected: bool,
}

impl Client {
    /// Creates a client that connects on first use.
    pub fn new(options: ClientOptions) -> Self {
        Self {
            options,
            inside: None,
            nodes: BTreeMap::new(),
            to_nodes: BTreeMap::new(),
            to_any: None,
            was_connected: false,
        }
    }

    /// Creates a client that runs inside a node and bootstraps from it. Other brokers are reached over the network.
    pub fn inside(options: ClientOptions, inside: InProcess) -> Self {
        Self { inside: Some(inside), ..Self::new(options) }
    }

    /// Creates a client of the same cluster, with connections of its own.
    pub(crate) fn another(&self) -> Self {
        Self { inside: self.inside.clone(), ..Self::new(self.options.clone()) }
    }

    /// Returns the deadline for a call that starts now.
    pub fn deadline(&self) -> Instant {
        Instant::now() + self.options.timeout
    }

    /// Sends a request to any broker. `build` receives the negotiated version, at most `version_max`.
    pub fn call_any<R: RequestMessage>(
        &mut self,
        version_max: i16,
        build: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, Error> {
        let timeout = self.options.timeout;
        let connection = self.any()?;
        let result = connection.call(version_max, timeout, build);
        if result.as_ref().is_err_and(Error::breaks_connection) {
            self.to_any = None;
        }
        result
    }

    /// Sends a request to one broker of the cluster.
    pub fn call_node<R: RequestMessage>(
        &mut self,
        node: NodeId,
        version_max: i16,
        build: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, Error> {
        let timeout = self.options.timeout;
        let result = self.node(node)?.call(version_max, timeout, build);
        if result.as_ref().is_err_and(Error::breaks_connection) {
            self.to_nodes.remove(&node);
        }
        result
    }

    /// Sends a request that the broker does not answer (Produce with acks=0).
    pub fn post_node<R: RequestMessage>(
        &mut self,
        node: NodeId,
        version_max: i16,
        build: impl FnOnce(i16) -> R,
    ) -> Result<(), Error> {
        let result = self.node(node)?.post(version_max, build);
        if result.is_err() {
            self.to_nodes.remove(&node);
        }
        result
    }

    /// Tries once to connect to a broker, so that the caller can skip it instead of retrying if it is down.
    pub fn reach(&mut self, node: NodeId) -> Result<(), Error> {
        self.node(node).map(|_| ())
    }

    fn any(&mut self) -> Result<&mut Connection, Error> {
        if let (None, Some(inside)) = (&self.to_any, &self.inside) {
            self.to_any = Some(self.connect_inside(inside)?);
        }
        if self.to_any.is_none() {
            let mut last = None;
            let timeout = self.options.timeout;
            for (at, address) in self.options.bootstrap.iter().enumerate() {
                // Use a short timeout for all but the last address, so that a hung broker does not block the healthy
                // ones.
                let is_last = at + 1 == self.options.bootstrap.len();
                let attempt_timeout = if is_last { timeout } else { timeout.min(BOOTSTRAP_TIMEOUT) };
                match Connection::open(address, attempt_timeout, self.options.security.as_ref()) {
                    Ok(connection) => {
                        self.to_any = Some(connection);
                        self.was_connected = true;
                        break;
                    }
                    Err(error) => last = Some(error),
                }
            }
            if let (None, Some(error)) = (&self.to_any, last) {
                return Err(error);
            }
        }
        self.to_any.as_mut().ok_or(Error::NoAddress)
    }

    fn node(&mut self, node: NodeId) -> Result<&mut Connection, Error> {
        if let Some(inside) = self.inside.as_ref().filter(|inside| inside.node == node)
            && !self.to_nodes.contains_key(&node)
        {
            let connection = self.connect_inside(inside)?;
            self.to_nodes.insert(node, connection);
        }
        if !self.to_nodes.contains_key(&node) {
            let address = self.nodes.get(&node).ok_or(Error::UnknownNode { node })?;
            let ClientOptions { timeout, security, .. } = &self.options;
            let connection = Connection::open(address, *timeout, security.as_ref());
            let connection = connection.map_err(|error| error.advertised())?;
            self.to_nodes.insert(node, connection);
        }
        self.to_nodes.get_mut(&node).ok_or(Error::UnknownNode { node })
    }

    fn connect_inside(&self, inside: &InProcess) -> Result<Connection, Error> {
        let address = Address { host: format!("node {}", inside.node), port: 0 };
        let stream = (inside.connect)();
        let stream = stream.map_err(|cause| Error::Connect { address: address.clone(), cause })?;
        Connection::over(Stream::Plain(stream), address, self.options.timeout, self.options.security.as_ref())
    }
}
