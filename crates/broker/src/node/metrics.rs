//! The metrics page. Gauges that are not updated continuously are computed at scrape time.

use std::collections::BTreeMap;

use chronik_runtime::usage::{DirUsage, TopicUsage};
use chronik_state::image::MetadataImage;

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
        self.measure_replication(&image);
        self.measure_unserved();
        self.measure_usage();
        self.services.coordinators.measure_share_state();
        self.metrics.set_group_counts(self.services.coordinators.count_groups());
        self.services.shares.measure();
        self.metrics.streams_rebalances.inc_by(self.services.coordinators.take_streams_rebalances());
        let (groups, left_out) = self.services.coordinators.progress_of_groups();
        self.metrics.page(&groups, left_out)
    }

    /// The metrics that clients have pushed, as lines to put before [`Node::metrics_page`].
    pub fn client_metrics(&self) -> String {
        self.services.telemetry.page()
    }

    /// Updates the replication gauges for the partitions that this node leads, and the count of leaderless partitions.
    fn measure_replication(&self, image: &MetadataImage) {
        let all = image.state.topics().flat_map(|topic| topic.partitions.values());
        let (mut led, mut under_replicated, mut leaderless) = (0, 0, 0);
        for partition in all {
            leaderless += i64::from(!partition.has_leader());
            if partition.leader == self.id() {
                led += 1;
                under_replicated += i64::from(partition.isr.len() < partition.replicas.len());
            }
        }
        let open = self.services.replicas.partitions.all();
        let under_min_isr = open.iter().filter(|partition| partition.is_under_min_isr()).count();
        self.metrics.partitions_led.set(led);
        self.metrics.partitions_under_replicated.set(under_replicated);
        self.metrics.partitions_under_min_isr.set(under_min_isr as i64);
        self.metrics.partitions_leaderless.set(leaderless);
    }

    fn measure_unserved(&self) {
        let unserved = self.unserved_replicas();
        self.metrics.partitions_offline.set(unserved.len() as i64);
        let named = unserved.into_iter().take(NAMED_UNSERVED_MAX).map(|(name, why)| (name, why.label()));
        *self.metrics.usage.offline.lock() = named.collect();
    }

    fn measure_usage(&self) {
        let mut topics = BTreeMap::new();
        for partition in self.services.replicas.partitions.all() {
            let topic = topics.entry(partition.name.topic.clone()).or_insert_with(|| TopicUsage {
                name: partition.name.topic.clone(),
                traffic: partition.traffic.clone(),
                size_bytes: 0,
            });
            topic.size_bytes += partition.with_log(|log, _| log.size_bytes()).unwrap_or(0);
        }
        *self.metrics.usage.topics.lock() = topics.into_values().collect();
        let working = self.services.replicas.dirs.iter().filter(|dir| !dir.data.is_offline());
        let dirs = working.filter_map(|dir| {
            let (space, path) = (dir.log_dir.space().ok()?, dir.data.path.display().to_string());
            Some(DirUsage { path, free_bytes: space.available_bytes, total_bytes: space.total_bytes })
        });
        *self.metrics.usage.dirs.lock() = dirs.collect();
    }
}
