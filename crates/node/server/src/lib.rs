//! Runs a real node: its sockets, signal handling, HTTP endpoints and the tokio runtime.

mod env;
mod http;
mod listener;
pub mod logging;
mod many_nodes;
mod process;

use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use arc_swap::ArcSwap;
use chronik_broker::storage::{Format, format_directories};
use chronik_broker::{Node, NodeOptions, check_may_format, in_force};
use chronik_config::{BrokerConfig, Endpoint, NodeConfig};
use chronik_config_loader::validate;
use chronik_log::Files;
use chronik_log::disk::real::RealDisk;
use chronik_net::signals::stop_signal;
use chronik_runtime::env::Env;
use chronik_runtime::tasks::Tasks;
use chronik_types::SortedMap;
use chronik_wire::Listener;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::task::{JoinError, JoinSet};
use tracing::Span;

use env::TokioEnv;
use http::{broker_state, console};
use listener::listeners::{BrokerListeners, Listeners};
use listener::{Acceptor, BoundListener, registry_listener};
use logging::audit::AuditLog;
use process::descriptors::Descriptors;
use process::memory;

pub use http::calls::{Answer, serve_calls};
pub use http::http_access::is_secured;
pub use http::kafka_names;
pub use listener::intercept::{Interceptor, Tap};
pub use listener::{Held, hold};
pub use many_nodes::{Nodes, Shutdown, run as run_several};
pub use process::descriptors::prepare_descriptors;
pub use process::notify::Supervisor;

/// Disk space reserved for the quorum. A vote takes a few bytes, a topic deletion a few hundred.
const RESERVE_BYTES: u64 = 4 << 20;
/// The time between warnings that a starting node is not serving yet.
const WARN_INTERVAL: Duration = Duration::from_secs(5);

/// Everything needed to start a node.
pub struct Launch {
    pub config: NodeConfig,
    /// Every key that was set: the static layer below the dynamic configuration.
    pub file: SortedMap<String, String>,
    /// Listener sockets that were bound in advance.
    pub held: Held,
    /// The span within which the node logs.
    pub span: Span,
}

impl Launch {
    /// Describes a node that has its process to itself.
    pub fn alone(config: NodeConfig, file: SortedMap<String, String>) -> Launch {
        Launch { config, file, held: Held::new(), span: Span::none() }
    }
}

/// Runs a node until it is stopped; the supervisor is notified when it serves. Returns when everything is
/// closed cleanly.
///
/// # Errors
/// The configuration, the directories or the sockets cannot be used.
pub fn run(launch: Launch, supervisor: &Supervisor) -> anyhow::Result<()> {
    process::panics::install_hook();
    let descriptors = Descriptors::claim(1);
    let runtime = runtime()?;
    let in_force = in_force(&launch.file);
    let audit = launch.config.audit_log.as_deref().map(AuditLog::open).transpose()?;
    let env =
        TokioEnv::new(runtime.handle().clone(), &launch.config, Arc::clone(&in_force), audit, Span::none())?;
    // Start the node on a worker thread, because its startup calls `block_in_place`.
    let node = runtime.block_on(async {
        let stop = stop_signal()?;
        tokio::pin!(stop);
        let mut starting = JoinSet::new();
        starting.spawn(async move {
            let shared: Arc<dyn Env> = Arc::<TokioEnv>::clone(&env);
            if let Some(voters) = check_may_format(&shared, &RealDisk, &launch.config).await? {
                let format = Format::at_start(&launch.config, voters);
                format_directories(
                    &Files::new(RealDisk::shared(), 16),
                    &format,
                    shared.now(),
                    &mut rand::random,
                )?;
            }
            start(env, launch, in_force, descriptors, None).await
        });
        let started = tokio::select! {
            biased;
            // Abort the startup, which may be waiting for a quorum that never forms.
            stopped = &mut stop => stopped.map(|()| None)?,
            Some(started) = starting.join_next() => Some(started.context("the node panicked at start")??),
        };
        // This waits for a directory that is being formatted.
        starting.shutdown().await;
        let Some(node) = started else { return Ok(None) };
        supervisor.ready();
        memory::give_back_now();
        stop.await?;
        supervisor.stopping();
        let leaving = Arc::clone(&node);
        on_worker(async move { leaving.leave().await }).await.context("the node panicked while stopping")?;
        anyhow::Ok(Some(node))
    })?;
    let Some(node) = node else {
        tracing::info!("stopped before it was ready");
        return Ok(());
    };
    runtime.block_on(node.stop());
    ManuallyDrop::into_inner(runtime).shutdown_background();
    tracing::info!("stopped cleanly");
    Ok(())
}

