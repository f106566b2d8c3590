//! Connects the console to its own node, without a TCP port or TLS. Its requests are served and authorized like any
//! other client's.
//!
//! Each connection is a Unix socket pair, whose ends are used as if they were TCP streams.

use std::io;
use std::net::{IpAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker::{Identification, Node, Peer};
use chronik_config::Endpoint;
use chronik_net::spare_buffers::SpareBuffers;
use chronik_security::Principal;
use chronik_wire::Listener;
use tokio::runtime::Handle;

use super::connection::{ConnectionLimits, serve};
use super::new_connections::NewConnections;

/// The idle timeout. Rendering a page takes less than this.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// Opens connections that are served like those of one of the broker's listeners.
pub(crate) struct InProcessListener {
    node: Arc<Node>,
    runtime: Handle,
    silent_connections: Arc<NewConnections>,
    spares: Arc<SpareBuffers>,
}

impl InProcessListener {
    /// Creates the listener. Must be called within the runtime that serves the node.
    pub(crate) fn new(node: Arc<Node>) -> InProcessListener {
        let silent_connections = Arc::default();
        let spares = Arc::default();
        InProcessListener { node, runtime: Handle::current(), silent_connections, spares }
    }

    /// Opens a connection that the node treats as coming from `address` to `listener`.
    ///
    /// # Errors
    /// There are no file descriptors left.
    pub(crate) fn open(&self, listener: &Endpoint, address: IpAddr) -> io::Result<TcpStream> {
        let (ours, theirs) = UnixStream::pair()?;
        theirs.set_nonblocking(true)?;
        let _inside = self.runtime.enter();
        let theirs = tokio::net::TcpStream::from_std(OwnedFd::from(theirs).into())?;
        let anonymous = || Identification::Known(Arc::new(Principal::anonymous()));
        let peer = Peer {
            listener: Listener::Broker,
            listener_name: Arc::clone(&listener.listener),
            address,
            port: 0,
            reached: None,
            identification: if listener.protocol.has_sasl() { Identification::Sasl } else { anonymous() },
        };
        let node = Arc::clone(&self.node);
        let spares = Arc::clone(&self.spares);
        self.node.tasks().spawn_connection(self.silent_connections.start(|eviction_entry| {
            // Use a separate `Network`: this traffic does not cross the node's network link, so it must not count
            // against the link's rate limit.
            let network = Arc::default();
            let limits = ConnectionLimits { idle_max: Some(IDLE_MAX), spares, network, eviction_entry };
            async move { drop(serve(theirs, node, peer, limits).await) }
        }));
        Ok(OwnedFd::from(ours).into())
    }
}
