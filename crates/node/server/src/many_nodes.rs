//! Runs several nodes in one process, each with its own environment, listeners and directories. They communicate over
//! sockets, like nodes in separate processes, and share only what belongs to the process, such as the runtime and the
//! permits for expensive requests.
//!
//! One node can be stopped and started again. At the end the nodes stop together, so there is no leadership handover,
//! but their logs are closed cleanly.

use std::io;
use std::mem::ManuallyDrop;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use chronik_broker::{Node, in_force};
use chronik_types::{NodeId, SortedMap};
use parking_lot::Mutex;
use socket2::Socket;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::env::lane::WeakLane;
use super::listener::{bind_socket, listen_on};
use super::logging::audit::AuditLog;
use super::{Descriptors, Held, Interceptor, Launch, TokioEnv, on_worker, runtime, start, stop_signal};

/// How long the threads of a stopped node may take to finish their jobs.
const END_MAX: Duration = Duration::from_secs(20);
const END_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Completes when the process is asked to stop.
pub(crate) type Stop<'a> = Pin<&'a mut (dyn Future<Output = Result<()>> + 'a)>;

/// How a node stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    /// It hands over its partitions and closes its logs, as at SIGTERM.
    Clean,
    /// Its tasks end where they are, and nothing is closed. As after SIGKILL, it loses what it has in memory, and keeps
    /// what it has written.
    Crash,
}

/// The nodes of this process.
pub struct Nodes {
    runtime: Handle,
    descriptors: Descriptors,
    interceptor: Arc<dyn Interceptor>,
    /// How to start each node. A `Launch` keeps the listeners of the node's HTTP ports open while the node is down, so
    /// that HTTP clients, which know no other address, wait instead of failing.
    launches: SortedMap<NodeId, Launch>,
    running: Mutex<SortedMap<NodeId, Running>>,
    /// For each stopped node, sockets that are bound to its Kafka ports. They keep the ports reserved, and refuse
    /// connections.
    reserved: Mutex<SortedMap<NodeId, Vec<(u16, Socket)>>>,
}

struct Running {
    node: Arc<Node>,
    lanes: Lanes,
}

/// The thread pools that may touch a node's files.
type Lanes = [WeakLane; 5];

