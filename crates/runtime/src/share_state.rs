//! Metrics of the share coordinator and of dead letters.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_types::{Name, Offset, PartitionIndex};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{Counter, Gauge};

use crate::usage::family;

/// A group, its dead-letter topic, and the reason why that takes no records.
pub type Blockage = (Name, Name, &'static str);

/// A Prometheus collector for the share coordinator and the dead-letter writer.
#[derive(Debug, Default)]
pub struct ShareStateMetrics {
    writes: AtomicU64,
    write_micros: AtomicU64,
    /// The log start offsets of the partitions of `__share_group_state` that this node leads, as of the latest scrape.
    pub log_starts: Mutex<Vec<(PartitionIndex, Offset)>>,
    /// Dead letters that their topic has acknowledged.
    pub dead_letters: AtomicU64,
    /// Attempts to write dead letters that failed.
    pub dead_letter_failures: AtomicU64,
    /// How many offsets wait for a dead-letter topic.
    pub blocked: Mutex<BTreeMap<Blockage, u64>>,
}

impl ShareStateMetrics {
    /// Counts a write of share state that this node has answered as the coordinator.
    pub fn written(&self, took: Duration) {
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.write_micros.fetch_add(took.as_micros() as u64, Ordering::Relaxed);
    }

    /// Returns the number of those writes.
    pub fn writes(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }
}

impl Collector for ShareStateMetrics {
    fn encode(&self, mut page: DescriptorEncoder<'_>) -> fmt::Result {
        let counters = [
            (
                "share_coordinator_writes",
                "Writes of share state that this coordinator has answered",
                &self.writes,
            ),
            ("share_coordinator_write_microseconds", "Time that those writes took", &self.write_micros),
            ("share_dead_letters", "Dead letters written", &self.dead_letters),
            (
                "share_dead_letter_failures",
                "Failed attempts to write dead letters",
                &self.dead_letter_failures,
            ),
        ];
        for (name, help, count) in counters {
            let mut counter = page.encode_descriptor(name, help, None, Counter)?;
            counter.encode_counter::<NoLabelSet, _, u64>(&count.load(Ordering::Relaxed), None)?;
        }
        let starts: Vec<_> =
            self.log_starts.lock().iter().map(|(index, start)| (index.to_string(), *start)).collect();
        let starts = starts.iter().map(|(index, start)| ([("partition", &**index)], start.0.cast_unsigned()));
        let help = "Offset up to which a partition of __share_group_state is pruned";
        family(&mut page, ("share_coordinator_pruned_offset", help, Gauge), starts)?;
        let blocked = self.blocked.lock();
        let waiting = blocked.iter().map(|((group, topic, reason), count)| {
            ([("group", &**group), ("topic", &**topic), ("reason", *reason)], *count)
        });
        let help = "Records that wait because their dead letter cannot be written";
        family(&mut page, ("share_dead_letters_blocked", help, Gauge), waiting)
    }
}
