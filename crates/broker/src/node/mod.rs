//! One node: everything that outlives a connection, and the order of startup and shutdown.
//!
//! Startup formats empty directories, locks and scans them, starts the quorum, registers the broker, opens its
//! partitions, and has it unfenced. Only then may clients connect. Shutdown closes the partitions, writes the
//! checkpoints, and finally writes the clean-shutdown marker.
//!
//! Only this module sees the whole node; every component is given just what it needs.

mod boot;
mod inspect;
mod metrics;
mod restart;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use chronik_client::peers::Peers;
use chronik_client::suspects::SuspectedBrokers;
use chronik_client::topic_client::TopicClient;
use chronik_config::{BrokerConfig, Layers, NoOverrides, NodeConfig, TopicConfig, Validator};
use chronik_log::Files;
use chronik_log::disk::Disk;
use chronik_quorum::reserve::Reserve;
use chronik_quorum::{ImageLoader, Quorum};
use chronik_replica::checkpoints::Checkpoints;
use chronik_replica::cleaner::Cleaner;
use chronik_replica::closing;
use chronik_replica::fetch_sessions::FetchSessions;
use chronik_replica::partitions::Partitions;
use chronik_replica::settings::Settings;
use chronik_runtime::clocks::Clocks;
use chronik_runtime::critical::Critical;
use chronik_runtime::env::Env;
use chronik_runtime::health::Health;
use chronik_runtime::line_limit::LineLimit;
use chronik_runtime::metrics::Metrics;
use chronik_runtime::tasks::Tasks;
use chronik_security::Principal;
use chronik_types::{NodeId, TopicPartition, uuid_from_text};
use indexmap::IndexMap;

use crate::change_feed;
use crate::client::Peer;
use crate::cluster::{Cluster, Registration};
use crate::connection::Connection;
use crate::context::quotas::QuotaUsage;
use crate::context::services::Services;
use crate::coordinator_topic::CoordinatorTopics;
use crate::coordinators::producer_connections::ProducerConnections;
use crate::coordinators::producer_ids::ProducerIds;
use crate::coordinators::share_state::remote::Outboxes;
use crate::coordinators::{self, Coordinators};
use crate::failure_detector;
use crate::full_disk;
use crate::http_client::HttpClient;
use crate::in_flight::InFlight;
use crate::lifecycle::Lifecycle;
use crate::liveness_probe::LivenessProbes;
use crate::login::{self, Logins};
use crate::maintenance;
use crate::readiness::{Readiness, Stage};
use crate::recently_fenced::RecentlyFenced;
use crate::registry::Registry;
use crate::replicas::found::Opened;
use crate::replicas::moves::{self, Moves};
use crate::replicas::outdated::OutdatedSettings;
use crate::replicas::reconcile::Reconcile;
use crate::replicas::replication::stalls::{self, Stall};
use crate::replicas::replication::{self, Replication};
use crate::replicas::unserved::Unserved;
use crate::replicas::{QuorumLog, Replicas, damage, remote_reads};
use crate::shares::Shares;
use crate::start_error::StartError;
use crate::storage;
use crate::telemetry::Telemetry;
use crate::tiering::Tiering;
use crate::unsent::Unsent;

pub use inspect::Inspection;

/// The limit on request bytes in memory if `queued.max.request.bytes` is not set.
const IN_FLIGHT_BYTES_MAX: usize = 256 << 20;

/// What a node is started with.
pub struct NodeOptions {
    /// The typed configuration. Listeners with port 0 must have been given their real ports.
    pub config: NodeConfig,
    /// The static configuration as raw keys and values, which dynamic configuration overrides.
    pub file: BTreeMap<String, String>,
    /// The file system that holds the node's directories.
    pub disk: Arc<dyn Disk>,
    /// The current configuration: shared with the listeners and connections of the node.
    pub in_force: Arc<ArcSwap<BrokerConfig>>,
    /// Validates dynamic configuration before it is stored, and before it takes effect.
    pub validate: Validator,
    /// How many idle files may stay open.
    pub open_files_max: usize,
    /// The disk space reserved for the quorum in the metadata log's directory, in bytes.
    pub reserve_bytes: u64,
}