/// Starts the nodes, runs `meanwhile` once all of them serve clients, and then stops them. Returns the result of
/// `meanwhile`, or `None` if a stop signal arrived during startup.
///
/// # Errors
/// A node cannot be started, or `meanwhile` fails.
pub fn run<T>(
    mut launches: Vec<Launch>,
    interceptor: Arc<dyn Interceptor>,
    meanwhile: impl AsyncFnOnce(&Arc<Nodes>, Stop<'_>) -> Result<T>,
) -> Result<Option<T>> {
    crate::process::panics::install_hook();
    let runtime = runtime()?;
    let take_listeners = |launch: &mut Launch| {
        let ports = kafka_ports(launch);
        (launch.config.node_id, launch.held.extract_if(|port, _| ports.contains_key(port)).collect())
    };
    let listeners: Vec<(NodeId, Held)> = launches.iter_mut().map(take_listeners).collect();
    let nodes = Arc::new(Nodes {
        runtime: runtime.handle().clone(),
        descriptors: Descriptors::claim(launches.len()),
        interceptor,
        launches: launches.into_iter().map(|launch| (launch.config.node_id, launch)).collect(),
        running: Mutex::default(),
        reserved: Mutex::default(),
    });
    let mut starting = JoinSet::new();
    let mut lanes = SortedMap::new();
    let result = runtime.block_on(async {
        let stop = stop_signal()?;
        tokio::pin!(stop);
        for (id, held) in listeners {
            let (start, of_node) = nodes.launch(id, held)?;
            starting.spawn(start);
            lanes.insert(id, of_node);
        }
        tokio::select! {
            biased;
            stopped = &mut stop => return stopped.map(|()| None),
            started = all(&mut starting) => started?,
        };
        lanes.clear();
        meanwhile(&nodes, stop.as_mut()).await.map(Some)
    });
    runtime.block_on(starting.shutdown());
    let running = nodes.running();
    // Cancel all nodes at once. Otherwise a node that still runs would take over from one whose listeners have closed.
    for node in &running {
        node.tasks().cancel();
    }
    for node in &running {
        runtime.block_on(node.stop().instrument(nodes.launches[&node.id()].span.clone()));
    }
    // The caller may remove the directories, so wait for the threads of the nodes that did not finish their start.
    lanes.retain(|id, _| running.iter().all(|node| node.id() != *id));
    let ended = lanes.iter().try_for_each(|(id, lanes)| await_end(*id, lanes));
    ManuallyDrop::into_inner(runtime).shutdown_background();
    let result = result?;
    ended?;
    tracing::info!(nodes = running.len(), "stopped cleanly");
    Ok(result)
}

impl Nodes {
    /// Returns the nodes that are running, sorted by id.
    pub fn running(&self) -> Vec<Arc<Node>> {
        self.running.lock().values().map(|running| Arc::clone(&running.node)).collect()
    }

    /// Stops a node. Blocks until the node has been dropped and its threads have ended, so the caller must not hold the
    /// [`Node`].
    ///
    /// # Errors
    /// No such node is running, or it does not end.
    pub fn stop(&self, id: NodeId, shutdown: Shutdown) -> Result<()> {
        let running = self.running.lock().remove(&id);
        let Running { node, lanes } = running.with_context(|| format!("there is no node {id}"))?;
        let launch = &self.launches[&id];
        let network = node.config().network.clone();
        let stopping = async move {
            if shutdown == Shutdown::Crash {
                return node.tasks().end().await;
            }
            node.leave().await;
            node.stop().await;
        };
        let stopped = self.runtime.block_on(on_worker(stopping.instrument(launch.span.clone())));
        stopped.context("the node panicked while stopping")?;
        let reserve = |(port, address): (u16, Ipv4Addr)| {
            let socket = bind_socket((address, port).into(), &network)?;
            // With `SO_REUSEADDR`, another process could bind the port while this socket is not listening.
            socket.set_reuse_address(false)?;
            Ok((port, socket))
        };
        let sockets: io::Result<_> = kafka_ports(launch).into_iter().map(reserve).collect();
        self.reserved.lock().insert(id, sockets.with_context(|| format!("keep the ports of node {id}"))?);
        await_end(id, &lanes)
    }

    /// Starts a node that was stopped. Blocks until it serves clients.
    ///
    /// # Errors
    /// The node is not stopped, or cannot be started.
    pub fn start(self: &Arc<Self>, id: NodeId) -> Result<()> {
        let sockets =
            self.reserved.lock().remove(&id).with_context(|| format!("node {id} is not stopped"))?;
        let config = in_force(&self.launches[&id].file).load_full();
        let mut held = Held::new();
        for (port, socket) in sockets {
            socket.set_reuse_address(true)?;
            held.insert(port, listen_on(socket, &config.network)?);
        }
        let (start, _) = self.launch(id, held)?;
        self.runtime.block_on(on_worker(start)).context("the node panicked at start")?
    }

    /// Creates a node's environment. Returns the future that starts the node on the listeners in `held` and adds it to
    /// the running nodes, and the node's thread pools.
    fn launch(
        self: &Arc<Self>,
        id: NodeId,
        mut held: Held,
    ) -> Result<(impl Future<Output = Result<()>> + Send + use<>, Lanes)> {
        let Launch { config, file, held: http, span } = &self.launches[&id];
        for (port, listener) in http {
            held.insert(*port, listener.try_clone()?);
        }
        let in_force = in_force(file);
        let audit = config.audit_log.as_deref().map(AuditLog::open).transpose()?;
        let env = TokioEnv::new(self.runtime.clone(), config, Arc::clone(&in_force), audit, span.clone())?;
        let lanes = env.lanes();
        let watched = env.lanes();
        let launch = Launch { config: config.clone(), file: file.clone(), held, span: span.clone() };
        let started = start(env, launch, in_force, self.descriptors, Some(Arc::clone(&self.interceptor)));
        let nodes = Arc::clone(self);
        let start = async move {
            let node = started.await?;
            nodes.running.lock().insert(id, Running { node, lanes });
            Ok(())
        };
        Ok((start.instrument(span.clone()), watched))
    }
}

/// Returns the ports of a node's broker and controller listeners, each with the address that it is bound to.
fn kafka_ports(launch: &Launch) -> SortedMap<u16, Ipv4Addr> {
    let listeners = &launch.config.listeners;
    let endpoints = listeners.broker.iter().chain(&listeners.controller);
    endpoints.map(|endpoint| (endpoint.port, endpoint.host.parse().unwrap_or(Ipv4Addr::LOCALHOST))).collect()
}

/// Waits for all nodes to start. Fails as soon as one of them fails.
async fn all(starting: &mut JoinSet<Result<()>>) -> Result<()> {
    while let Some(joined) = starting.join_next().await {
        joined.context("a node panicked at start")??;
    }
    Ok(())
}

/// Blocks until a node has been dropped and its threads have ended.
fn await_end(id: NodeId, lanes: &Lanes) -> Result<()> {
    let deadline = Instant::now() + END_MAX;
    while !lanes.iter().all(WeakLane::has_ended) {
        ensure!(Instant::now() < deadline, "node {id} has not ended within {END_MAX:?}");
        std::thread::sleep(END_POLL_INTERVAL);
    }
    Ok(())
}
