//! Topics as Iceberg tables (docs/design/tables.md). For each partition a table names a next offset, and reflects every
//! committed record below it exactly once, and none above.
//!
//! - [`catalog`] follows `__tables`, which names each table's current metadata. [`outside`] asks another catalog.
//! - The leader of a table's partition of that topic is its [`committer`]. It has [`ingest`] read the topic into new
//!   files, [`upsert`] delete the rows that those replace, and [`jobs`] merge, sweep and verify.
//! - [`files`] reads the object store, and [`output`] writes to it.
//! - [`holds`] makes retention and compaction wait. [`status`] has what a committer tells others.
//!
//! A broker without an object store has none of this. Without a table, the only work is to look at each change of the
//! settings.

mod catalog;
mod committer;
mod create;
mod files;
mod holds;
mod ingest;
mod jobs;
mod output;
mod outside;
mod status;
mod upsert;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use chronik_broker_core::Service;
use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_client::topic_client::TopicClient;
use chronik_config::{NoOverrides, TableConfig, TableMode};
use chronik_metadata::cluster::{ClusterState, ConfigResource, ResourceKind, TABLES_TOPIC};
use chronik_registry::framing::{Identifier, Part};
use chronik_runtime::env::Env;
use chronik_runtime::metrics::Page;
use chronik_runtime::store::StoreError;
use chronik_runtime::wait::unless;
use chronik_table::convert::Lookup;
use chronik_types::{ErrorCode, Name, TopicId};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub use catalog::Entry;
use files::Files;
use status::Handle;

/// How many tables of a broker read their topics at a time. One more merges, and the rest of the memory is for keys.
const ROUNDS_MAX: usize = 2;
/// How long to wait before `__tables` is asked for again.
const CREATION_PAUSE: Duration = Duration::from_secs(1);

/// Whether the simulation has planted this fault in the node of `$owner`. Never in a release build.
macro_rules! planted {
    ($owner:expr, $fault:ident) => {{
        #[cfg(debug_assertions)]
        let is_planted = $owner.env().planted_fault() == Some(chronik_runtime::PlantedFault::$fault);
        #[cfg(not(debug_assertions))]
        let is_planted = false;
        is_planted
    }};
}
pub(crate) use planted;

/// Looks up the schema of a key or a value in one state of a registry.
pub type SchemaLookup = Arc<dyn Fn(Part, Identifier) -> Lookup + Send + Sync>;

/// The schema registry of this node.
pub trait SchemaSource: Send + Sync {
    /// Returns the schemas for the records of a topic. With `is_current` they are all that were registered before this
    /// call, and none is [`Lookup::Unknown`].
    ///
    /// # Errors
    /// Why the registry is unavailable.
    fn schemas(
        self: Arc<Self>,
        topic: Name,
        is_current: bool,
    ) -> BoxFuture<'static, Result<SchemaLookup, String>>;
}

/// Why a piece of work was not done, for operators. It is tried again after a backoff.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(String);

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        Failure(format!("the object store fails: {error}"))
    }
}

impl From<chronik_table::Error> for Failure {
    fn from(error: chronik_table::Error) -> Failure {
        Failure(error.0)
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        Failure(format!("{TABLES_TOPIC} answers {code}"))
    }
}

/// The tables of a broker that has an object store.
pub struct Tables {
    cluster: Arc<Cluster>,
    coordinators: Arc<Coordinators>,
    client: TopicClient,
    files: Files,
    registry: Option<Arc<dyn SchemaSource>>,
    catalog: catalog::Catalog,
    session: Mutex<Option<outside::Session>>,
    /// The tables that this broker commits to, by the id of their topic.
    committers: Mutex<BTreeMap<TopicId, Arc<Handle>>>,
    /// The topics that wait for their table because `__tables` cannot be created.
    waiting: Mutex<Vec<Name>>,
    rounds: Semaphore,
    jobs: Semaphore,
    /// What the keys of upsert tables take.
    cached_bytes: Arc<AtomicU64>,
}

impl Service for Tables {
    fn start(self: Arc<Self>) {
        let tasks = &self.cluster.tasks;
        tasks.spawn(catalog::run(Arc::clone(&self)));
        tasks.spawn(Arc::clone(&self).run());
    }

    fn metrics(&self) -> Page {
        status::page(&self.status(|_| true), &self.waiting.lock())
    }
}