/// Returns the initial effective configuration, before any dynamic overrides, for [`NodeOptions::in_force`].
pub fn in_force(file: &BTreeMap<String, String>) -> Arc<ArcSwap<BrokerConfig>> {
    let layers = Layers { broker: &NoOverrides, cluster: &NoOverrides, file };
    Arc::new(ArcSwap::from_pointee(BrokerConfig::resolve(&layers)))
}

/// A running broker, controller or combined node.
pub struct Node {
    /// The node's counters.
    pub metrics: Arc<Metrics>,
    lifecycle: Arc<Lifecycle>,
    services: Arc<Services>,
}

impl Drop for Node {
    /// The tasks keep the node's parts alive, so a node that was not stopped must cancel them.
    fn drop(&mut self) {
        self.services.cluster.tasks.cancel();
    }
}

impl Node {
    /// Boots a node and joins its cluster. Clients may be accepted once this returns.
    ///
    /// # Errors
    /// As [`Node::boot`] and [`Node::join`].
    pub async fn start(env: Arc<dyn Env>, options: NodeOptions) -> Result<Arc<Node>, StartError> {
        let node = Node::boot(env, options)?;
        node.join().await?;
        Ok(node)
    }

    /// Opens the directories and starts this node's member of the quorum. The controller listeners must be served from
    /// now on, because other nodes may be waiting for this one.
    ///
    /// # Errors
    /// The directories or the metadata log cannot be used.
    pub fn boot(env: Arc<dyn Env>, options: NodeOptions) -> Result<Arc<Node>, StartError> {
        let files = Files::new(Arc::clone(&options.disk), options.open_files_max);
        let storage = storage::open(&files, &options.config, env.now(), &mut || env.random())?;
        #[cfg(debug_assertions)]
        if env.planted_fault() == Some(chronik_runtime::PlantedFault::SkipJournalReplay) {
            for dir in &options.config.log_dirs {
                let _ = options.disk.remove_dir_all(&dir.join("chronik-journal"));
            }
        }
        let file = Arc::new(options.file.clone());
        let layers = Layers { broker: &NoOverrides, cluster: &NoOverrides, file: &*file };
        let config = Arc::clone(&options.in_force);
        let metrics = Arc::new(Metrics::default());
        let partitions = Arc::new(Partitions::default());
        let cluster_id = storage.cluster_id.clone();
        let metadata_dir = storage.metadata_dir;
        let (dirs, (unclaimed, futures, markers), metadata) =
            boot::scan(storage, options.config.log_dirs.len(), options.reserve_bytes)?;
        #[cfg(debug_assertions)]
        let metadata = metadata.with_planted_claim(env.planted_fault(), &dirs);
        let dirs = Arc::new(dirs);
        let expiration_ms = config.load().requests.producer_id_expiration_ms;
        let replication = Arc::new(Replication::default());
        let moves = Arc::new(Moves::default());
        let tasks = Tasks::new(Arc::clone(&env));
        let engine = Arc::new(coordinators::table::engine(&tasks));
        let suspects = Arc::new(SuspectedBrokers::default());
        let recently_fenced = Arc::new(RecentlyFenced::default());
        let health = Arc::new(Health::default());
        let unserved = Arc::default();
        let remote = boot::remote(&env, &options)?;
        let reconcile = Reconcile {
            remote: remote.clone(),
            health: Arc::clone(&health),
            env: Arc::clone(&env),
            tasks: Arc::clone(&tasks),
            node: options.config.node_id,
            file: Arc::clone(&file),
            config: Arc::clone(&config),
            validate: Arc::clone(&options.validate),
            metrics: Arc::clone(&metrics),
            partitions: Arc::clone(&partitions),
            replication: Arc::clone(&replication),
            moves: Arc::clone(&moves),
            coordinators: Arc::clone(&engine),
            suspects: Arc::clone(&suspects),
            recently_fenced: Arc::clone(&recently_fenced),
            dirs: Arc::clone(&dirs),
            unclaimed,
            futures,
            markers,
            opened: Opened::default(),
            unopened: IndexMap::default(),
            unserved: Arc::clone(&unserved),
            settings: IndexMap::default(),
            plain: Settings::new(TopicConfig::resolve(&NoOverrides, &layers), expiration_ms),
            image: None,
            has_begun: false,
            is_beginning: false,
            deleted: std::collections::BTreeSet::new(),
            load: vec![0; dirs.len().min(options.config.log_dirs.len())],
            pending_deletions: BTreeMap::new(),
            lost_dirs: options.config.lost_log_dirs.iter().filter_map(|id| uuid_from_text(id)).collect(),
            reported: std::collections::BTreeSet::new(),
            outdated: OutdatedSettings::default(),
        };
        let reserve =
            Arc::new(Reserve::new(files.disk(), &dirs[metadata_dir].data.path, options.reserve_bytes));
        reserve.fill();
        let of_quorum = boot::of_quorum(
            &*env,
            (&files.preferred(), &reserve),
            &options,
            &dirs[metadata_dir],
            &cluster_id,
            &metadata,
        );
        let name = format!("chronik-{}", options.config.node_id);
        let peers = Peers::new(Arc::clone(&env), Arc::clone(&tasks), name, Arc::clone(&suspects));
        let reconcile = Arc::new(Critical::new(reconcile));
        let following = Arc::clone(&reconcile);
        let follow = Box::new(move |published: &_| following.lock().follow(published));
        let images = ImageLoader::new(Arc::clone(&env), follow);
        let loader = Arc::clone(&images);
        let subscriber = Box::new(move |published| loader.push(published));
        let quorum =
            Quorum::start(Arc::clone(&env), Arc::clone(&tasks), Arc::clone(&peers), of_quorum, subscriber)?;
        let metadata_log = Box::new(QuorumLog(Arc::clone(&quorum)));
        let checkpoints =
            Checkpoints::new(Arc::clone(&partitions), Arc::clone(&dirs), metadata_dir, metadata_log);
        let checkpoints = Arc::new(checkpoints);
        let clocks = Arc::new(Clocks::default());
        let cleaner = Cleaner::new(
            Arc::clone(&env),
            Arc::clone(&tasks),
            Arc::clone(&config),
            Arc::clone(&metrics),
            Arc::clone(&checkpoints),
            Arc::clone(&clocks),
        );
        let limits = config.load_full();
        let bytes_max =
            limits.network.queued_request_bytes_max.map_or(IN_FLIGHT_BYTES_MAX, |max| max as usize);
        let cluster = Arc::new(Cluster {
            incarnation: chronik_state::cluster::chronik_incarnation(env.random()),
            env,
            tasks,
            options: options.config,
            file,
            config,
            validate: options.validate,
            cluster_id: cluster_id.as_str().into(),
            quorum,
            images,
            peers,
            suspects,
            clocks,
            health,
            registration: Registration::default(),
            controller_versions: arc_swap::ArcSwapOption::empty(),
        });
        let replicas = Arc::new(Replicas {
            cluster: Arc::clone(&cluster),
            metrics: Arc::clone(&metrics),
            partitions,
            dirs,
            checkpoints,
            cleaner,
            sessions: FetchSessions::new(limits.requests.fetch_sessions_max as usize),
            replication,
            moves,
            reserve,
            coordinators: Arc::clone(&engine),
            unserved,
            reconcile,
            readers: remote.as_ref().map(|remote| remote_reads::readers(&cluster, remote)),
            remote,
        });
        let lifecycle = Arc::new(Lifecycle {
            cluster: Arc::clone(&cluster),
            replicas: Arc::clone(&replicas),
            readiness: Readiness::new(),
            previous_epoch: metadata.broker_epoch,
        });
        let coordinators = Arc::new(Coordinators {
            cluster: Arc::clone(&cluster),
            replicas: Arc::clone(&replicas),
            topics: CoordinatorTopics::new(&cluster),
            engine,
            producer_ids: ProducerIds::default(),
            producer_connections: ProducerConnections::default(),
            last_txn_offset_commit: Default::default(),
            share_state_outboxes: Outboxes::default(),
        });
        let registry = Registry::new(&coordinators);
        let services = Arc::new(Services {
            liveness_probes: LivenessProbes::new(&cluster),
            shares: Shares::new(&coordinators, registry.clone()),
            telemetry: Telemetry::new(&cluster, &metrics),
            registry,
            tiering: Tiering::new(&coordinators),
            cluster,
            replicas,
            coordinators,
            metrics: Arc::clone(&metrics),
            recently_fenced,
            logins: Logins::default(),
            in_flight: InFlight::new(bytes_max),
            unsent: Unsent::new(options.open_files_max),
            refusals: LineLimit::default(),
            quota_usage: QuotaUsage::default(),
        });
        Ok(Arc::new(Node { metrics, lifecycle, services }))
    }

