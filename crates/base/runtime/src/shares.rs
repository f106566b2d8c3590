//! The metrics of the share partitions that this node leads (KIP-932, KIP-1103). The list of share partitions is
//! replaced as a whole at each scrape, so those that have closed disappear from the page.

use std::sync::Arc;

use chronik_types::TopicPartition;
use chronik_types::lock::Mutex;

use crate::page::{Counter, Family, Gauge, Page, write_all};

crate::metrics! {
    /// The counts of one share partition, in records.
    #[derive(Debug)]
    pub struct SharePartitionUsage {
        pub group: Arc<str>;
        pub partition: TopicPartition;
        pub waiting: u64 = "chronik_share_records_waiting", "Records that wait for delivery";
        pub paused: u64 = "chronik_share_records_paused", "Waiting records whose pause has not ended";
        pub blocked: u64 = "chronik_share_records_blocked", "Waiting records behind an unfinished one of their key";
        pub blocked_keys: u64 = "chronik_share_keys_blocked", "Keys that have blocked records";
        pub failing_keys: u64 = "chronik_share_keys_failing",
            "Keys whose first unfinished record has failed at least once";
        pub lookahead_max: u64 = "chronik_share_records_lookahead_max",
            "How many paused and blocked records the broker looks past; 0 if the group has neither pauses nor order";
        pub in_flight: u64 = "chronik_share_records_in_flight", "Records that members hold";
        pub redelivered: u64 = "chronik_share_records_redelivered",
            "Unfinished records that were released or timed out at least once";
        pub archiving: u64 = "chronik_share_records_archiving", "Records whose dead letter is not durable yet";
        pub dead: u64 = "chronik_share_records_dead_total",
            "Records that were rejected or used up their delivery attempts";
    }
}

crate::metrics! {
    #[derive(Debug, Default)]
    pub struct ShareMetrics {
        pub sessions: Gauge = "chronik_share_sessions", "Open share sessions";
        pub partitions: Gauge = "chronik_share_partitions", "Share partitions in memory";
        pub acquired: Counter = "chronik_share_acquired_records_total", "Records delivered to share consumers";
        pub lock_timeouts: Counter = "chronik_share_lock_timeouts_total", "Records whose acquisition lock timed out";
        pub removed: Counter = "chronik_share_removed_records_total",
            "Records deleted before a share group finished them";
        pub write_failures: Counter = "chronik_share_state_write_failures_total",
            "Failed writes to a share coordinator";
        pub loads: Counter = "chronik_share_partition_loads_total", "Share partitions loaded";
        pub load_milliseconds: Counter = "chronik_share_partition_load_milliseconds_total",
            "Time spent loading share partitions";
        /// Records that were accepted, released, rejected and renewed, in this order.
        pub acknowledged: [Counter; 4];
        /// The share partitions, as of the latest scrape.
        pub usage: Mutex<Vec<SharePartitionUsage>>;
    }
}

impl ShareMetrics {
    pub(crate) fn write(&self, page: &mut Page) {
        write_all(page, ShareMetrics::METRICS, self);
        let help = "Records that share consumers acknowledged";
        let mut family = Family::new(page, "chronik_share_acknowledged_records_total", help);
        for (kind, counter) in ["accept", "release", "reject", "renew"].iter().zip(&self.acknowledged) {
            family.sample(&[("type", kind)], counter.get());
        }
        let usage = self.usage.lock();
        for metric in SharePartitionUsage::METRICS {
            let mut family = Family::new(page, metric.name, metric.help);
            for of in usage.iter() {
                let TopicPartition { topic, partition } = &of.partition;
                family.sample(
                    &[("group", &of.group), ("topic", topic), ("partition", partition)],
                    (metric.read)(of),
                );
            }
        }
    }
}
