//! The metrics of the share partitions that this node leads (KIP-932, KIP-1103). The list of share partitions is
//! replaced as a whole at each scrape, so those that have closed disappear from the page.

use std::fmt;
use std::sync::Arc;

use chronik_types::TopicPartition;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::usage::family;

/// The counts of one share partition, in records.
#[derive(Debug)]
pub struct SharePartitionUsage {
    pub group: Arc<str>,
    pub partition: TopicPartition,
    pub waiting: u64,
    pub in_flight: u64,
    pub redelivered: u64,
    pub archiving: u64,
    pub dead: u64,
    pub oldest_age_seconds: u64,
}

#[derive(Debug, Default)]
pub struct ShareMetrics {
    pub sessions: Gauge,
    pub partitions: Gauge,
    pub acquired: Counter,
    /// Records that were accepted, released, rejected and renewed, in this order.
    pub acknowledged: [Counter; 4],
    pub lock_timeouts: Counter,
    pub removed: Counter,
    pub write_failures: Counter,
    pub loads: Counter,
    pub load_milliseconds: Counter,
    /// The share partitions, as of the latest scrape.
    pub usage: Mutex<Vec<SharePartitionUsage>>,
}

impl ShareMetrics {
    pub(crate) fn register(self: &Arc<Self>, registry: &mut Registry) {
        registry.register("share_sessions", "Open share sessions", self.sessions.clone());
        registry.register("share_partitions", "Share partitions in memory", self.partitions.clone());
        for (name, help, counter) in [
            ("share_acquired_records", "Records delivered to share consumers", &self.acquired),
            ("share_lock_timeouts", "Records whose acquisition lock timed out", &self.lock_timeouts),
            ("share_removed_records", "Records deleted before a share group finished them", &self.removed),
            ("share_state_write_failures", "Failed writes to a share coordinator", &self.write_failures),
            ("share_partition_loads", "Share partitions loaded", &self.loads),
            ("share_partition_load_milliseconds", "Time that those loads took", &self.load_milliseconds),
        ] {
            registry.register(name, help, counter.clone());
        }
        registry.register_collector(Box::new(Arc::clone(self)));
    }
}

impl Collector for ShareMetrics {
    fn encode(&self, mut page: DescriptorEncoder<'_>) -> fmt::Result {
        use MetricType::{Counter, Gauge};
        let types = ["accept", "release", "reject", "renew"].into_iter().zip(&self.acknowledged);
        let described = ("share_acknowledged_records", "Records that share consumers acknowledged", Counter);
        family(&mut page, described, types.map(|(name, counter)| ([("type", name)], counter.get())))?;
        let usage = self.usage.lock();
        let indexes: Vec<String> = usage.iter().map(|of| of.partition.partition.to_string()).collect();
        let mut by_partition = |described, value: fn(&SharePartitionUsage) -> u64| {
            let samples = usage.iter().zip(&indexes).map(|(of, index)| {
                ([("group", &*of.group), ("topic", &*of.partition.topic), ("partition", &**index)], value(of))
            });
            family(&mut page, described, samples)
        };
        by_partition(("share_records_waiting", "Records that wait for delivery", Gauge), |of| of.waiting)?;
        by_partition(("share_records_in_flight", "Records that members hold", Gauge), |of| of.in_flight)?;
        let help = "Unfinished records that were released or timed out at least once";
        by_partition(("share_records_redelivered", help, Gauge), |of| of.redelivered)?;
        let help = "Records whose dead letter is not durable yet";
        by_partition(("share_records_archiving", help, Gauge), |of| of.archiving)?;
        let help = "Records that were rejected or used up their delivery attempts";
        by_partition(("share_records_dead", help, Counter), |of| of.dead)?;
        let help = "Estimated age of the oldest unfinished record";
        by_partition(("share_oldest_record_age_seconds", help, Gauge), |of| of.oldest_age_seconds)
    }
}