    /// Takes the node into its cluster: it registers, catches up with the metadata, and is unfenced.
    ///
    /// # Errors
    /// The controller refuses the node, or none was found in time.
    pub async fn join(&self) -> Result<(), StartError> {
        let Services { cluster, replicas, coordinators, .. } = &*self.services;
        login::await_provider_keys(cluster, &self.services.logins.provider_keys).await;
        failure_detector::start(replicas);
        self.lifecycle.join().await?;
        self.lifecycle.readiness.reached(Stage::Serving);
        maintenance::start(&self.lifecycle);
        full_disk::watch(replicas);
        damage::watch(replicas);
        if cluster.options.is_broker {
            if cluster.options.feeds_changes {
                change_feed::start(replicas);
            }
            replication::start(replicas);
            moves::start(replicas);
            coordinators::table::start(coordinators);
            self.services.tiering.iter().for_each(Tiering::start);
            self.services.registry.iter().for_each(Registry::start);
        }
        Ok(())
    }

    /// Leaves the cluster: hands over partition leadership, resigns as controller, and closes the logs. Call this
    /// before [`Node::stop`], while the listeners are still served.
    pub async fn leave(&self) {
        let Services { cluster, replicas, coordinators, .. } = &*self.services;
        self.lifecycle.leave(coordinators.has_clients_to_redirect()).await;
        coordinators.engine.stop().await;
        closing::close_logs(&cluster.env, &replicas.checkpoints).await;
    }

