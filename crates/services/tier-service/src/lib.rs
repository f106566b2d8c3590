//! Tiered storage on a broker (KIP-405; docs/design/tiered-storage.md): everything that writes to the object store or
//! to `__remote_log_metadata`. Reads, local retention and followers are in [`chronik_broker_core::replicas`].
//!
//! - [`catalogs`] reads and writes that topic. The remote segments that it lists are the *catalog*.
//! - [`schedule`] gives each tiered replica a [`job`] when it has something to do: a leader uploads, expires and
//!   rewrites.
//! - [`store`] checks that the object store belongs to this cluster, and that it accepts writes.
//! - [`cleanup`] deletes objects, also those of topics that are gone.
//! - [`save`] keeps in the bucket what a restore needs besides the segments.
//! - [`recovery`] compares the logs and the catalog with the bucket, after a recovery of the quorum. [`review`] reports
//!   the records that are not served afterwards.
//! - [`switch_off`] checks that a topic loses no records when its tiering is switched off.
//!
//! A broker without an object store has none of this.

mod calls;
mod catalogs;
mod cleanup;
mod expire;
mod job;
mod recovery;
mod restored;
mod review;
mod rewrite;
mod save;
mod schedule;
mod status;
mod store;
pub mod switch_off;
mod undelete;
mod upload;

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use chronik_broker_core::calls::Handlers;
use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_broker_core::limits::rate::Rate;
use chronik_broker_core::replicas::Replicas;
use chronik_broker_core::supervisor::{Kind, Monitor, Plan, Problem};
use chronik_broker_core::{ImageChange, Service};
use chronik_calls::deletion::Pending;
use chronik_client::topic_client::TopicClient;
use chronik_config::TieringConfig;
use chronik_log::LogError;
use chronik_metadata::cluster::{ClusterState, ResourceKind, has_tier_feature};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::Env;
use chronik_runtime::line_limit::LineLimit;
use chronik_runtime::metrics::Page;
use chronik_tier::RemoteSegment;
use chronik_tier::{Remote, bucket};
use chronik_types::lock::Mutex;
use chronik_types::permit::{Deletion, Extent, Permit, Reason};
use chronik_types::{ErrorCode, Name, NodeId};
use futures_util::future::BoxFuture;
use imbl::OrdMap;

/// The longest interval between two checks for changes.
const TICK_MAX: Duration = Duration::from_millis(500);

const CATALOG: Kind = Kind::single("tier-catalog");

/// The tiered storage of a broker that has an object store.
pub struct Tiering {
    cluster: Arc<Cluster>,
    replicas: Arc<Replicas>,
    coordinators: Arc<Coordinators>,
    remote: Arc<Remote>,
    client: TopicClient,
    catalogs: Mutex<catalogs::Shared>,
    jobs: Mutex<schedule::Jobs>,
    store: Mutex<store::Health>,
    /// The rate of uploaded bytes, for the copy quota.
    copied: Rate,
    /// The number of running compaction passes.
    compactions: AtomicU32,
    warnings: LineLimit,
}

/// Why a piece of work was not done. It is tried again after a backoff.
#[derive(Clone, Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Store(#[from] bucket::Error),
    /// The store lacks the described objects, so it is not this cluster's.
    #[error(
        "it is not this cluster's store, since it lacks {0}. This broker uploads nothing and keeps its local \
         segments until its mount, URL and prefix are those of the others"
    )]
    WrongStore(String),
    #[error(
        "only {sharing} of {brokers} brokers have written to this store, so it is not used yet: all brokers need the \
         same bucket and prefix, or the same mounted folder"
    )]
    Unshared { sharing: usize, brokers: usize },
    #[error("__remote_log_metadata answers {0}")]
    Catalog(ErrorCode),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("{0}")]
    Other(String),
    /// The replica, its log or its remote segments have changed, so the work has to be planned again.
    #[error("the partition has changed meanwhile")]
    Stale,
}

/// Reports the failure of an area of work to the supervisor, or clears it. `Stale` counts as success.
fn report(monitor: &Monitor, area: &'static str, failure: Option<&Failure>) {
    let failure = failure.filter(|failure| !matches!(failure, Failure::Stale));
    monitor.report(
        area,
        failure.map(|failure| Problem::new(failure, "it is tried again; see `chronik tier status`")),
    );
}

