//! The environment of a real node: tokio's timers and tasks, the system's clock and randomness, and threads for
//! blocking work.
//!
//! On a node with one log directory, quick work runs on the calling thread once that thread's tasks are done
//! ([`scheduler`]), because syncing a small append costs less than two thread wake-ups. Control, background and
//! maintenance work each have their own thread pool (a [`Lane`]): a sync that a client waits for never queues behind
//! log cleaning, and the quorum never queues behind either. CPU-heavy work has a pool with half as many threads as
//! there are cores, and a few spare ones so that no client waits for another's long job. Bulk work has a pool of
//! low-priority threads, which is created for its first job.

pub(crate) mod lane;
mod link;
pub(crate) mod running_tasks;

use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use chronik_config::{BrokerConfig, Lookup, NodeConfig};
use chronik_net::clock;
use chronik_net::kerberos;
use chronik_net::scheduler;
use chronik_net::source;
use chronik_net::tcp::Network;
use chronik_net::url::{self, Body, Query};
use chronik_runtime::audit::AuditEvent;
use chronik_runtime::current_task;
use chronik_runtime::env::{
    Blocking, Connecting, Destination, Dial, Env, Exchanging, OwnedTask, Post, PostError, Posting, Reading,
    Task, Urgency,
};
use chronik_runtime::network::Measurements;
use chronik_runtime::owner::{Owner, Party};
use chronik_runtime::panics;
use chronik_runtime::store::Store;
use chronik_security::sasl::JaasEntry;
use chronik_types::{Millis, Name, SortedMap};
use tokio::runtime::Handle;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tracing::{Instrument, Span};

use crate::logging::audit::AuditLog;
use lane::{Lane, Limits, WeakLane};
use link::Connector;
use running_tasks::RunningTasks;

use crate::logging;
use crate::process::memory;

/// The number of threads for reading ahead, for maintenance, and for the syncs of each log directory. They mostly wait
/// for the disk, so they may outnumber the cores.
const THREADS: usize = 3;
/// A job that takes longer counts as stuck, and another thread is started so that other disks and work are not blocked.
const STUCK_AFTER: Duration = Duration::from_millis(100);
/// The hard limit on each of these kinds of threads, however many are stuck.
const DISK_THREADS_MAX: usize = 64;
/// When a heavy job has run this long, the next one starts on a spare thread, and the operating system shares the
/// processors between them.
const HEAVY_LONG_AFTER: Duration = Duration::from_millis(20);
/// The number of those spare threads. It is small, because a heavy job can take much memory.
const HEAVY_SPARE_THREADS: usize = 4;

/// How many bulk jobs run at a time, and their nice value.
const BULK_THREADS: usize = 3;
const BULK_NICE: i32 = 15;
/// The age after which a lane's extra thread, started for a burst or a slow disk, exits when it is idle.
const THREAD_LIFETIME: Duration = Duration::from_mins(1);

/// The environment of a real node.
pub(crate) struct TokioEnv {
    runtime: Handle,
    started: Instant,
    /// Whether quick syncs may run on the network threads. With several log directories they may not, because a slow
    /// sync of one would keep the requests for the others from being read.
    has_one_log_dir: bool,
    control: Lane,
    background: Arc<Lane>,
    read_ahead: Lane,
    maintenance: Arc<Lane>,
    heavy: Lane,
    /// The pool for bulk work, created on first use. `None` if its first thread could not be started.
    bulk: OnceLock<Option<Lane>>,
    pub(crate) running_tasks: Arc<RunningTasks>,
    pub(crate) network: Arc<Network>,
    connector: Arc<Connector>,
    /// Locked for writing while [`Env::connect`] must open no connection.
    hold: Arc<RwLock<()>>,
    for_mirrors: Arc<source::Allowed>,
    audit: Option<AuditLog>,
    store: Option<Arc<dyn Store>>,
    span: Span,
}

impl TokioEnv {
    /// Makes the node's new connections wait until the guard is dropped. Also returns a way to the controllers that does
    /// not wait.
    pub(crate) async fn hold_connections(&self) -> (OwnedRwLockWriteGuard<()>, Dial) {
        let connector = Arc::clone(&self.connector);
        let dial: Dial = Arc::new(move |host, port, _| {
            let connector = Arc::clone(&connector);
            let host = host.to_owned();
            Box::pin(async move { connector.connect(&host, port, Destination::Controller).await })
        });
        (Arc::clone(&self.hold).write_owned().await, dial)
    }

