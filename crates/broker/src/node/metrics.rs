//! The metrics page. Gauges that are not updated continuously are computed at scrape time, from the partitions
//! that have changed since the last scrape.

use chronik_replica::schedule::{Next, Work};
use chronik_runtime::usage::DirUsage;

use super::Node;

/// The most unserved replicas that get a sample of their own.
const NAMED_UNSERVED_MAX: usize = 1000;

impl Node {
    /// The metrics page, in Prometheus' text format.
    pub fn metrics_page(&self) -> String {
        let (cluster, replicas) = (&self.services.cluster, &self.services.replicas);
        self.metrics.fetch_sessions.set(replicas.sessions.count() as i64);
        cluster.quorum.measure(&self.metrics);
        let full = replicas.dirs.iter().filter(|dir| dir.data.is_full()).count();
        self.metrics.dirs_full.set(full as i64);
        let image = cluster.image();
        let active = image.state.brokers().filter(|broker| broker.is_active()).count();
        let fenced = image.state.brokers().filter(|broker| broker.fenced).count();
        self.metrics.brokers_active.set(active as i64);
        self.metrics.brokers_fenced.set(fenced as i64);
        self.metrics.partitions_leaderless.set(image.state.leaderless_count() as i64);
        self.measure_partitions();
        self.measure_unserved();
        self.metrics
            .replicas_stalled
            .set(self.stalled_replicas().iter().map(|stall| stall.replicas as i64).sum());
        self.measure_usage();
        self.services.coordinators.measure_share_state();
        self.metrics.set_group_counts(self.services.coordinators.count_groups());
        self.services.shares.measure();
        self.metrics.streams_rebalances.inc_by(self.services.coordinators.take_streams_rebalances());
        let (groups, left_out) = self.services.coordinators.progress_of_groups();
        let of_tiering = replicas.remote.as_ref().map(|remote| remote.metrics.page()).unwrap_or_default();
        let of_registry =
            self.services.registry.as_ref().map(|registry| registry.metrics_page()).unwrap_or_default();
        of_tiering + &of_registry + &self.metrics.page(&groups, left_out)
    }

    /// The metrics of tiered storage under Kafka's names; empty without an object store.
    pub fn kafka_tiering_metrics(&self) -> String {
        self.services.replicas.remote.as_ref().map(|remote| remote.metrics.kafka_page()).unwrap_or_default()
    }

    /// The metrics that clients have pushed, as lines to put before [`Node::metrics_page`].
    pub fn client_metrics(&self) -> String {
        self.services.telemetry.page()
    }

    /// Updates the gauges that sum over this node's partitions.
    fn measure_partitions(&self) {
        let now = self.services.cluster.env.now();
        self.services.replicas.partitions.visit(Work::Metrics, now, |partition| {
            // Whoever holds this partition's lock may be waiting for the disk.
            if partition.dir().is_hanging() {
                return Next::Again;
            }
            partition.measure();
            Next::Idle
        });
    }

    fn measure_unserved(&self) {
        let unserved = self.unserved_replicas();
        self.metrics.partitions_offline.set(unserved.len() as i64);
        let named = unserved.into_iter().take(NAMED_UNSERVED_MAX).map(|(name, why)| (name, why.label()));
        *self.metrics.usage.offline.lock() = named.collect();
    }

    fn measure_usage(&self) {
        *self.metrics.usage.topics.lock() = self.metrics.topics();
        let working = self.services.replicas.dirs.iter().filter(|dir| !dir.data.is_offline());
        let dirs = working.filter_map(|dir| {
            let (space, path) = (dir.log_dir.space().ok()?, dir.data.path.display().to_string());
            Some(DirUsage { path, free_bytes: space.available_bytes, total_bytes: space.total_bytes })
        });
        *self.metrics.usage.dirs.lock() = dirs.collect();
    }
}