impl Service for Tiering {
    fn plan(self: Arc<Self>, change: &ImageChange, plan: &mut Plan) {
        let state = &change.image.state;
        let metadata = CoordinatorTopic::REMOTE_LOG_METADATA;
        if !change.has_new_configs && !change.topics.contains(metadata.name) {
            return;
        }
        let catalog = state.topic_named(metadata.name).map(|topic| (topic.id, topic.partitions.len()));
        self.coordinators.plan_creation(plan, metadata, catalog.is_none() && has_tiered_topic(state));
        plan.review(CATALOG);
        if let Some((id, count)) = catalog {
            plan.want_fn(CATALOG.only(), id, &self, move |tiering, context| {
                catalogs::follow(tiering, id, count, context)
            });
        }
        plan.want_fn(Kind::single("tier-store").only(), (), &self, store::run);
        plan.want_fn(Kind::single("tier-scheduler").only(), (), &self, schedule::run);
        plan.want_fn(Kind::single("tier-cleanup").only(), (), &self, cleanup::run);
        if state.recovery().is_some() {
            plan.want_fn(Kind::single("tier-recovery").only(), (), &self, recovery::run);
        }
        plan.want_fn(Kind::single("tier-saved-state").only(), (), &self, save::run);
        plan.want_fn(Kind::single("tier-saved-schemas").only(), (), &self, save::schemas::run);
    }

    fn pending_deletions(self: Arc<Self>) -> BoxFuture<'static, Pending> {
        Box::pin(review::pending_deletions(self))
    }

    fn calls(self: Arc<Self>, handlers: &mut Handlers) {
        self.cluster.supervisor.add_calls(CATALOG, handlers, |handlers| calls::add_handlers(&self, handlers));
    }

    fn metrics(&self) -> Page {
        self.remote.metrics.page()
    }
}

impl Tiering {
    /// Returns `None` if the broker has no object store.
    pub fn new(coordinators: &Arc<Coordinators>) -> Option<Arc<Tiering>> {
        let cluster = &coordinators.cluster;
        let replicas = &coordinators.replicas;
        Some(Arc::new(Tiering {
            remote: replicas.remote.clone()?,
            client: cluster.topic_client("tiering"),
            cluster: Arc::clone(cluster),
            replicas: Arc::clone(replicas),
            coordinators: Arc::clone(coordinators),
            catalogs: Mutex::default(),
            jobs: Mutex::default(),
            store: Mutex::default(),
            copied: Rate::default(),
            compactions: AtomicU32::new(0),
            warnings: LineLimit::default(),
        }))
    }

    fn env(&self) -> &dyn Env {
        &*self.cluster.env
    }

    /// Asks for the permit to delete a segment, for a reason that does not depend on its topic's retention.
    fn permit(&self, reason: Reason, segment: &RemoteSegment) -> Option<Permit> {
        self.replicas.metrics.deletions.permit(self.cluster.image().state.trust(), deletion(reason, segment))
    }

    /// Whether this cluster may write to the bucket. It may not while a recovery of its quorum is unconfirmed, since
    /// the recovery may be a rehearsal, with the real cluster still using the bucket.
    fn owns_bucket(&self) -> bool {
        !self.cluster.image().state.is_recovering()
    }

    /// Reads from the current settings.
    fn setting<T>(&self, read: impl FnOnce(&TieringConfig) -> T) -> T {
        read(&self.cluster.config.load().tier)
    }

    /// The interval at which the background tasks poll for changes.
    fn tick(&self) -> Duration {
        TICK_MAX.min(Duration::from_millis(self.setting(|tier| tier.task_interval_ms)))
    }

    /// Returns `chronik.tier.settle.ms`, the time allowed for writes in flight to reach the object store.
    fn settle(&self) -> Duration {
        Duration::from_millis(self.setting(|tier| tier.settle_ms))
    }

    /// The pause after `failures` failures in a row.
    fn backoff(&self, failures: u32) -> Duration {
        let backoff = Backoff::from_millis(
            self.setting(|tier| tier.backoff_ms),
            self.setting(|tier| tier.backoff_max_ms),
        );
        backoff.after(failures.saturating_sub(1))
    }

