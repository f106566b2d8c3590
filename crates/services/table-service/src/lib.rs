//! Topics as Iceberg tables (docs/design/tables.md). A table records a next offset per partition, and reflects every
//! committed record below it exactly once, and none above.
//!
//! - [`catalog`] reads `__tables`, which points to each table's metadata. [`outside`] talks to an external catalog.
//! - The leader of a table's `__tables` partition runs its [`committer`]. The committer uses [`ingest`] to read the
//!   topic into new files, [`upsert`] to delete replaced rows, and [`jobs`] to merge files and delete unused ones.
//! - [`calls`] queues the [`requests`] of clients: to [`verify`] a table, or to [`erase`] rows.
//! - [`create`] begins, replaces and drops tables.
//! - [`adopt`] finds the commits that `__tables` has lost.
//! - [`days`] charges producers for the files that their timestamps cause.
//! - [`files`] reads the object store, and [`output`] writes to it.
//! - [`holds`] makes retention and compaction wait. [`status`] has what a committer tells others.
//!
//! A broker without an object store has none of this. Without a table, the only work is to look at the topics that
//! change.

mod adopt;
mod calls;
mod catalog;
mod committer;
mod counted;
mod create;
mod days;
mod erase;
mod error;
mod files;
mod holds;
mod ingest;
mod jobs;
mod output;
mod outside;
mod preview;
mod requests;
mod status;
mod upsert;
mod verify;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_broker_core::calls::Handlers;
use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_broker_core::produce::ProduceHook;
use chronik_broker_core::supervisor::{self, Kind, Plan, TaskId};
use chronik_broker_core::{ImageChange, Service};
use chronik_calls::deletion::Pending;
use chronik_client::topic_client::TopicClient;
use chronik_config::{NoOverrides, TableConfig, TableMode};
use chronik_metadata::cluster::{ClusterState, ConfigResource, TABLES_TOPIC};
use chronik_registry::framing::Part;
use chronik_runtime::env::Env;
use chronik_runtime::metrics::{Page, write_all};
use chronik_runtime::wait::Changes;
use chronik_table::convert::{Lookup, Named};
use chronik_table::maintenance::Policy;
use chronik_types::lock::Mutex;
use chronik_types::permit::{Deletion, Extent, Permit, Reason};
use chronik_types::{Name, SortedMap, TopicId};
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;

pub use catalog::Entry;
pub use error::{CatalogError, Failure};
use files::Files;
use status::Handle;

/// How long the review of a recovery waits for the store.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);
/// How many tables of a broker read their topics at a time. The buffer memory has a share for each, one for a merge,
/// and one for the keys of upserts.
const ROUNDS_MAX: usize = 2;

/// Commits to one table.
const COMMITTER: Kind = Kind::per_topic("table");
/// Follows `__tables`.
const CATALOG: Kind = Kind::single("table-catalog");
/// Holds back retention.
const HOLDS: Kind = Kind::single("table-retention");

/// Looks up the schema of a key or a value in one state of a registry.
pub type SchemaLookup = Arc<dyn Fn(Part, Named) -> Lookup + Send + Sync>;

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

/// The tables of a broker that has an object store.
pub struct Tables {
    cluster: Arc<Cluster>,
    coordinators: Arc<Coordinators>,
    client: TopicClient,
    files: Files,
    registry: Option<Arc<dyn SchemaSource>>,
    catalog: catalog::Catalog,
    session: Mutex<Option<outside::Session>>,
    /// The topics whose `chronik.table` is on.
    topics: Mutex<SortedMap<Name, TopicId>>,
    topics_changed: Changes,
    rounds: Semaphore,
    jobs: Semaphore,
    sweeps: Semaphore,
    previews: Semaphore,
    /// The size of the key caches of all upsert tables.
    cached_bytes: Arc<AtomicU64>,
    spills: Arc<upsert::spill::Spills>,
    accounts: Mutex<days::Accounts>,
    /// When this broker has started.
    started: chronik_types::Millis,
}

