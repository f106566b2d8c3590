//! The deletions that raise a partition's log start offset. Each asks for its [permit](chronik_types::permit) under the
//! partition's lock. The permit thus depends on the same topic settings, including their `trust`, that called for the
//! deletion.

use std::ops::Range;

use chronik_log::LogError;
use chronik_runtime::deletions::Deletions;
use chronik_types::permit::{Deletion, Extent, Permit, Reason};
use chronik_types::{Millis, Offset};

use super::{Partition, PartitionState};
use crate::watch::PartitionEvent;

/// The kinds of retention, in the order in which they are applied. Size comes first, as in Kafka, because it also
/// deletes a segment whose timestamps are in the future.
const RETENTION: [Reason; 2] = [Reason::RetentionSize, Reason::RetentionTime];

impl Partition {
    /// Describes a deletion of some of this partition's records, without carrying it out.
    pub fn deletion(&self, reason: Reason, offsets: Range<Offset>) -> Deletion {
        let extent = Extent::Offsets(self.name.partition, offsets);
        Deletion { reason, topic: self.name.topic.clone(), topic_id: self.topic_id, extent }
    }

    /// Asks for the permit to delete some of this partition's records. Takes the partition's lock.
    pub fn permit(&self, reason: Reason, offsets: Range<Offset>) -> Option<Permit> {
        self.deletions().permit(self.settings().topic.trust, self.deletion(reason, offsets))
    }

    pub(super) fn require(&self, reason: Reason, offsets: Range<Offset>) -> Permit {
        self.deletions().require(self.deletion(reason, offsets))
    }

    /// Returns the node's issuer of deletion permits.
    pub fn deletions(&self) -> &Deletions {
        &self.metrics.deletions
    }

    /// Raises the log start offset to `to`, if that is permitted. The caller must know that the records below `to` are
    /// committed. Returns whether the offset has risen. [`super::persist_starts`] makes the change durable.
    pub fn trim(&self, reason: Reason, to: Offset) -> bool {
        self.trim_locked(&mut self.state.lock(), reason, to)
    }

    pub(super) fn trim_locked(&self, state: &mut PartitionState, reason: Reason, to: Offset) -> bool {
        let Some(log) = &mut state.log else { return false };
        let to = to.min(log.end_offset());
        if to <= log.start_offset() {
            return false;
        }
        let deletion = self.deletion(reason, log.start_offset()..to);
        let Some(permit) = self.deletions().permit(state.settings.topic.trust, deletion) else {
            return false;
        };
        log.delete_records(to, &permit);
        state.high_watermark = state.high_watermark.max(to);
        state.notify_watches(PartitionEvent::Changed);
        true
    }

    /// Raises the log start offset past the local segments that retention has expired. Their files stay. Blocks.
    ///
    /// # Errors
    /// The log is poisoned, or a segment cannot be read or rolled.
    pub fn expire(&self, now: Millis) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let state = &mut *state;
        for reason in RETENTION {
            let Some(log) = &mut state.log else { break };
            let bound = state.high_watermark.min(log.retained_from());
            let Some(offsets) = log.expired(reason, now, bound)? else { continue };
            let deletion = self.deletion(reason, offsets.clone());
            if let Some(permit) = self.deletions().permit(state.settings.topic.trust, deletion) {
                log.expire(offsets.end, now, &permit)?;
                state.notify_watches(PartitionEvent::Changed);
            }
        }
        Ok(())
    }

    /// Returns the deletions that retention and compaction are going to make among the log's present records. It
    /// ignores the limits set by the high watermark, a table or a mirror's source, since those only delay a deletion.
    /// Blocks.
    ///
    /// # Errors
    /// The log is poisoned, or a segment cannot be read.
    pub fn pending_deletions(&self, now: Millis) -> Result<Vec<Deletion>, LogError> {
        let mut state = self.state.lock();
        let Some(log) = &mut state.log else { return Ok(Vec::new()) };
        let bound = if log.options().is_schedule { log.retained_from() } else { log.end_offset() };
        let mut pending = Vec::new();
        for reason in RETENTION {
            let expired = log.expired(reason, now, bound)?.filter(|offsets| !offsets.is_empty());
            pending.extend(expired.map(|offsets| self.deletion(reason, offsets)));
        }
        if log.options().compact && log.cleaned_to().unwrap_or(log.start_offset()) < log.end_offset() {
            pending.push(self.deletion(Reason::Compaction, log.start_offset()..log.end_offset()));
        }
        Ok(pending)
    }
}