    /// Logs that `what` has failed. Warnings are limited to a few a minute per node, and the rest are debug lines.
    fn warn(&self, what: std::fmt::Arguments<'_>, failure: &Failure) {
        if matches!(failure, Failure::Stale) {
            return;
        }
        match self.warnings.take(self.env().elapsed() / 60) {
            Some(left_out) => tracing::warn!(left_out, "{what} failed and will be tried again: {failure}"),
            None => tracing::debug!("{what} failed and will be tried again: {failure}"),
        }
    }
}

fn deletion(reason: Reason, RemoteSegment { partition, start, end, .. }: &RemoteSegment) -> Deletion {
    let extent = Extent::Offsets(partition.index, *start..*end);
    Deletion { reason, topic: partition.topic.clone(), topic_id: partition.topic_id, extent }
}

/// Whether a topic with these overrides is tiered. The key has no default at the broker.
fn is_tiered(overrides: &OrdMap<Name, Name>) -> bool {
    overrides.get("remote.storage.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

fn has_tiered_topic(state: &ClusterState) -> bool {
    state.configs_of(ResourceKind::Topic).any(|(_, overrides)| is_tiered(overrides))
}

/// Whether a broker is registered as Chronik with an object store.
fn is_chronik(state: &ClusterState, broker: NodeId) -> bool {
    state.broker(broker).is_some_and(|broker| has_tier_feature(&broker.features))
}

fn are_all_chronik(state: &ClusterState) -> bool {
    state.brokers().all(|broker| has_tier_feature(&broker.features))
}

#[cfg(test)]
mod tests {
    use chronik_metadata::cluster::TIER_FEATURE;
    use chronik_metadata::records::{Change, FeatureRangeRecord, RegisterBrokerRecord};
    use chronik_tier::{PartitionId, SegmentId, SegmentState};
    use chronik_types::{LeaderEpoch, Millis, Offset, PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;

    /// Returns a finished segment of `orders-0`. Each of its `epochs` has one offset, but the last has the rest.
    pub(crate) fn segment(offsets: std::ops::Range<i64>, epochs: &[i32]) -> RemoteSegment {
        let topic_id = TopicId(Uuid::from_u128(7));
        RemoteSegment {
            partition: PartitionId { topic: "orders".into(), topic_id, index: PartitionIndex(0) },
            id: SegmentId(Uuid::nil()),
            start: Offset(offsets.start),
            end: Offset(offsets.end),
            broker: NodeId(1),
            max_timestamp: Millis(0),
            event_time: Millis(0),
            epochs: epochs.iter().copied().map(LeaderEpoch).zip(offsets.map(Offset)).collect(),
            size_bytes: 1,
            custom: None,
            has_no_aborted: true,
            state: SegmentState::CopyFinished,
            origin: None,
        }
    }

    /// Returns a cluster in which the brokers `chronik` have an object store, and the brokers `kafka` are Kafka's.
    pub(crate) fn cluster(chronik: &[i32], kafka: &[i32], fenced: &[i32]) -> ClusterState {
        let mut state = ClusterState::default();
        for id in chronik.iter().chain(kafka) {
            let tier = FeatureRangeRecord { name: TIER_FEATURE.name.into(), ..Default::default() };
            state.apply(&Change::new(RegisterBrokerRecord {
                broker_id: NodeId(*id),
                features: if chronik.contains(id) { vec![tier] } else { Vec::new() },
                fenced: fenced.contains(id),
                ..Default::default()
            }));
        }
        state
    }

    #[test]
    fn a_topic_is_tiered_however_true_is_spelled() {
        for (value, expected) in [("true", true), (" TRUE ", true), ("false", false), ("", false)] {
            let overrides = OrdMap::unit("remote.storage.enable".into(), value.into());
            assert_eq!(is_tiered(&overrides), expected, "{value:?}");
        }
        assert!(!is_tiered(&OrdMap::new()));
    }

    #[test]
    fn a_fenced_kafka_broker_still_makes_the_cluster_mixed() {
        let clusters = [cluster(&[1, 2], &[], &[2]), cluster(&[1], &[2], &[]), cluster(&[1], &[2], &[2])];
        assert_eq!(clusters.each_ref().map(are_all_chronik), [true, false, false]);
    }
}
