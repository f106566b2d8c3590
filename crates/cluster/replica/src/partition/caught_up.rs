//! The last leader epoch in which a replica has caught up, by which [elections](chronik_metadata::cluster::LogEnd) rank
//! its log.
//!
//! A leader can commit records of earlier epochs without writing any in its own. If logs were ranked by their last
//! batch, its log could lose to one with uncommitted records from an epoch in between (Raft paper, figure 8). So a
//! replica durably records that it has reached the start of the leader's epoch, and only then counts toward the high
//! watermark. A batch of that epoch in the log proves the same, so producers never wait for this extra write.

use std::sync::Arc;

use chronik_log::{CaughtUp, Log, LogBounds};
use chronik_metadata::cluster::LogEnd;
use chronik_types::{LeaderEpoch, Offset};

use super::{Partition, PartitionState, Role};

/// Records durably that each log has reached the start of a leader epoch, with one sync for each log directory. Errors
/// are reported to the directory, and its logs then do not count as caught up. Blocks.
pub fn persist_epochs(mut logs: Vec<(Arc<Partition>, CaughtUp)>) {
    while let Some(dir) = logs.first().map(|(first, _)| first.dir.load_full()) {
        let here: Vec<_> = logs.extract_if(.., |(partition, _)| partition.is_in(&dir)).collect();
        for (partition, caught_up) in &here {
            partition.note_bounds_by(&partition.state.lock(), LogBounds::note_in_memory);
            dir.bounds.note_caught_up(partition.topic_id, partition.name.partition, *caught_up);
        }
        if let Err(error) = dir.bounds.keep_noted() {
            dir.failed(&error);
            continue;
        }
        for (partition, caught_up) in here {
            let mut state = partition.state.lock();
            state.is_epoch_recorded |= caught_up.epoch == state.leader_epoch;
            state.advance();
        }
    }
}

impl Partition {
    /// Returns how complete the log is. `None` once it is closed.
    pub fn log_end(&self) -> Option<LogEnd> {
        let state = self.state.lock();
        let log = state.log.as_ref()?;
        let recorded = self.dir().bounds.caught_up(self.topic_id, self.name.partition);
        // The recorded epoch does not count if the log has since been truncated below the start of that epoch.
        let holds = log.end_offset() >= recorded.epoch_start && !chronik_types::planted!(RankByLastBatch);
        let epoch = if holds { last_epoch(log).max(recorded.epoch) } else { last_epoch(log) };
        Some(LogEnd { epoch, offset: log.end_offset(), start: log.start_offset() })
    }

    /// Records that the metadata lists this replica in the ISR while the partition has a leader.
    pub fn note_in_isr(&self) {
        self.state.lock().was_in_isr = true;
    }

    /// Whether the replica has been in the ISR of a leader since the log was opened.
    pub fn was_in_isr(&self) -> bool {
        self.state.lock().was_in_isr
    }

    /// If this replica leads and has yet to record durably that it has reached the start of its epoch, returns the
    /// value to record.
    pub fn unrecorded_epoch(&self) -> Option<CaughtUp> {
        self.state.lock().unrecorded_epoch()
    }
}

impl PartitionState {
    /// Whether the follower has neither a batch of the leader's epoch nor a [`CaughtUp`] record for that epoch.
    pub(super) fn awaits_epoch_start(&self, log: &Log) -> bool {
        !self.is_epoch_recorded && last_epoch(log) < self.leader_epoch
    }

    pub(super) fn unrecorded_epoch(&self) -> Option<CaughtUp> {
        let Role::Leader(leading) = &self.role else { return None };
        let is_needed = leading.epoch_start > Offset::ZERO && !leading.others.is_empty();
        (!self.is_epoch_recorded && is_needed)
            .then_some(CaughtUp { epoch: self.leader_epoch, epoch_start: leading.epoch_start })
    }
}

fn last_epoch(log: &Log) -> LeaderEpoch {
    log.epoch_at(log.end_offset().plus(-1)).unwrap_or(LeaderEpoch::NONE)
}
