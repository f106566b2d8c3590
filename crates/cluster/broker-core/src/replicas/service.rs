//! The replicas as a service. Gauges that are not updated continuously are computed at scrape time, from the partitions
//! that have changed since the last scrape.

use std::sync::Arc;

use chronik_calls::DescribeStorage;
use chronik_replica::closing;
use chronik_replica::schedule::{Next, Work};
use chronik_runtime::metrics::Page;
use chronik_runtime::usage::DirUsage;
use futures_util::future::BoxFuture;

use super::replication::{self, stalls};
use super::volumes::Volumes;
use super::{Replicas, change_feed, load, moves};
use crate::calls::Handlers;
use crate::service::Service;

/// The most unserved replicas that get a sample of their own.
const NAMED_UNSERVED_MAX: usize = 1000;

impl Service for Replicas {
    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(closing::close_logs(&self.cluster.env, &self.checkpoints))
    }

    fn calls(self: Arc<Self>, handlers: &mut Handlers) {
        super::kept::add_handlers(&self, handlers);
        handlers
            .add(&self, |replicas, _, DescribeStorage {}| async move { Ok(replicas.describe_problems()) });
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

    /// Describes any problem with the node's disks or network.
    pub fn health_problem(&self) -> Option<&'static str> {
        let has_offline_dir = self.dirs.iter().any(|dir| dir.data.is_offline());
        has_offline_dir.then_some("a log directory is offline").or_else(|| self.detected_fault())
    }

    /// Updates the gauges that sum over this node's partitions.
    fn measure_partitions(&self) {
        let now = self.cluster.env.now();
        self.partitions.visit(Work::Metrics, now, |partition| {
            // Whoever holds this partition's lock may be waiting for the disk.
            if partition.dir().is_hanging() {
                return Next::Again;
            }
            partition.measure();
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