    /// Ends all tasks of the node, then closes everything cleanly: the next start has nothing to recover. Closing
    /// blocks the calling thread.
    pub async fn stop(&self) {
        let cluster = &self.services.cluster;
        cluster.tasks.end().await;
        let metadata_is_clean = cluster.quorum.stop();
        self.services.replicas.moves.park();
        closing::stop(&self.services.replicas.checkpoints, metadata_is_clean, cluster.broker_epoch());
    }

    /// The owner of the node's tasks. What is spawned on it ends when the node stops.
    pub fn tasks(&self) -> &Arc<Tasks> {
        &self.services.cluster.tasks
    }

    /// Returns a client with which the subsystem named `user` appends to and reads topics of this cluster.
    pub fn topic_client(&self, user: &'static str) -> TopicClient {
        self.services.cluster.topic_client(user)
    }

    /// Creates the state for a new client connection.
    pub fn connect(&self, peer: Peer) -> Connection {
        Connection::new(Arc::clone(&self.services), peer, self.services.unsent.connection())
    }

    /// Like [`Node::connect`], for a socket that can send from files: responses may have
    /// [`chronik_wire::Outgoing::files`].
    pub fn connect_with_sendfile(&self, peer: Peer) -> Connection {
        Connection::new(Arc::clone(&self.services), peer, self.services.unsent.connection_with_sendfile())
    }

