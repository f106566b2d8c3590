//! A partition's share of the gauges that sum over a node's partitions. The partition remembers what it has added, so
//! that a scrape visits only the partitions that have changed.

use std::time::Duration;

use chronik_runtime::usage::Replication;

use super::{Partition, PartitionState, Role};

/// The values that a partition has added to the gauges.
#[derive(Clone, Copy, Default)]
pub(super) struct Counted {
    size_bytes: i64,
    is_open: bool,
    is_led: bool,
    is_under_replicated: bool,
    is_under_min_isr: bool,
    is_at_min_isr: bool,
    /// Whether the partition has been removed from the registry. It must then add nothing to the gauges, because no
    /// later scrape would subtract its share.
    is_removed: bool,
}

impl Counted {
    fn is_unhealthy(self) -> bool {
        self.is_under_replicated || self.is_under_min_isr
    }
}

impl Partition {
    /// Brings this partition's share of the gauges up to date. Returns false if its lock is held for longer than
    /// `patience`.
    pub fn measure(&self, patience: Duration) -> bool {
        let Some(mut state) = self.state.try_lock_for(patience) else { return false };
        if !state.counted.is_removed {
            let now = state.to_count();
            self.count(&mut state, now);
        }
        true
    }

    /// Takes this partition out of the gauges for good.
    pub(crate) fn stop_measuring(&self) {
        self.count(&mut self.state.lock(), Counted { is_removed: true, ..Counted::default() });
    }

    fn count(&self, state: &mut PartitionState, now: Counted) {
        let before = std::mem::replace(&mut state.counted, now);
        self.traffic.size_bytes.inc_by(now.size_bytes - before.size_bytes);
        for (gauge, before, now) in [
            (&self.traffic.replicas, before.is_open, now.is_open),
            (&self.traffic.led, before.is_led, now.is_led),
            (&self.traffic.at_min_isr, before.is_at_min_isr, now.is_at_min_isr),
            (&self.metrics.partitions_led, before.is_led, now.is_led),
            (&self.metrics.partitions_under_replicated, before.is_under_replicated, now.is_under_replicated),
            (&self.metrics.partitions_under_min_isr, before.is_under_min_isr, now.is_under_min_isr),
        ] {
            gauge.inc_by(i64::from(now) - i64::from(before));
        }
        let key = (self.topic_id, self.name.partition);
        match state.replication() {
            Some(replication) if now.is_unhealthy() => {
                self.metrics.usage.unhealthy.lock().insert(key, (self.name.clone(), replication));
            }
            _ if before.is_unhealthy() => _ = self.metrics.usage.unhealthy.lock().remove(&key),
            _ => {}
        }
    }
}

impl PartitionState {
    /// Returns `None` unless this replica leads.
    pub(super) fn replication(&self) -> Option<Replication> {
        let Role::Leader(leading) = &self.role else { return None };
        let in_sync = leading.isr.len();
        let replicas = leading.replicas();
        let wanted = replicas - usize::from(leading.has_unfinished_copy);
        let min_in_sync = self.settings.min_in_sync(replicas);
        Some(Replication { replicas, in_sync, min_in_sync, is_under_replicated: in_sync < wanted })
    }

    fn to_count(&self) -> Counted {
        let Some(log) = &self.log else { return Counted::default() };
        let open =
            Counted { size_bytes: log.size_bytes().cast_signed(), is_open: true, ..Counted::default() };
        let Some(replication) = self.replication() else { return open };
        Counted {
            is_led: true,
            is_under_replicated: replication.is_under_replicated,
            is_under_min_isr: replication.is_under_min_isr(),
            is_at_min_isr: replication.is_at_min_isr(),
            ..open
        }
    }
}