impl Tables {
    /// Returns `None` if the broker has no object store.
    pub fn new(
        coordinators: &Arc<Coordinators>,
        registry: Option<Arc<dyn SchemaSource>>,
    ) -> Option<Arc<Tables>> {
        let cluster = &coordinators.cluster;
        Some(Arc::new(Tables {
            files: Files::new(&cluster.env, cluster.options.tier.as_ref()?)?,
            client: cluster.topic_client("tables"),
            cluster: Arc::clone(cluster),
            coordinators: Arc::clone(coordinators),
            registry,
            catalog: catalog::Catalog::default(),
            session: Mutex::default(),
            committers: Mutex::default(),
            waiting: Mutex::default(),
            rounds: Semaphore::new(ROUNDS_MAX),
            jobs: Semaphore::new(1),
            cached_bytes: Arc::default(),
        }))
    }

    fn env(&self) -> &dyn Env {
        &*self.cluster.env
    }

    /// Returns the most memory for rows that one round or one merge takes.
    fn rows_bytes_max(&self) -> usize {
        self.cluster.config.load().tables.buffer_bytes as usize / (ROUNDS_MAX + 2)
    }

    /// Keeps the committers and the holds in line with the image and the catalog.
    async fn run(self: Arc<Self>) {
        let cluster = &self.cluster;
        let holds = holds::Holds::start(&self);
        let mut before = None;
        let mut names = Vec::new();
        loop {
            let image_changed = cluster.quorum.image_changed();
            let listed = self.catalog.listed.next();
            let image = cluster.image();
            // The partitions must have this image's roles and settings.
            cluster.images.reached(image.end).await;
            let state = &image.state;
            if !before.replace(Arc::clone(&image)).is_some_and(|before| state.has_configs_of(&before.state)) {
                let named = state.configs_of(ResourceKind::Topic);
                names = named
                    .filter(|(_, own)| TableMode::of(*own).is_some())
                    .map(|(name, _)| Arc::clone(name))
                    .collect();
                self.committers.lock().values().for_each(|handle| handle.woken.notify());
            }
            let topics: BTreeMap<_, _> =
                names.iter().filter_map(|name| Some((state.topic_id(name)?, Arc::clone(name)))).collect();
            holds.set_topics(topics.keys().copied().collect::<BTreeSet<_>>());
            let is_missing = !topics.is_empty() && state.topic_named(TABLES_TOPIC).is_none();
            self.reconcile(state, topics).await;
            if !is_missing {
                self.waiting.lock().clear();
                unless(image_changed.over(), listed.over()).await;
            } else if self.coordinators.topics.ensure(CoordinatorTopic::TABLES).await.is_err() {
                self.waiting.lock().clone_from(&names);
                self.env().sleep(CREATION_PAUSE).await;
            }
        }
    }

    /// Ends the committers whose leader epoch has changed, then starts those that are missing.
    async fn reconcile(self: &Arc<Self>, state: &ClusterState, mut topics: BTreeMap<TopicId, Name>) {
        topics.extend(
            self.catalog.entries().iter().map(|entry| (entry.topic_id(), entry.topic.as_str().into())),
        );
        let seat = |name: &str| {
            let index = CoordinatorTopic::TABLES.partition(state, &table_name(name))?.partition;
            let topic = state.topic_named(TABLES_TOPIC)?;
            let led = topic.partition(index).filter(|one| one.leader == self.cluster.node_id())?;
            Some(catalog::Seat { topic: topic.id, index, epoch: led.leader_epoch })
        };
        let mut wanted: BTreeMap<_, _> =
            topics.into_iter().filter_map(|(id, name)| Some((id, (seat(&name)?, name)))).collect();
        let running: Vec<_> = self.committers.lock().values().cloned().collect();
        for handle in running {
            if wanted.get(&handle.topic_id).is_some_and(|(seat, _)| *seat == handle.seat) {
                wanted.remove(&handle.topic_id);
            } else {
                self.committers.lock().remove(&handle.topic_id);
                handle.tasks.end().await;
                handle.changed.notify();
            }
        }
        for (topic_id, (seat, topic)) in wanted {
            let handle = Arc::new(Handle::new(&self.cluster, topic_id, topic, seat));
            self.committers.lock().insert(topic_id, Arc::clone(&handle));
            Arc::clone(&handle.tasks).spawn(committer::run(Arc::clone(self), handle));
        }
    }
}

/// Returns the settings of a topic's table. That of a deleted topic stays as it is.
fn config_of(state: &ClusterState, topic_id: TopicId) -> TableConfig {
    let topic = state.topic(topic_id);
    let own = topic.and_then(|topic| state.config(&ConfigResource::topic(Arc::clone(&topic.name))));
    let config = own.map_or_else(|| TableConfig::resolve(&NoOverrides), |own| TableConfig::resolve(own));
    TableConfig { is_maintained: config.is_maintained && topic.is_some(), ..config }
}

/// Returns the name of a topic's table. Some readers take a dot for the end of a namespace, and Kafka lets no two topics
/// differ only in that.
pub fn table_name(topic: &str) -> String {
    topic.replace('.', "_")
}
