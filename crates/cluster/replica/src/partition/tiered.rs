//! A partition's operations for tiered storage: exporting segments, raising the log start offset, and letting a replica
//! begin after the records that are in the object store.

use std::sync::Arc;

use chronik_log::{Bounds, LogError, RemotePart, SegmentExport, SegmentIndexes};
use chronik_types::permit::Reason;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset};

use super::{Partition, PartitionState, Role, persist_starts};
use crate::watch::PartitionEvent;

impl Partition {
    /// Verifies an exported segment and returns its indexes, with a rebuilt producer snapshot if that is missing.
    /// Blocks.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if the log has changed under the export; those of [`Partition::unreadable`], which
    /// also reports a damaged log.
    pub fn export_indexes(&self, export: &SegmentExport) -> Result<SegmentIndexes, ErrorCode> {
        const STALE: ErrorCode = ErrorCode::NotLeaderOrFollower;
        let epoch = self.leader_epoch();
        let indexes = export.indexes();
        if export.is_stale() {
            return Err(STALE);
        }
        let mut indexes = indexes.map_err(|error| self.read_failed(epoch, export.segment.start, error))?;
        if indexes.producer_snapshot.is_empty() {
            let planned =
                self.with_log(|log, _| Some((log.rebuild_snapshot(export)?, log.local_start_offset())));
            let (rebuild, from) = planned.flatten().ok_or(STALE)?;
            indexes.producer_snapshot =
                rebuild.run().map_err(|error| self.read_failed(epoch, from, error))?;
            match self.with_log(|log, _| log.keep_snapshot(export, &indexes.producer_snapshot)) {
                Some(Ok(true)) => {}
                // Report the error but continue, since only the upload can free a full disk.
                Some(Err(error)) => self.dir().failed(&error),
                Some(Ok(false)) | None => return Err(STALE),
            }
        }
        Ok(indexes)
    }

    /// Durably raises the log start offset to the highest of `starts`, but not above the high watermark. An entry is
    /// skipped if deleting records for its reason is not permitted now. Returns the log start offset. Blocks.
    ///
    /// # Errors
    /// As [`Partition::check_leads`]; `KAFKA_STORAGE_ERROR`.
    pub fn raise_start(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        starts: &[(Reason, Offset)],
    ) -> Result<Offset, ErrorCode> {
        let start = {
            let mut state = self.open_state()?;
            state.leading(epoch)?;
            let high_watermark = state.high_watermark;
            for &(reason, to) in starts {
                self.trim_locked(&mut state, reason, to.min(high_watermark));
            }
            self.note_bounds(&state);
            state.offsets()?.log_start
        };
        persist_starts(std::slice::from_ref(self));
        if self.dir().is_offline() { Err(ErrorCode::KafkaStorageError) } else { Ok(start) }
    }

    /// Empties the log, which must end at `end`, and continues it at the end of `remote`. Blocks, under the partition's
    /// lock.
    ///
    /// Returns false, with nothing done, if the leader epoch or the log's end differs from the given one, or the log
    /// cannot do that now ([`chronik_log::Log::can_start_after_remote`]). A leader skips ahead only while it has no
    /// local records, and its high watermark advances once the in-sync replicas have skipped ahead too. While a
    /// follower fetches a second copy of its log (see `second_copy.rs`), `end` is the end of that copy.
    ///
    /// # Errors
    /// `Corrupt` if `remote` is not valid. Others have been reported to the log directory.
    pub fn start_after_remote(
        &self,
        epoch: LeaderEpoch,
        end: Offset,
        remote: &RemotePart,
        now: Millis,
    ) -> Result<bool, LogError> {
        if !remote.is_valid() {
            let reason = format!("the remote producer snapshot at offset {} is damaged", remote.end);
            return Err(LogError::Corrupt { path: self.name.to_string().into(), reason });
        }
        self.leave_journal(Offset(i64::MAX));
        let mut state = self.state.lock();
        let state = &mut *state;
        let mut end = end;
        let permit = || self.require(Reason::CopiedAgain, remote.start..remote.end);
        if let (Some(old), Some(rare)) = (&state.log, state.rare.get_mut())
            && state.leader_epoch == epoch
            && let Some(copy) = &mut rare.second_copy
        {
            if remote.end < old.end_offset() {
                let may = copy.log.end_offset() == end && copy.log.can_start_after_remote(remote);
                let done = if may { copy.log.start_after_remote(remote, now, &permit()) } else { Ok(()) };
                return done.map(|()| may).inspect_err(|error| self.dir().failed(error));
            }
            // The object store has all records of the old log. So the old log itself can skip ahead, and no second copy
            // is needed.
            (end, rare.second_copy) = (old.end_offset(), None);
        }
        if !state.may_start_behind(epoch, end, remote) {
            return Ok(false);
        }
        let Some(log) = state.log.as_mut() else { return Ok(false) };
        let dir = self.dir();
        let bounds = Bounds { start: remote.start, end: Offset::ZERO };
        let lowered = dir.bounds.lower(self.topic_id, self.name.partition, bounds);
        let done = lowered.and_then(|()| log.start_after_remote(remote, now, &permit()));
        if let Role::Leader(leading) = &mut state.role {
            log.assign_epoch(epoch);
            state.high_watermark = state.high_watermark.clamp(log.start_offset(), log.end_offset());
            leading.epoch_start = leading.epoch_start.min(log.end_offset());
        } else {
            // The remote part is committed, since only committed records are uploaded.
            let committed = if done.is_ok() { remote.end } else { state.high_watermark };
            state.high_watermark = committed.clamp(log.start_offset(), log.end_offset());
        }
        state.rare.durable_start = None;
        self.note_bounds(state);
        state.advance();
        state.notify_watches(PartitionEvent::Changed);
        done.and_then(|()| dir.bounds.sync()).map(|()| true).inspect_err(|error| dir.failed(error))
    }
}

impl PartitionState {
    fn may_start_behind(&self, epoch: LeaderEpoch, end: Offset, remote: &RemotePart) -> bool {
        let Some(log) = &self.log else { return false };
        let fits_role = match self.role {
            Role::None => false,
            Role::Follower(_) => self.rare.truncating_to.is_none(),
            Role::Leader(_) => {
                log.size_bytes() == 0 && remote.epochs.iter().all(|(other, _)| *other <= epoch)
            }
        };
        fits_role
            && self.leader_epoch == epoch
            && log.end_offset() == end
            && log.can_start_after_remote(remote)
    }
}