    /// Creates the environment and its threads. Outgoing connections use the configuration in `in_force`. Its work is
    /// logged within `span`, and audit events go to `audit`, if given.
    ///
    /// # Errors
    /// A thread cannot be started, the object store cannot be opened, or the token or ticket for the controllers cannot
    /// be fetched.
    pub(crate) fn new(
        runtime: Handle,
        node: &NodeConfig,
        in_force: Arc<ArcSwap<BrokerConfig>>,
        audit: Option<AuditLog>,
        span: Span,
    ) -> anyhow::Result<Arc<TokioEnv>> {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let for_disk = |name, jobs_max, stuck_after| {
            Lane::new(
                name,
                Limits { jobs_max, stuck_after, threads_max: DISK_THREADS_MAX, lifetime: THREAD_LIFETIME },
                &span,
            )
        };
        let control = for_disk("chronik-control", 1, Duration::ZERO)?;
        let background =
            Arc::new(for_disk("chronik-disk", THREADS * node.log_dirs.len().max(1), STUCK_AFTER)?);
        let read_ahead = for_disk("chronik-read", THREADS, STUCK_AFTER)?;
        let maintenance = Arc::new(for_disk("chronik-maint", THREADS, STUCK_AFTER)?);
        let jobs_max = (processors / 2).max(1);
        let limits = Limits {
            jobs_max,
            stuck_after: HEAVY_LONG_AFTER,
            threads_max: jobs_max + HEAVY_SPARE_THREADS,
            lifetime: THREAD_LIFETIME,
        };
        let heavy = Lane::new("chronik-heavy", limits, &span)?;
        let network = Arc::new(Network::default());
        let connector = Arc::new(span.in_scope(|| Connector::new(node, &in_force, Arc::clone(&network)))?);
        let started = Instant::now();
        Ok(Arc::new(TokioEnv {
            runtime,
            started,
            has_one_log_dir: node.log_dirs.len() == 1,
            control,
            background,
            read_ahead,
            maintenance,
            heavy,
            bulk: OnceLock::new(),
            running_tasks: RunningTasks::new(&node.metadata_log_dir),
            connector,
            hold: Arc::default(),
            for_mirrors: Arc::new(source::Allowed {
                secrets_dir: node.mirror_secrets_dir.clone(),
                aws_hosts: node.mirror_aws_hosts.clone(),
                aws_keys: chronik_object_store::aws_keys,
                network: Arc::clone(&network),
            }),
            network,
            audit,
            store: node
                .tier
                .as_ref()
                .map(|tier| chronik_object_store::open_for_node(tier, memory::give_back_if_due))
                .transpose()?,
            span,
        }))
    }

    /// Returns handles to the thread pools that may touch the node's files. The pools end once the node has been
    /// dropped entirely.
    pub(crate) fn lanes(&self) -> [WeakLane; 5] {
        [&self.control, &*self.background, &self.read_ahead, &*self.maintenance, &self.heavy]
            .map(Lane::downgrade)
    }

    /// Wraps a CPU-heavy job so that a panic does not abort the process. Such jobs work on client input and touch no
    /// log, so a panic only fails the connection or the task that waits for the job. If the job belongs to a service's
    /// task, it is also recorded in [`RunningTasks`].
    fn computing(&self, work: Blocking) -> Blocking {
        let work = match current_task::name() {
            Some(task) => self.running_tasks.computing(task, work),
            None => work,
        };
        Box::new(|| drop(panics::catch(work)))
    }

    fn block_in_bulk(&self, work: Blocking) {
        let limits = Limits {
            jobs_max: BULK_THREADS,
            stuck_after: Duration::ZERO,
            threads_max: BULK_THREADS,
            lifetime: THREAD_LIFETIME,
        };
        let Some(lane) = self.bulk.get_or_init(|| Lane::new("chronik-bulk", limits, &self.span).ok()) else {
            return self.block(Urgency::Heavy, work);
        };
        lane.push(self.computing(Box::new(|| {
            chronik_os::set_thread_nice(BULK_NICE);
            work();
        })));
    }

    /// Runs `send`, a blocking HTTP request, on another thread.
    fn send<T, F>(&self, request: &Post<'_>, send: F) -> impl Future<Output = anyhow::Result<T>> + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce(&str, Body<'_>, &dyn Lookup) -> anyhow::Result<T> + Send + 'static,
    {
        let url = request.url.to_owned();
        let authorization = request.authorization.map(str::to_owned);
        let tls =
            SortedMap::from_iter(request.truststore.map(|path| ("ssl.truststore.location", path.to_owned())));
        let content_type = request.content_type;
        let content = request.body.clone();
        let sent = self.runtime.spawn_blocking(move || {
            let body = Body { authorization: authorization.as_deref(), content_type, content };
            panics::catch(|| send(&url, body, &tls))?
        });
        async move { sent.await.unwrap_or_else(|error| Err(error.into())) }
    }

