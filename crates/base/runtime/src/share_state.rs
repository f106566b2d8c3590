//! Metrics of the share coordinator and of dead letters.

use std::time::Duration;

use chronik_types::lock::Mutex;
use chronik_types::{Name, Offset, PartitionIndex, SortedMap};

use crate::page::{Counter, Family, Page, write_all};

/// A group, its dead-letter topic, and the reason why that topic cannot be written.
pub type Blockage = (Name, Name, &'static str);

crate::metrics! {
    /// The metrics of the share coordinator and the dead-letter writer.
    #[derive(Debug, Default)]
    pub struct ShareStateMetrics {
        pub writes: Counter = "chronik_share_coordinator_writes_total",
            "Writes of share state that this coordinator has answered";
        write_micros: Counter = "chronik_share_coordinator_write_microseconds_total",
            "Time spent on the writes of share state that this coordinator has answered";
        pub dead_letters: Counter = "chronik_share_dead_letters_total", "Dead letters written";
        pub dead_letter_failures: Counter = "chronik_share_dead_letter_failures_total",
            "Failed attempts to write dead letters";
        /// The log start offsets of the led partitions of `__share_group_state`, as of the latest scrape.
        pub log_starts: Mutex<Vec<(PartitionIndex, Offset)>>;
        /// How many offsets wait for a dead-letter topic.
        pub blocked: Mutex<SortedMap<Blockage, u64>>;
    }
}

impl ShareStateMetrics {
    /// Counts a write of share state that this node has answered as the coordinator.
    pub fn written(&self, took: Duration) {
        self.writes.inc();
        self.write_micros.inc_by(took.as_micros() as u64);
    }

    pub(crate) fn write(&self, page: &mut Page) {
        write_all(page, ShareStateMetrics::METRICS, self);
        let help = "Offset up to which a partition of __share_group_state is pruned";
        let mut family = Family::new(page, "chronik_share_coordinator_pruned_offset", help);
        for (index, start) in &*self.log_starts.lock() {
            family.sample(&[("partition", index)], start.0);
        }
        let help = "Records that wait because their dead letter cannot be written";
        let mut family = Family::new(page, "chronik_share_dead_letters_blocked", help);
        for ((group, topic, reason), count) in &*self.blocked.lock() {
            family.sample(&[("group", group), ("topic", topic), ("reason", reason)], *count);
        }
    }
}