/// Runs `work` as a task on a worker thread. Dropping the future aborts the task.
async fn on_worker<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, JoinError> {
    let mut owner = JoinSet::new();
    owner.spawn(work);
    owner.join_next().await.expect("a task was spawned")
}

/// The most threads besides the workers. Each connection that waits for a disk that hangs takes one.
const WAITING_THREADS_MAX: usize = 10_000;

/// Builds the runtime. An early return must not drop it: a task may still be running, and would panic once the timers
/// have stopped.
fn runtime() -> anyhow::Result<ManuallyDrop<Runtime>> {
    memory::configure();
    let workers = std::thread::available_parallelism().map_or(2, usize::from).max(2);
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let builder = builder
        .worker_threads(workers)
        .max_blocking_threads(WAITING_THREADS_MAX)
        .on_thread_start(|| chronik_types::waiting::set_hook(listener::wait))
        .thread_name("chronik")
        .thread_stack_size(memory::STACK_BYTES)
        // When `block_in_place` replaces a worker thread, the old thread returns its memory only when it ends, so let
        // it end soon.
        .thread_keep_alive(memory::IDLE)
        .on_thread_park(|| {
            chronik_net::scheduler::note_parked();
            memory::give_back_if_due();
        })
        .enable_all();
    builder.build().map(ManuallyDrop::new).context("start the runtime")
}

async fn start(
    env: Arc<TokioEnv>,
    launch: Launch,
    in_force: Arc<ArcSwap<BrokerConfig>>,
    descriptors: Descriptors,
    interceptor: Option<Arc<dyn Interceptor>>,
) -> anyhow::Result<Arc<Node>> {
    let began = Instant::now();
    let Launch { mut config, file, mut held, .. } = launch;
    let now = in_force.load_full();
    let network = &now.network;
    validate::at_start(&file)?;
    // Sockets that were opened in advance listen already, so only this process can answer at their addresses.
    let may_be_copy = held.is_empty();
    let listeners = Listeners::new(bind_all(&mut config, &now, &mut held)?);
    let listen = |kind| listeners.of(kind).iter().try_for_each(|bound| bound.listen(&now.network));
    let registry = registry_listener::endpoint(&config, &now)?;
    let registry = registry.map(|endpoint| listener::bind_registry(endpoint, &now, &mut held)).transpose()?;
    let page = match &config.http_listener {
        Some((host, port)) => match held.remove(port) {
            Some(listener) => Some(listener),
            None => Some(listener::open(host, *port, network, "chronik.http.listener")?),
        },
        None => None,
    };
    let broker_state = broker_state::Page::bind(&config, &now)?;
    if let Err(error) = RealDisk::restrict_metadata(&config.metadata_log_dir) {
        tracing::warn!(
            dir = %config.metadata_log_dir.display(), %error,
            "other users may be able to read passwords in the metadata log: change the owner of its directory to the \
             user that runs this node"
        );
    }
    let id = config.node_id;
    let dirs = config.log_dirs.clone();
    let options = NodeOptions {
        config,
        file,
        validate: listeners.validator(Arc::clone(&in_force)),
        in_force,
        disk: RealDisk::shared(),
        open_files_max: descriptors.idle_files,
        busy_appends: chronik_log::JournalOptions::BUSY_APPENDS,
        reserve_bytes: RESERVE_BYTES,
    };
    let running_tasks = Arc::clone(&env.running_tasks);
    let network = Arc::clone(&env.network);
    let (hold, dial) = env.hold_connections().await;
    let node = Node::boot(env, options)?;
    let mut unfinished = UnfinishedStart(Some(Arc::clone(node.tasks())));
    if may_be_copy && let Err(reason) = node.check_original(dial).await {
        anyhow::bail!(reason);
    }
    listen(Listener::Controller)?;
    drop(hold);
    running_tasks.report_previous();
    node.tasks().spawn(running_tasks.close_at_stop());
    if let Some(page) = page {
        tracing::info!(address = %page.local_addr()?, "console at /, metrics page at /metrics");
        let page = TcpListener::from_std(page)?;
        node.tasks().spawn(http::serve(
            page,
            Arc::clone(&node),
            console::open(&node),
            Arc::clone(&listeners),
        ));
    }
    if let Some(page) = broker_state {
        node.tasks().spawn(page.serve(Arc::clone(&node)));
    }
    node.tasks().spawn(warn_until_serving(Arc::clone(&node)));
    // Serve the controller listeners first: the quorum may need this node before it can join the cluster as a broker.
    let acceptor = Acceptor::new(Arc::clone(&node), Arc::clone(&network), descriptors.quorum, None);
    for bound in listeners.of(Listener::Controller) {
        let rules = node.options().authorizer.as_ref();
        let is_early = rules.is_none_or(|rules| rules.starts_early(&bound.endpoint().listener));
        let what = if is_early {
            "listening"
        } else {
            "not in early.start.listeners: served once the ACLs are known"
        };
        tracing::info!(listener = %bound.endpoint(), "{what}");
        let acceptor = Arc::clone(&acceptor);
        let here = Arc::clone(&node);
        let serving = async move {
            if !is_early {
                here.caught_up().await;
            }
            acceptor.serve(bound, false, Arc::clone(here.tasks())).await;
        };
        node.tasks().spawn(serving);
    }
    node.join().await?;
    // Listen only after joining the cluster: health checks treat an open port as a serving broker, and a client whose
    // connection is refused tries another broker at once.
    listen(Listener::Broker)?;
    let acceptor = Acceptor::new(Arc::clone(&node), network, descriptors.clients, interceptor);
    BrokerListeners::start(Arc::clone(&node), Arc::clone(&acceptor), listeners).await;
    if let Some(bound) = registry {
        let Endpoint { listener, protocol, host, port } = bound.endpoint();
        let url = format!("{}://{host}:{port}", if protocol.has_tls() { "https" } else { "http" });
        tracing::info!(url, security_of = %listener, "schema registry");
        node.tasks().spawn(acceptor.serve(bound, true, Arc::clone(node.tasks())));
    }
    tracing::info!(node = %id, cluster = %node.cluster_id(), log_dirs = ?dirs, millis = began.elapsed().as_millis() as u64, "ready");
    unfinished.0 = None;
    Ok(node)
}

