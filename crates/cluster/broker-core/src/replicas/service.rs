//! Implements [`Service`] for [`Replicas`]. Gauges that are not updated continuously are computed at scrape time, from
//! the partitions that have changed since the last scrape.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::DescribeStorage;
use chronik_calls::ListDeletions;
use chronik_calls::deletion::{Extent, Pending};
use chronik_replica::closing;
use chronik_replica::schedule::{Next, Work};
use chronik_runtime::metrics::Page;
use chronik_runtime::usage::DirUsage;
use chronik_types::acl::ResourceType;
use chronik_types::permit::{self, Deletion, Reason};
use chronik_types::{Offset, TopicId};
use futures_util::future::BoxFuture;

use super::replication::{self, stalls};
use super::volumes::Volumes;
use super::{Replicas, change_feed, load, moves};
use crate::calls::Handlers;
use crate::service::{ImageChange, Service};
use crate::supervisor::Plan;

/// The maximum number of offline replicas that get their own sample in the metrics.
const NAMED_UNSERVED_MAX: usize = 1000;
/// How long a scrape waits for a partition's lock.
const MEASURE_PATIENCE: Duration = Duration::from_millis(100);

/// The kinds of deletion that depend on settings. When a setting changes, refused deletions of these kinds may be
/// obsolete, so they are forgotten. Each review of a quorum recovery computes them again.
const PREDICTED: [Reason; 5] =
    [Reason::RetentionTime, Reason::RetentionSize, Reason::Compaction, Reason::NotTiered, Reason::KeptSize];

impl Service for Replicas {
    fn plan(self: Arc<Self>, change: &ImageChange, _: &mut Plan) {
        if change.has_new_configs {
            let is_confirmed = !change.image.state.is_recovering();
            self.metrics.deletions.forget_refused(|it| is_confirmed || PREDICTED.contains(&it.reason));
        }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(closing::close_logs(&self.cluster.env, &self.checkpoints))
    }

    fn calls(self: Arc<Self>, handlers: &mut Handlers) {
        super::kept::add_handlers(&self, handlers);
        handlers
            .add(&self, |replicas, _, DescribeStorage {}| async move { Ok(replicas.describe_problems()) });
        handlers.add(&self, |replicas, caller, ListDeletions { topic }| async move {
            let here = Arc::clone(&replicas);
            let mut history = replicas.cluster.run_maintenance(move || here.deletions_of(&topic)).await;
            history.retain(|(_, entry)| match &entry.extent {
                Extent::Group(group) => caller.lists(ResourceType::Group, None, group),
                _ => true,
            });
            Ok(history)
        });
    }

    fn pending_deletions(self: Arc<Self>) -> BoxFuture<'static, Pending> {
        let here = Arc::clone(&self);
        Box::pin(async move { self.cluster.run_maintenance(move || here.ask_logs()).await })
    }

    fn metrics(&self) -> Page {
        self.metrics.fetch_sessions.set(self.sessions.count() as i64);
        self.cluster.quorum.measure(&self.metrics);
        self.cluster.budget.measure(&self.metrics);
        let full = self.dirs.iter().filter(|dir| dir.data.is_full()).count();
        self.metrics.dirs_full.set(full as i64);
        let offline = self.dirs.iter().filter(|dir| dir.data.is_offline()).count();
        self.metrics.dirs_offline.set(offline as i64);
        let image = self.cluster.image();
        let active = image.state.brokers().filter(|broker| broker.is_active()).count();
        let fenced = image.state.brokers().filter(|broker| broker.fenced).count();
        self.metrics.brokers_active.set(active as i64);
        self.metrics.brokers_fenced.set(fenced as i64);
        self.metrics.partitions_leaderless.set(image.state.leaderless_count() as i64);
        self.measure_partitions();
        self.measure_unserved();
        self.metrics.replicas_stalled.set(stalls::all(self).iter().map(|stall| stall.replicas as i64).sum());
        self.measure_usage();
        Volumes::measure(self).metrics()
    }
}

impl Replicas {
    pub(crate) fn start(self: &Arc<Self>) {
        if self.cluster.options.feeds_changes {
            change_feed::start(self);
        }
        replication::start(self);
        moves::start(self);
        load::start(self);
    }