    /// Returns the node's services for a client of the HTTP API or the console, which has authenticated as
    /// `principal` by the rules of the broker listener named `listener`.
    pub fn http_client(&self, listener: Arc<str>, address: IpAddr, principal: Arc<Principal>) -> HttpClient {
        HttpClient::new(&self.services, listener, address, principal)
    }

    /// Stores the default compatibility level of the schema registry that is being taken over, which `get` asks at a
    /// URL. Returns whether there is such a registry.
    ///
    /// # Errors
    /// Its leader is unknown or tells no level, or the registry's topic is unavailable.
    pub async fn keep_foreign_level<F>(
        &self,
        get: impl FnOnce(String) -> F,
    ) -> Result<bool, chronik_registry::Error>
    where
        F: Future<Output = Result<chronik_registry::api::Response, chronik_registry::Error>>,
    {
        let Some(registry) = &self.services.registry else { return Ok(false) };
        registry.keep_foreign_level(get).await
    }

    /// Counts a new connection against `connection_creation_rate` (KIP-612). If the address is over its quota, returns
    /// how long to hold the connection before closing it.
    pub fn connection_from(&self, address: IpAddr) -> Option<Duration> {
        self.services.connection_from(address)
    }

    /// Waits until the node has the metadata, and so the ACLs, that were committed before its start.
    pub async fn caught_up(&self) {
        self.services.cluster.caught_up().await;
    }

    pub fn id(&self) -> NodeId {
        self.services.cluster.node_id()
    }

    pub fn cluster_id(&self) -> &Arc<str> {
        &self.services.cluster.cluster_id
    }

    /// Returns the static configuration that the node was started with.
    pub fn options(&self) -> &NodeConfig {
        &self.services.cluster.options
    }

    /// Returns the effective configuration.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.services.cluster.config()
    }

    /// Waits until the effective configuration differs from `known`.
    pub async fn reconfigured(&self, known: &Arc<BrokerConfig>) {
        loop {
            let loaded = self.services.cluster.images.next();
            if !Arc::ptr_eq(known, &self.config()) {
                return;
            }
            loaded.over().await;
        }
    }

    /// Describes what the node is waiting for; `None` when it is ready.
    pub fn waits_for(&self) -> Option<String> {
        self.lifecycle.waits_for()
    }

    /// Whether the node has finished starting and is not shutting down.
    pub fn is_serving(&self) -> bool {
        self.lifecycle.readiness.stage() == Stage::Serving
    }

    /// Whether the node is shutting down.
    pub fn is_leaving(&self) -> bool {
        self.lifecycle.readiness.stage() == Stage::Leaving
    }

    /// Returns the replicas that this broker should serve and cannot, sorted by name.
    pub fn unserved_replicas(&self) -> Vec<(TopicPartition, Unserved)> {
        self.services.replicas.unserved()
    }

    /// Returns the followers here that have not fetched for several seconds, grouped by fetcher.
    pub fn stalled_replicas(&self) -> Vec<Stall> {
        stalls::all(&self.services.replicas)
    }

    /// Whether [`Node::unserved_replicas`] may take long, so that it must not be called on a network thread.
    pub fn may_have_many_unserved(&self) -> bool {
        self.services.replicas.may_have_many_unserved()
    }

    /// Describes any problem with the node's disks or network; `None` if it is healthy.
    pub fn health_problem(&self) -> Option<&'static str> {
        let dirs = &self.services.replicas.dirs;
        let network = self.services.cluster.health.network.lock();
        if dirs.iter().any(|dir| dir.data.is_offline()) {
            Some("a log directory is offline")
        } else if dirs.iter().any(|dir| dir.data.is_degraded()) {
            Some("the syncs of a log directory hang or are slow")
        } else if network.is_unreachable {
            Some("most other brokers cannot reach this one")
        } else {
            (!network.cut_off_from.is_empty()).then_some("this broker cannot reach a leader that others can")
        }
    }
}
