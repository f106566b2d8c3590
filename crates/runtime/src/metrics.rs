//! The node's metrics. They are named and registered here; the components that update them hold the handles.
//!
//! Names follow Prometheus' conventions with the prefix `chronik_`; durations are in seconds, sizes in bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_types::NodeId;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::requests::Requests;
use crate::share_state::ShareStateMetrics;
use crate::shares::ShareMetrics;
use crate::usage::Usage;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabels {
    group: String,
    topic: String,
    partition: i32,
}

/// A group's committed offset and lag for one partition.
pub struct Progress {
    /// The group.
    pub group: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// The partition's index.
    pub partition: i32,
    /// The group's committed offset.
    pub committed: i64,
    /// The consumer lag in records, if this broker has a replica to compute it from.
    pub lag: Option<i64>,
}

/// A topic's produce and consume traffic on this node since it started, and its replicas here.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Records appended where this node leads.
    pub records_in: Counter,
    /// Bytes of the appended batches.
    pub bytes_in: Counter,
    /// Bytes handed out to consumers, not to other replicas.
    pub bytes_consumed: Counter,
    /// The open replicas, as of the latest scrape.
    pub replicas: Gauge,
    /// Their total size, as of the latest scrape.
    pub size_bytes: Gauge,
}

/// The node's counters.
pub struct Metrics {
    registry: Mutex<Registry>,
    /// How many requests there were, how long they took, and how they were answered.
    pub requests: Arc<Requests>,
    /// Metrics by topic and by log directory.
    pub usage: Arc<Usage>,
    /// Metrics of the share coordinator and of dead letters.
    pub share_state: Arc<ShareStateMetrics>,
    /// The share sessions and share partitions.
    pub shares: Arc<ShareMetrics>,
    /// Bytes of records appended.
    pub bytes_in: Counter,
    /// Batches appended.
    pub batches_in: Counter,
    /// Records appended.
    pub records_in: Counter,
    /// Bytes of records handed out to fetches.
    pub bytes_out: Counter,
    /// The part of `bytes_out` that went to consumers.
    pub bytes_consumed: Counter,
    /// The traffic of each topic, by name. An entry that no partition shares is dropped.
    traffic: Mutex<BTreeMap<Arc<str>, Arc<Traffic>>>,
    /// Batches refused.
    pub batches_refused: Counter,
    /// Syncs of log files, each of which may cover many batches.
    pub syncs: Counter,
    /// Connections that are open.
    pub connections: Gauge,
    /// Connections that were refused or closed for a fault of the peer.
    pub connections_refused: Counter,
    /// Certificates of clients that were refused.
    pub certificates_refused: Counter,
    pub fetch_sessions: Gauge,
    pub partitions: Gauge,
    pub partitions_offline: Gauge,
    pub partitions_led: Gauge,
    pub partitions_under_replicated: Gauge,
    pub partitions_under_min_isr: Gauge,
    pub partitions_leaderless: Gauge,
    /// ISR shrinks of partitions that this node led.
    pub isr_shrinks: Counter,
    /// ISR expansions of partitions that this node led.
    pub isr_expansions: Counter,
    /// The longest time that an open transaction has held back a last stable offset, in seconds.
    pub last_stable_offset_age: Gauge,
    /// The number of followers that have not fetched for several seconds.
    pub replicas_stalled: Gauge,
    pub dirs_full: Gauge,
    pub dirs_degraded: Gauge,
    /// The longest recent probe sync of a log directory, in milliseconds.
    pub sync_probe_latency: Gauge,
    pub is_unreachable: Gauge,
    pub unreachable_brokers: Gauge,
    pub metadata_offset: Gauge,
    pub controller_epoch: Gauge,
    pub is_controller: Gauge,
    pub quorum_end: Gauge,
    pub quorum_high_watermark: Gauge,
    pub quorum_waits_for_room: Gauge,
    pub brokers_active: Gauge,
    pub brokers_fenced: Gauge,
    /// Logs compacted.
    pub cleanings: Counter,
    /// Bytes that compaction read and wrote.
    pub cleaner_bytes: Counter,
    /// Unfinished moves between log directories, and the bytes that such moves have copied.
    pub log_dir_moves: Gauge,
    pub log_dir_move_bytes: Counter,
    pub max_dirty_percent: Gauge,
    pub uncleanable: Gauge,
    pub telemetry_series: Gauge,
    /// Data points of clients that the OTLP address has accepted.
    pub telemetry_points_exported: Counter,
    /// Data points of clients that were asked for, but neither shown nor exported.
    pub telemetry_points_dropped: Counter,
    /// The groups' committed offsets, rebuilt on each scrape.
    group_committed: Family<GroupLabels, Gauge>,
    group_lag: Family<GroupLabels, Gauge>,
    group_left_out: Gauge,
    /// The number of groups by protocol and state, rebuilt on each scrape.
    group_counts: Family<[(&'static str, String); 2], Gauge>,
    /// Times that the epoch of a streams group was bumped.
    pub streams_rebalances: Counter,
}

impl Default for Metrics {
    /// Creates and registers all metrics.
    fn default() -> Metrics {
        let mut registry = Registry::with_prefix("chronik");
        let requests = Arc::<Requests>::default();
        registry.register_collector(Box::new(Arc::clone(&requests)));
        let usage = Arc::<Usage>::default();
        registry.register_collector(Box::new(Arc::clone(&usage)));
        let share_state = Arc::<ShareStateMetrics>::default();
        registry.register_collector(Box::new(Arc::clone(&share_state)));
        let metrics = Metrics {
            registry: Mutex::default(),
            requests,
            usage,
            share_state,
            shares: Arc::default(),
            bytes_in: Counter::default(),
            batches_in: Counter::default(),
            records_in: Counter::default(),
            bytes_out: Counter::default(),
            bytes_consumed: Counter::default(),
            traffic: Mutex::default(),
            batches_refused: Counter::default(),
            syncs: Counter::default(),
            connections: Gauge::default(),
            connections_refused: Counter::default(),
            certificates_refused: Counter::default(),
            fetch_sessions: Gauge::default(),
            partitions: Gauge::default(),
            partitions_offline: Gauge::default(),
            partitions_led: Gauge::default(),
            partitions_under_replicated: Gauge::default(),
            partitions_under_min_isr: Gauge::default(),
            partitions_leaderless: Gauge::default(),
            isr_shrinks: Counter::default(),
            isr_expansions: Counter::default(),
            last_stable_offset_age: Gauge::default(),
            replicas_stalled: Gauge::default(),
            dirs_full: Gauge::default(),
            dirs_degraded: Gauge::default(),
            sync_probe_latency: Gauge::default(),
            is_unreachable: Gauge::default(),
            unreachable_brokers: Gauge::default(),
            metadata_offset: Gauge::default(),
            controller_epoch: Gauge::default(),
            is_controller: Gauge::default(),
            quorum_end: Gauge::default(),
            quorum_high_watermark: Gauge::default(),
            quorum_waits_for_room: Gauge::default(),
            brokers_active: Gauge::default(),
            brokers_fenced: Gauge::default(),
            cleanings: Counter::default(),
            cleaner_bytes: Counter::default(),
            log_dir_moves: Gauge::default(),
            log_dir_move_bytes: Counter::default(),
            max_dirty_percent: Gauge::default(),
            uncleanable: Gauge::default(),
            telemetry_series: Gauge::default(),
            telemetry_points_exported: Counter::default(),
            telemetry_points_dropped: Counter::default(),
            group_committed: Family::default(),
            group_lag: Family::default(),
            group_left_out: Gauge::default(),
            group_counts: Family::default(),
            streams_rebalances: Counter::default(),
        };
        metrics.register(&mut registry);
        metrics.register_groups(&mut registry);
        metrics.shares.register(&mut registry);
        *metrics.registry.lock() = registry;
        metrics
    }
}

impl Metrics {
    fn register(&self, registry: &mut Registry) {
        let mut counter =
            |name: &str, help: &str, counter: &Counter| registry.register(name, help, counter.clone());
        counter("produced_bytes", "Bytes of record batches appended", &self.bytes_in);
        counter("produced_batches", "Record batches appended", &self.batches_in);
        counter("produced_records", "Records appended", &self.records_in);
        counter("refused_batches", "Record batches refused", &self.batches_refused);
        counter("fetched_bytes", "Bytes of record batches handed out", &self.bytes_out);
        counter("consumed_bytes", "Bytes of record batches handed out to consumers", &self.bytes_consumed);
        counter("cleaner_runs", "Logs compacted", &self.cleanings);
        counter("cleaner_bytes", "Bytes that compaction read and wrote", &self.cleaner_bytes);
        counter("log_dir_move_bytes", "Bytes copied between log directories", &self.log_dir_move_bytes);
        counter("syncs", "Syncs of log files to the disk", &self.syncs);
        let shrinks = "Times that replicas fell out of sync with this node";
        counter("isr_shrinks", shrinks, &self.isr_shrinks);
        let expansions = "Times that replicas were in sync with this node again";
        counter("isr_expansions", expansions, &self.isr_expansions);
        counter(
            "connections_refused",
            "Connections refused, or closed because of an error",
            &self.connections_refused,
        );
        counter(
            "certificates_refused",
            "Certificates of clients that were refused",
            &self.certificates_refused,
        );
        let exported = "Data points of clients that the OTLP address has accepted";
        counter("telemetry_points_exported", exported, &self.telemetry_points_exported);
        let dropped = "Data points of clients that were neither shown nor exported";
        counter("telemetry_points_dropped", dropped, &self.telemetry_points_dropped);
        let mut gauge = |name: &str, help: &str, gauge: &Gauge| registry.register(name, help, gauge.clone());
        gauge("connections", "Open connections", &self.connections);
        gauge("fetch_sessions", "Fetch sessions in the cache", &self.fetch_sessions);
        gauge("partitions", "Partitions on this node", &self.partitions);
        let dirty_help = "Share of the dirtiest compacted log that is not compacted";
        gauge("cleaner_max_dirty_percent", dirty_help, &self.max_dirty_percent);
        gauge("cleaner_uncleanable_partitions", "Partitions that cannot be compacted", &self.uncleanable);
        gauge("log_dir_moves", "Unfinished moves between log directories", &self.log_dir_moves);
        gauge("partitions_offline", "Replicas that this node cannot serve", &self.partitions_offline);
        gauge("partitions_led", "Partitions that this node leads", &self.partitions_led);
        let under_replicated = "Partitions that this node leads and that have replicas out of sync";
        gauge("partitions_under_replicated", under_replicated, &self.partitions_under_replicated);
        let under_min_isr =
            "Partitions that this node leads and that have fewer replicas in sync than min.insync.replicas";
        gauge("partitions_under_min_isr", under_min_isr, &self.partitions_under_min_isr);
        gauge(
            "partitions_leaderless",
            "Partitions of the cluster without a leader",
            &self.partitions_leaderless,
        );
        let age = "Longest time that an open transaction has kept readers of committed records waiting";
        gauge("last_stable_offset_age_seconds", age, &self.last_stable_offset_age);
        gauge(
            "log_dirs_full",
            "Log directories that refuse writes because their disk is full",
            &self.dirs_full,
        );
        gauge(
            "replicas_stalled",
            "Followers that have not fetched for several seconds",
            &self.replicas_stalled,
        );
        gauge("log_dirs_degraded", "Log directories whose syncs hang or are slow", &self.dirs_degraded);
        let latency = "Longest recent probe sync of a log directory; 0 while the directories are idle";
        gauge("sync_probe_latency_milliseconds", latency, &self.sync_probe_latency);
        gauge("broker_unreachable", "1 while most other brokers cannot reach this one", &self.is_unreachable);
        gauge("unreachable_brokers", "Brokers that this one cannot reach", &self.unreachable_brokers);
        gauge("metadata_applied_offset", "Metadata log applied up to", &self.metadata_offset);
        gauge("controller_epoch", "Epoch of the active controller", &self.controller_epoch);
        gauge("controller_active", "Whether this node is the active controller", &self.is_controller);
        gauge("quorum_log_end_offset", "End of this node's metadata log", &self.quorum_end);
        gauge(
            "quorum_high_watermark",
            "End of the committed metadata, as far as this node knows",
            &self.quorum_high_watermark,
        );
        let held_up = "Whether the metadata log or a vote waits for room on a full disk";
        gauge("quorum_waits_for_room", held_up, &self.quorum_waits_for_room);
        gauge("brokers_active", "Brokers that are registered and not fenced", &self.brokers_active);
        gauge("telemetry_series", "Series of client metrics on this page", &self.telemetry_series);
        gauge("brokers_fenced", "Brokers that are registered and fenced", &self.brokers_fenced);
    }

    fn register_groups(&self, registry: &mut Registry) {
        let committed = "Next offset that a group reads, of the groups that this node coordinates";
        registry.register("group_committed_offset", committed, self.group_committed.clone());
        let lag = "Records that a group has not read, where this node has a replica";
        registry.register("group_lag", lag, self.group_lag.clone());
        let left_out = "Committed offsets that the page leaves out because there are too many";
        registry.register("group_partitions_left_out", left_out, self.group_left_out.clone());
        registry.register("groups", "Groups that this node coordinates", self.group_counts.clone());
        let rebalances = "Times that a streams group needed a new assignment";
        registry.register("streams_group_rebalances", rebalances, self.streams_rebalances.clone());
    }

    /// Replaces the numbers of groups by protocol and state.
    pub fn set_group_counts(&self, counts: impl IntoIterator<Item = ((Arc<str>, Arc<str>), i64)>) {
        let _no_scrape = self.registry.lock();
        self.group_counts.clear();
        for ((protocol, state), count) in counts {
            let labels = [("protocol", protocol.to_string()), ("state", state.to_string())];
            self.group_counts.get_or_create(&labels).set(count);
        }
    }

    /// Returns a topic's traffic counters, creating them if needed.
    pub fn traffic(&self, topic: &Arc<str>) -> Arc<Traffic> {
        let mut traffic = self.traffic.lock();
        // A node that is never scraped must forget deleted topics too.
        if traffic.len().is_power_of_two() && !traffic.contains_key(topic) {
            traffic.retain(|_, of| Arc::strong_count(of) > 1);
        }
        Arc::clone(traffic.entry(Arc::clone(topic)).or_default())
    }

    /// Returns the traffic of the topics that have replicas on this node, sorted by name.
    pub fn topics(&self) -> Vec<(Arc<str>, Arc<Traffic>)> {
        let mut traffic = self.traffic.lock();
        traffic.retain(|_, of| Arc::strong_count(of) > 1);
        let here = traffic.iter().filter(|(_, of)| of.replicas.get() > 0);
        here.map(|(name, of)| (Arc::clone(name), Arc::clone(of))).collect()
    }

    /// Counts an ISR shrink or expansion of a partition that this node leads.
    pub fn isr_changed(&self, before: &[NodeId], after: &[NodeId]) {
        if before.iter().any(|id| !after.contains(id)) {
            self.isr_shrinks.inc();
        }
        if after.iter().any(|id| !before.contains(id)) {
            self.isr_expansions.inc();
        }
    }

    /// Renders all metrics in Prometheus' text format, including the offsets and lag of `groups`. `left_out` is the
    /// number of group partitions omitted.
    pub fn page(&self, groups: &[Progress], left_out: usize) -> String {
        let registry = self.registry.lock();
        self.group_committed.clear();
        self.group_lag.clear();
        for progress in groups {
            let labels = GroupLabels {
                group: progress.group.to_string(),
                topic: progress.topic.to_string(),
                partition: progress.partition,
            };
            if let Some(lag) = progress.lag {
                self.group_lag.get_or_create(&labels).set(lag);
            }
            self.group_committed.get_or_create(&labels).set(progress.committed);
        }
        self.group_left_out.set(left_out as i64);
        let mut page = String::new();
        encode(&mut page, &registry).expect("writing to a string does not fail");
        page
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronik_wire::ApiKey;

    use super::*;

    #[test]
    fn the_page_has_what_was_counted() {
        let metrics = Metrics::default();
        metrics.bytes_in.inc_by(42);
        metrics.requests.answered(ApiKey::Fetch, false, Duration::from_millis(1));
        metrics.isr_changed(&[NodeId(1), NodeId(2)], &[NodeId(1)]);
        let page = metrics.page(&[], 0);
        assert!(page.contains("chronik_produced_bytes_total 42"), "{page}");
        assert!(page.contains("chronik_request_seconds_count{api=\"Fetch\"} 1"), "{page}");
        assert!(page.contains("chronik_request_seconds_bucket{le=\"0.0032\",api=\"Fetch\"} 1"), "{page}");
        assert!(
            page.contains("chronik_isr_shrinks_total 1") && page.contains("chronik_isr_expansions_total 0")
        );
    }
}