impl Service for Tables {
    fn plan(self: Arc<Self>, change: &ImageChange, plan: &mut Plan) {
        let state = &change.image.state;
        if change.has_new_configs {
            self.committers().iter().for_each(|handle| handle.woken.notify());
        }
        let has_new_topics = self.follow_topics(change);
        let has_new_entries = self.catalog.has_new_entries.swap(false, Ordering::AcqRel);
        if !(has_new_topics || has_new_entries || change.topics.contains(TABLES_TOPIC)) {
            return;
        }
        let catalog = state.topic_named(TABLES_TOPIC).map(|topic| (topic.id, topic.partitions.len()));
        let is_used = !self.topics.lock().is_empty();
        self.coordinators.plan_creation(plan, CoordinatorTopic::TABLES, is_used && catalog.is_none());
        plan.review(CATALOG);
        if let Some((id, count)) = catalog {
            plan.want_fn(CATALOG.only(), id, &self, move |tables, context| {
                catalog::follow(tables, id, count, context)
            });
        }
        // `HOLDS` is never reviewed, and so never stopped: after the last table is switched off, it still has to
        // release that table's logs.
        if is_used {
            plan.want_fn(HOLDS.only(), (), &self, |tables, _| holds::run(tables));
        }
        self.plan_committers(state, plan);
    }

    fn calls(self: Arc<Self>, handlers: &mut Handlers) {
        self.cluster
            .supervisor
            .add_calls(COMMITTER, handlers, |handlers| calls::add_handlers(&self, handlers));
    }