    /// Returns the deletions in users' topics that this node has refused since a quorum recovery. Omits the deletions
    /// requested by mirrors that have since stopped.
    pub fn refused_deletions(&self) -> Pending {
        let image = self.cluster.image();
        let is_intended = |Deletion { reason, topic, .. }: &Deletion| match reason {
            Reason::MirrorStart | Reason::MirrorDiverged | Reason::MirrorOffsets => {
                image.state.mirrored(topic).is_some_and(|of| of.state.is_read_only())
            }
            _ => self.cluster.internal_topic(topic).is_none(),
        };
        let (refused, is_complete) = self.metrics.deletions.refused();
        let mut pending = Pending::default();
        pending.add(refused.into_iter().filter(is_intended));
        if !is_complete {
            pending
                .unknown
                .push("its list of refused deletions has overflowed, so some are not shown".to_owned());
        }
        pending
    }

    /// Returns this broker's upcoming deletions: what retention and compaction will remove from users' topics, stray
    /// logs of unknown partitions, and deleted topics whose undelete period has expired. Also enforces the space limits
    /// on the logs of deleted topics now, so that any refused deletions are recorded. Blocks.
    fn ask_logs(&self) -> Pending {
        super::kept::enforce(self);
        let now = self.cluster.clocks.date(&*self.cluster.env);
        let mut pending = Pending::default();
        let all = self.partitions.all();
        for partition in all.iter().filter(|it| self.cluster.internal_topic(&it.name.topic).is_none()) {
            match partition.pending_deletions(now) {
                Ok(deletions) => pending.add(deletions),
                Err(error) => pending.unknown.push(format!("{} cannot be read: {error}", partition.name)),
            }
        }
        pending
            .unknown
            .extend(self.unserved().iter().map(|(name, _)| format!("its log of {name} is not open")));
        let image = self.cluster.image();
        for dir in self.broker_dirs().filter(|dir| !dir.data.is_unusable()) {
            match dir.log_dir.stray_logs() {
                Ok(strays) => pending.add(strays.into_iter().filter_map(|(name, id)| {
                    let id = id.unwrap_or(TopicId::ZERO);
                    let is_known =
                        image.state.topic(id).is_some_and(|it| it.partition(name.partition).is_some());
                    let extent = permit::Extent::Offsets(name.partition, Offset::ZERO..Offset::ZERO);
                    (!is_known).then(|| Deletion {
                        extent,
                        ..Deletion::of_topic(Reason::UnknownTopic, &name.topic, id)
                    })
                })),
                Err(error) => pending.unknown.push(format!("its stray logs cannot be read: {error}")),
            }
        }
        let kept_ms = self.cluster.config().undelete.kept_ms;
        pending.add(image.state.kept_ids().filter_map(|id| {
            let kept = image.state.kept_topic(id)?;
            let is_over = kept.deleted_at.0.saturating_add_unsigned(kept_ms.max(kept.kept_ms)) <= now.0;
            is_over.then(|| Deletion::of_topic(Reason::KeptTime, &kept.name.into(), id))
        }));
        pending
    }

    /// Describes any problem with the node's disks or network.
    pub fn health_problem(&self) -> Option<&'static str> {
        let has_offline_dir = self.dirs.iter().any(|dir| dir.data.is_offline());
        has_offline_dir.then_some("a log directory is offline").or_else(|| self.detected_fault())
    }

    /// Updates the gauges that sum over this node's partitions.
    fn measure_partitions(&self) {
        let now = self.cluster.env.now();
        let mut patience = MEASURE_PATIENCE;
        self.partitions.visit(Work::Metrics, now, |partition| {
            // Skip a partition whose lock's holder may be waiting for a hung disk. Wait for one such lock only.
            if partition.dir().is_hanging() {
                return Next::Again;
            }
            if !partition.measure(patience) {
                patience = Duration::ZERO;
                return Next::Again;
            }
            Next::Idle
        });
    }

    fn measure_unserved(&self) {
        let unserved = self.unserved();
        self.metrics.partitions_offline.set(unserved.len() as i64);
        let named = unserved.into_iter().take(NAMED_UNSERVED_MAX).map(|(name, why)| (name, why.label()));
        *self.metrics.usage.offline.lock() = named.collect();
    }

    fn measure_usage(&self) {
        let working = self.dirs.iter().filter(|dir| !dir.data.is_offline());
        let dirs = working.filter_map(|dir| {
            let space = dir.log_dir.space().ok()?;
            let path = dir.data.path.display().to_string();
            Some(DirUsage { path, free_bytes: space.available_bytes, total_bytes: space.total_bytes })
        });
        *self.metrics.usage.dirs.lock() = dirs.collect();
    }
}