    /// Runs a blocking read on another thread.
    fn read(&self, read: impl FnOnce() -> anyhow::Result<Bytes> + Send + 'static) -> Reading {
        let read = self.runtime.spawn_blocking(|| panics::catch(read)?);
        Box::pin(async move {
            let read = read.await.map_err(|error| error.to_string())?;
            read.map_err(|error| format!("{error:#}"))
        })
    }
}

impl Env for TokioEnv {
    fn now(&self) -> Millis {
        clock::now()
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn random(&self) -> u128 {
        rand::random()
    }

    fn sleep(&self, duration: Duration) -> Task {
        // Enter the runtime, because this is also called from the lanes' threads.
        let _context = self.runtime.enter();
        Box::pin(tokio::time::sleep(duration))
    }

    fn spawn(&self, task: OwnedTask) {
        scheduler::spawn(&self.runtime, Box::pin(task.into_future().instrument(self.span.clone())));
    }

    fn connect(&self, host: &str, port: u16, to: Destination) -> Connecting {
        let connector = Arc::clone(&self.connector);
        let host = host.to_owned();
        let hold = Arc::clone(&self.hold);
        Box::pin(async move {
            drop(hold.read().await);
            connector.connect(&host, port, to).await
        })
    }

    fn dial(&self, client: &str) -> Dial {
        source::dial(Arc::clone(&self.for_mirrors), client)
    }

    fn network(&self) -> Measurements {
        self.network.measurements()
    }

    fn store(&self) -> Option<Arc<dyn Store>> {
        self.store.clone()
    }

    fn read_url(&self, url: &str, jaas: Option<&str>) -> Reading {
        let url = url.to_owned();
        let jaas = jaas.map(JaasEntry::parse).transpose();
        self.read(move || url::read(&url, &Query::get(&jaas?.unwrap_or_default())))
    }

    fn read_krb5_conf(&self) -> Reading {
        self.read(|| kerberos::files::krb5_text().map(Bytes::from))
    }

    fn post(&self, post: &Post<'_>) -> Posting {
        let send =
            self.send(post, |url, body, tls| url::read(url, &Query { post: Some(body), ..Query::get(tls) }));
        Box::pin(async move {
            let sent = send.await;
            sent.map(drop).map_err(|error| PostError {
                is_transient: url::is_transient(&error),
                reason: format!("{error:#}"),
            })
        })
    }

    fn exchange(&self, method: &'static str, request: &Post<'_>) -> Exchanging {
        let send = self.send(request, move |url, body, tls| url::exchange(method, url, body, tls));
        Box::pin(async move { send.await.map_err(|error| format!("{error:#}")) })
    }

    fn block(&self, urgency: Urgency, work: Blocking) {
        match urgency {
            Urgency::Inline => scheduler::block_in_place(work),
            Urgency::Quick if self.has_one_log_dir => {
                let background = Arc::clone(&self.background);
                let span = self.span.clone();
                scheduler::block_after_tasks(Box::new(move || span.in_scope(work)), move |work| {
                    background.push(work);
                });
            }
            Urgency::Control | Urgency::Handover => self.control.push(work),
            Urgency::Quick | Urgency::Background => self.background.push(work),
            Urgency::ReadAhead => self.read_ahead.push(work),
            Urgency::Maintenance => self.maintenance.push(work),
            Urgency::Heavy => self.block_for(&Owner::node(""), work),
            Urgency::Bulk => self.block_in_bulk(work),
        }
    }

    fn block_in_place(&self, work: &mut dyn FnMut()) {
        scheduler::block_in_place(work);
    }

    fn block_for(&self, owner: &Owner, work: Blocking) {
        self.heavy.push_for(owner, self.computing(work));
    }

    fn log_levels(&self) -> Vec<(String, String)> {
        logging::levels()
    }

    fn set_log_level(&self, logger: &str, level: Option<&str>) {
        logging::set_level(logger, level);
    }

    fn audit(&self, event: &AuditEvent<'_>) {
        if let Some(log) = &self.audit {
            log.record(event);
        }
    }

    fn note_running(&self, task: &Name) -> Box<dyn Send> {
        Box::new(self.running_tasks.note(task, &self.maintenance))
    }

    fn audit_backlog(&self, party: &Party) -> bool {
        self.audit.as_ref().is_some_and(|log| log.has_backlog(party))
    }

    fn survives_panics(&self) -> bool {
        true
    }

    fn halt(&self, reason: &str) {
        tracing::error!(reason, "halting the node");
        logging::flush();
        std::process::exit(1);
    }
}