/// Cancels the tasks of a node whose start fails or is interrupted.
struct UnfinishedStart(Option<Arc<Tasks>>);

impl Drop for UnfinishedStart {
    fn drop(&mut self) {
        if let Some(tasks) = &self.0 {
            tasks.cancel();
        }
    }
}

/// Periodically logs what the node is waiting for, until it first serves.
async fn warn_until_serving(node: Arc<Node>) {
    loop {
        tokio::time::sleep(WARN_INTERVAL).await;
        let Some(reason) = node.waits_for() else { return };
        if node.is_leaving() {
            return;
        }
        if !node.is_delayed() {
            tracing::warn!(reason, "the node does not serve yet");
        }
    }
}

fn bind_all(
    config: &mut NodeConfig,
    now: &BrokerConfig,
    held: &mut Held,
) -> anyhow::Result<Vec<Arc<BoundListener>>> {
    let listeners = &mut config.listeners;
    let mut bound = Vec::new();
    for (endpoints, kind) in
        [(&mut listeners.broker, Listener::Broker), (&mut listeners.controller, Listener::Controller)]
    {
        for endpoint in endpoints {
            bound.push(listener::bind(endpoint, kind, now, held)?);
        }
    }
    advertise(&listeners.broker, &mut listeners.advertised_broker);
    advertise(&listeners.controller, &mut listeners.advertised_controller);
    Ok(bound)
}

/// Completes the advertised listeners: port 0 becomes the port that was bound, and an empty host the machine's
/// hostname.
fn advertise(bound: &[Endpoint], advertised: &mut [Endpoint]) {
    for endpoint in advertised {
        if let Some(own) = bound.iter().find(|own| own.listener == endpoint.listener)
            && endpoint.port == 0
        {
            endpoint.port = own.port;
        }
        if endpoint.host.is_empty() {
            endpoint.host = rustix::system::uname().nodename().to_string_lossy().as_ref().into();
        }
    }
}
