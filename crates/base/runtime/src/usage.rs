//! Metrics by log directory and by replica. Each list is replaced as a whole, so deleted topics and directories
//! disappear from the output.

use std::sync::Arc;

use chronik_types::lock::Mutex;
use chronik_types::{PartitionIndex, SortedMap, TopicId, TopicPartition};

use crate::page::{Family, Page};

/// By topic and reason: the age of the oldest segment that retention cannot delete, in seconds.
pub type BlockedRetention = SortedMap<(Arc<str>, &'static str), u64>;

crate::metrics! {
    /// The file system of a log directory.
    #[derive(Debug)]
    pub struct DirUsage {
        pub path: String;
        pub free_bytes: u64 = "chronik_log_dir_free_bytes", "Free space on the disk";
        pub total_bytes: u64 = "chronik_log_dir_total_bytes", "Size of the disk";
    }
}

crate::metrics! {
    /// The data that a log directory has set aside, and keeps until an operator removes it.
    #[derive(Debug)]
    pub struct SetAsideUsage {
        pub path: String;
        pub truncated_files: u64 = "chronik_log_dir_truncated_files", "Files with truncated records";
        pub truncated_bytes: u64 = "chronik_log_dir_truncated_bytes", "Size of the files with truncated records";
        pub stray_logs: u64 = "chronik_log_dir_stray_logs", "Logs that were set aside as stray";
        pub stray_bytes: u64 = "chronik_log_dir_stray_bytes", "Size of the stray logs";
    }
}

/// The replicas of a partition, as its leader sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    pub replicas: usize,
    pub in_sync: usize,
    /// `min.insync.replicas`, or all replicas if there are fewer.
    pub min_in_sync: usize,
    /// Whether a replica is out of sync. A new replica that automatic balancing is still copying does not count.
    pub is_under_replicated: bool,
}

impl Replication {
    pub fn is_under_min_isr(&self) -> bool {
        self.in_sync < self.min_in_sync
    }

    pub fn is_at_min_isr(&self) -> bool {
        self.in_sync == self.min_in_sync
    }
}

/// What the latest scrape or check has found.
#[derive(Debug, Default)]
pub struct Usage {
    /// The log directories, as of the latest scrape.
    pub dirs: Mutex<Vec<DirUsage>>,
    /// The data that each log directory has set aside, as of the latest retention check.
    pub set_aside: Mutex<Vec<SetAsideUsage>>,
    /// The blocked segments, as of the latest retention check.
    pub blocked_retention: Mutex<BlockedRetention>,
    /// The replicas that cannot be served, each with the reason, as of the latest scrape.
    pub offline: Mutex<Vec<(TopicPartition, &'static str)>>,
    /// The partitions that are led here and are under-replicated or below their minimum ISR, as of the latest scrape.
    pub unhealthy: Mutex<SortedMap<(TopicId, PartitionIndex), (TopicPartition, Replication)>>,
}

impl Usage {
    pub(crate) fn write(&self, page: &mut Page) {
        for metric in DirUsage::METRICS {
            let mut family = Family::new(page, metric.name, metric.help);
            for dir in &*self.dirs.lock() {
                family.sample(&[("dir", &dir.path)], (metric.read)(dir));
            }
        }
        for metric in SetAsideUsage::METRICS {
            let mut family = Family::new(page, metric.name, metric.help);
            for dir in &*self.set_aside.lock() {
                family.sample(&[("dir", &dir.path)], (metric.read)(dir));
            }
        }
        let mut family =
            Family::new(page, "chronik_replica_offline", "A replica that this node cannot serve");
        for (name, reason) in &*self.offline.lock() {
            family.sample(&[("topic", &name.topic), ("partition", &name.partition), ("reason", reason)], 1);
        }
        let help = "Age of the oldest segment that retention cannot delete";
        let mut family = Family::new(page, "chronik_retention_blocked_age_seconds", help);
        for ((topic, reason), age) in &*self.blocked_retention.lock() {
            family.sample(&[("topic", topic), ("reason", reason)], *age);
        }
    }
}