    fn pending_deletions(self: Arc<Self>) -> BoxFuture<'static, Pending> {
        Box::pin(async move {
            let mut pending = Pending::default();
            if self.cluster.reviews_bucket() {
                match self.env().timeout(LISTING_TIMEOUT, self.unknown_tables()).await {
                    Some(Ok(unknown)) => pending.add(unknown),
                    _ => pending.unknown.push("the tables in the bucket cannot be listed".to_owned()),
                }
            }
            for handle in self.committers().iter().filter(|handle| !handle.state.lock().has_asked) {
                pending
                    .unknown
                    .push(format!("it has not compared the table of {} with its topic", handle.topic));
            }
            pending
        })
    }

    fn produce_hook(self: Arc<Self>) -> Option<Arc<dyn ProduceHook>> {
        Some(self)
    }

    fn metrics(&self) -> Page {
        let mut page = status::page(&self.status(&self.committers()));
        if self.cluster.image().state.topic_id(TABLES_TOPIC).is_some() {
            write_all(&mut page, counted::Counters::METRICS, &self.files.counters);
        }
        page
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
            topics: Mutex::default(),
            topics_changed: Changes::default(),
            rounds: Semaphore::new(ROUNDS_MAX),
            jobs: Semaphore::new(1),
            sweeps: Semaphore::new(1),
            previews: Semaphore::new(1),
            cached_bytes: Arc::default(),
            spills: upsert::spill::Spills::new(Arc::clone(&coordinators.replicas.dirs)),
            accounts: Mutex::default(),
            started: cluster.env.now(),
        }))
    }

    fn env(&self) -> &dyn Env {
        &*self.cluster.env
    }

    /// Returns the most memory for rows that one round or one merge takes.
    fn rows_bytes_max(&self) -> usize {
        self.cluster.budget.buffer_bytes(self.cluster.config.load().tables.buffer_bytes) / (ROUNDS_MAX + 2)
    }

    /// Returns how a topic's table is maintained, unless the topic is deleted.
    fn policy(&self, topic_id: TopicId) -> Option<Policy> {
        let image = self.cluster.image();
        let topic = self.cluster.topic_config(&image, &image.state.topic(topic_id)?.name);
        Some(Policy::new(&config_of(&image.state, topic_id), topic.max_compaction_lag_ms))
    }

    /// Asks for the permit to delete rows or files of a table.
    fn permit(&self, deletion: Deletion) -> Option<Permit> {
        let image = self.cluster.image();
        let trust = match image.state.topic(deletion.topic_id) {
            Some(topic) => self.cluster.topic_config(&image, &topic.name).trust,
            None => image.state.trust(),
        };
        self.coordinators.replicas.metrics.deletions.permit(trust, deletion)
    }

    /// Like [`Tables::permit`], for a deletion that a client has asked for, which is always permitted.
    fn require(&self, reason: Reason, entry: &Entry, extent: Extent) -> Permit {
        self.coordinators.replicas.metrics.deletions.require(deletion(reason, entry, extent))
    }

    /// Returns the prefix of this cluster's keys in the object store.
    fn prefix(&self) -> &str {
        self.cluster.options.tier.as_ref().map_or("", |tier| &tier.layout.prefix)
    }

    /// Returns the tables that this broker commits to.
    fn committers(&self) -> Vec<Arc<Handle>> {
        self.cluster.supervisor.tasks(COMMITTER)
    }

    /// Updates the topics that have a table. Returns whether one of them has changed.
    fn follow_topics(&self, change: &ImageChange) -> bool {
        let state = &change.image.state;
        let mut topics = self.topics.lock();
        let mut has_changed = false;
        for name in &change.topics {
            let mode =
                state.config(&ConfigResource::topic(Arc::clone(name))).and_then(|own| TableMode::of(own));
            let id = mode.and_then(|_| state.topic_id(name));
            has_changed |= topics.remove(name).is_some() || id.is_some();
            topics.extend(id.map(|id| (Arc::clone(name), id)));
        }
        if has_changed {
            self.topics_changed.notify();
        }
        has_changed
    }

    /// Adds a committer to `plan` for each table whose partition of `__tables` this broker leads.
    fn plan_committers(self: &Arc<Self>, state: &ClusterState, plan: &mut Plan) {
        let mut topics: SortedMap<_, _> =
            self.topics.lock().iter().map(|(name, id)| (*id, Arc::clone(name))).collect();
        topics.extend(
            self.catalog.entries().iter().map(|entry| (entry.topic_id(), entry.topic.as_str().into())),
        );
        let leadership = |name: &str| {
            let index = CoordinatorTopic::TABLES.partition(state, &table_name(name))?.partition;
            let topic = state.topic_named(TABLES_TOPIC)?;
            let led = topic.partition(index).filter(|one| one.leader == self.cluster.node_id())?;
            Some(catalog::Leadership { topic: topic.id, index, epoch: led.leader_epoch })
        };
        plan.review(COMMITTER);
        for (topic_id, topic) in topics {
            let Some(leadership) = leadership(&topic) else { continue };
            plan.want(committer_id(&topic, topic_id), leadership, |monitor| {
                Handle::new(self, monitor, topic_id, topic, leadership)
            });
        }
    }
}

fn deletion(reason: Reason, entry: &Entry, extent: Extent) -> Deletion {
    Deletion { reason, topic: entry.topic.as_str().into(), topic_id: entry.source_id(), extent }
}

fn committer_id(topic: &Name, topic_id: TopicId) -> TaskId {
    COMMITTER.of(topic, supervisor::Part::Topic(topic_id))
}

/// Returns the settings of a topic's table. A deleted topic has the defaults.
fn config_of(state: &ClusterState, topic_id: TopicId) -> TableConfig {
    let topic = state.topic(topic_id);
    let own = topic.and_then(|topic| state.config(&ConfigResource::topic(Arc::clone(&topic.name))));
    own.map_or_else(|| TableConfig::resolve(&NoOverrides), |own| TableConfig::resolve(own))
}

/// Returns the name of a topic's table. Dots become underscores, because some readers take a dot for the end of a
/// namespace. Kafka allows no two topics whose names differ only in these two characters.
pub fn table_name(topic: &str) -> String {
    topic.replace('.', "_")
}
