//! Truncates a follower's log where it diverges from its leader's, or a mirror's log where it diverges from the source.
//! First the batches to be removed are saved in a separate file with a report, if the disk has room. Then the recovery
//! points are lowered on disk, and finally the log is truncated.
//!
//! Only the last step is done under the partition's lock. The log does not grow meanwhile, since fetched batches are
//! refused until the truncation ends. If the role has changed, the truncation is given up.

use std::fmt::Write;

use chronik_config::Writer;
use chronik_log::{AppendError, Flush, Log, LogError, TruncatedFile, Truncation};
use chronik_records::batch::Verified;
use chronik_types::permit::{Permit, Reason};
use chronik_types::{LeaderEpoch, Millis, NodeId, Offset};

use super::{Partition, PartitionState, persist_bounds};
use crate::lost::Loss;

/// The number of bytes copied at a time when saving truncated batches.
const CHUNK: usize = 1 << 20;

/// A requested truncation of the log of a follower or of a mirror's leader.
#[derive(Clone, Copy, Debug)]
pub struct PendingTruncation {
    /// The leader epoch in which this replica follows, or leads the mirror.
    pub epoch: LeaderEpoch,
    /// The leader that it follows.
    pub leader: NodeId,
    /// The new log end offset.
    pub to: Offset,
    /// The reason, for the log line and the report.
    pub reason: &'static str,
}

/// The result of saving the batches that a truncation is going to remove.
#[derive(Debug)]
pub enum Saved {
    /// There are no such batches.
    Nothing,
    /// The disk has no space for the batches. A follower truncates anyway, since that frees space.
    NoRoom,
    /// The batches are in a file. The flush makes it durable.
    Written(Flush),
}

/// The range that a truncation removes, and the high watermark, as of its preparation.
struct TruncatedRange {
    from: Offset,
    end: Offset,
    high_watermark: Offset,
}

impl PartitionState {
    /// Ends the truncation that was prepared in `epoch`: allows appends again, and lifts the cap on the recovery point.
    /// Does nothing in a later epoch, which has already ended that truncation and may have prepared its own.
    pub(super) fn end_truncation(&mut self, epoch: LeaderEpoch) {
        if epoch != self.leader_epoch {
            return;
        }
        if let Some(rare) = self.rare.get_mut() {
            rare.truncating_to = None;
        }
        if let Some(log) = &mut self.log {
            log.hold_recovery_point(None);
        }
    }
}

impl Partition {
    /// Asks for the permit for a truncation. Also returns `None` if this replica is neither a follower nor a mirror's
    /// leader in that epoch.
    pub fn permit_truncation(&self, pending: &PendingTruncation) -> Option<Permit> {
        let state = self.state.lock();
        if !state.copies_in(pending.epoch) {
            return None;
        }
        let end = state.log.as_ref()?.end_offset();
        let reason = if state.leads_mirror() { Reason::MirrorDiverged } else { Reason::Diverged };
        self.deletions().permit(state.settings.topic.trust, self.deletion(reason, pending.to..end))
    }

    /// Saves the batches that the truncation will remove, and caps the recovery point at the truncation offset. Writes
    /// nothing if there are none, or if this replica is neither a follower nor a mirror's leader in that epoch. Blocks.
    ///
    /// # Errors
    /// The batches cannot be read or saved. A full disk is not an error.
    pub fn prepare_truncation(&self, pending: &PendingTruncation, now: Millis) -> Result<Saved, LogError> {
        let range = {
            let mut state = self.state.lock();
            let state = &mut *state;
            if !state.copies_in(pending.epoch) {
                return Ok(Saved::Nothing);
            }
            let high_watermark = state.high_watermark;
            let Some(log) = &mut state.log else { return Ok(Saved::Nothing) };
            log.hold_recovery_point(Some(pending.to));
            state.rare.truncating_to = Some(pending.to);
            TruncatedRange {
                from: pending.to.max(log.local_start_offset()),
                end: log.end_offset(),
                high_watermark,
            }
        };
        if range.from >= range.end {
            return Ok(Saved::Nothing);
        }
        match self.keep(pending, &range, now) {
            Err(error) if error.is_disk_full() => Ok(Saved::NoRoom),
            saved => saved,
        }
    }

    /// Saves the truncated batches and their report. On a full disk the partial file is removed.
    fn keep(
        &self,
        pending: &PendingTruncation,
        range: &TruncatedRange,
        now: Millis,
    ) -> Result<Saved, LogError> {
        let aside = self.with_log(|log, _| log.create_truncated_file(range.from, pending.epoch));
        let Some(mut aside) = aside.transpose()? else { return Ok(Saved::Nothing) };
        match self.copy_to(&mut aside, range) {
            Ok(()) => {
                let report = self.report(pending, range, now, aside.bytes());
                aside.finish(&report).map(Saved::Written)
            }
            Err(error) if error.is_disk_full() => aside.discard().and(Err(error)),
            Err(error) => Err(error),
        }
    }

    fn copy_to(&self, aside: &mut TruncatedFile, range: &TruncatedRange) -> Result<(), LogError> {
        let mut at = range.from;
        while at < range.end {
            let slice = self.with_log(|log, _| log.read(at, CHUNK, range.end, true));
            let Some(Ok(slice)) = slice else { break };
            let bytes = slice.load().map_err(|error| LogError::io("read", aside.path(), error))?;
            let last = chronik_records::batch::Entries::new(&bytes).filter_map(Result::ok).last();
            let Some(last) = last else { break };
            at = last.next_offset();
            aside.write(&bytes)?;
        }
        Ok(())
    }

    /// Truncates the log. The recovery points must have been written first. `is_kept` says whether the removed batches
    /// were saved. Returns the flush that makes the truncation durable ([`chronik_log::Log::begin_truncation`]).
    /// Blocks.
    ///
    /// # Errors
    /// As [`chronik_log::Log::begin_truncation`].
    pub fn cut(
        &self,
        pending: &PendingTruncation,
        is_kept: bool,
        now: Millis,
        permit: &Permit,
    ) -> Result<Option<Flush>, LogError> {
        let (cut, high_watermark) = {
            let mut state = self.state.lock();
            let state = &mut *state;
            state.end_truncation(pending.epoch);
            if !state.copies_in(pending.epoch) {
                return Ok(None);
            }
            let is_mirror = state.leads_mirror();
            let Some(log) = state.log.as_mut() else { return Ok(None) };
            // A mirror may have the only copy of committed records, so it removes none that are not saved.
            if is_mirror && (!is_kept || pending.to.max(log.start_offset()) < log.local_start_offset()) {
                return Ok(None);
            }
            let cut = log.begin_truncation(pending.to, now, permit);
            let high_watermark = state.high_watermark;
            state.high_watermark = high_watermark.min(log.end_offset());
            state.forget_progress();
            (cut?, high_watermark)
        };
        let Some((cut, flush)) = cut else { return Ok(None) };
        self.log_truncation(pending, &cut, high_watermark, is_kept);
        // Report a loss of committed records, except in a mirror, which is truncated only at an operator's request.
        if high_watermark > cut.from && self.settings().topic.writer != Writer::Mirror {
            let path = |log: &Log| {
                if is_kept { log.truncated_file(cut.from, pending.epoch) } else { log.dir().to_owned() }
            };
            let path = self.read_log(path).unwrap_or_default();
            self.metrics.committed_truncations.inc();
            self.dir().losses.note(Loss {
                partition: self.name.clone(),
                offsets: cut.from..high_watermark,
                path,
            });
        }
        Ok(Some(flush))
    }

    fn log_truncation(
        &self,
        pending: &PendingTruncation,
        cut: &Truncation,
        high_watermark: Offset,
        is_kept: bool,
    ) {
        let is_committed = high_watermark > cut.from;
        let which = if is_committed { "committed records" } else { "records" };
        let fate =
            if is_kept { "they are kept next to the log" } else { "the disk has no room to keep them" };
        if is_committed || !is_kept {
            tracing::warn!(
                partition = %self.name, from = %cut.from, end = %cut.to, bytes = cut.bytes, high_watermark = %high_watermark,
                leader = %pending.leader, epoch = %pending.epoch, reason = pending.reason,
                "{which} are truncated: the leader does not have them; {fate}"
            );
        } else {
            // This is normal after a failover. If the election was unclean, the controller has logged a warning.
            tracing::info!(
                partition = %self.name, from = %cut.from, end = %cut.to, bytes = cut.bytes, leader = %pending.leader,
                epoch = %pending.epoch, reason = pending.reason,
                "{which} are truncated: the leader does not have them; {fate}"
            );
        }
    }

    /// Cancels the truncation that was prepared in `epoch`.
    pub fn cancel_truncation(&self, epoch: LeaderEpoch) {
        self.state.lock().end_truncation(epoch);
    }

    /// Prepares [`Partition::start_over`] at an offset below the log's end: holds the recovery point there, and lowers
    /// the log's bounds. Blocks; the recovery points are to be written next.
    ///
    /// # Errors
    /// The file of bounds cannot be written or synced. A full disk is not an error.
    pub fn prepare_start_over(&self, epoch: LeaderEpoch, start: Offset) -> Result<(), LogError> {
        {
            let mut state = self.state.lock();
            let state = &mut *state;
            if state.following(epoch).is_none() {
                return Ok(());
            }
            let Some(log) = state.log.as_mut() else { return Ok(()) };
            log.hold_recovery_point(Some(start));
            state.rare.truncating_to = Some(start);
        }
        self.leave_journal(Offset(i64::MAX));
        persist_bounds(&self.dir(), [self])
    }

    /// Removes everything and continues at `start`, where the log of the leader of `epoch` starts. If that is inside a
    /// batch, `first_batches` begins with that batch, and is appended. Blocks.
    ///
    /// # Errors
    /// The log cannot be emptied, or `first_batches` cannot be appended or synced.
    pub fn start_over(
        &self,
        epoch: LeaderEpoch,
        start: Offset,
        first_batches: Option<&Verified>,
        now: Millis,
    ) -> Result<(), AppendError> {
        let mut state = self.state.lock();
        let state = &mut *state;
        state.end_truncation(epoch);
        if state.following(epoch).is_none() {
            return Ok(());
        }
        let Some(log) = state.log.as_mut() else { return Ok(()) };
        let base = first_batches.map_or(start, Verified::first_offset);
        let reason = if log.end_offset() <= start { Reason::LeaderStart } else { Reason::CopiedAgain };
        let permit = self.require(reason, log.start_offset()..log.end_offset());
        log.truncate_fully_and_start_at(base, now, &permit)?;
        (state.high_watermark, state.dirty_bytes, state.rare.durable_start) = (base, 0, None);
        if let Some(batches) = first_batches {
            let appended = log.append_as_follower(batches, now);
            // Sync even after an error, since some batches may have been appended.
            log.sync().inspect_err(|error| state.is_sync_owed = error.is_disk_full())?;
            log.delete_records(start, &permit);
            state.high_watermark = log.start_offset();
            appended?;
        }
        assert_eq!(state.high_watermark, log.start_offset(), "a log that starts over has nothing committed");
        self.note_bounds(state);
        Ok(())
    }

    fn report(&self, pending: &PendingTruncation, range: &TruncatedRange, now: Millis, bytes: u64) -> String {
        let &TruncatedRange { from, end, high_watermark } = range;
        let epoch_of = |offset: Offset| {
            let epoch = self.with_log(|log, _| log.epoch_at(offset)).flatten();
            epoch.unwrap_or(LeaderEpoch::NONE)
        };
        let mut report = String::new();
        let _ = writeln!(
            report,
            "{{\"topic\":\"{}\",\"topicId\":\"{}\",\"partition\":{},\"firstOffset\":{from},\"endOffset\":{end},\
             \"highWatermark\":{high_watermark},\"bytes\":{bytes},\"firstEpoch\":{},\"lastEpoch\":{},\
             \"leader\":{},\"leaderEpoch\":{},\"reason\":\"{}\",\"timestamp\":{now}}}",
            self.name.topic,
            self.topic_id,
            self.name.partition,
            epoch_of(from),
            epoch_of(end.plus(-1)),
            pending.leader,
            pending.epoch,
            pending.reason,
        );
        report
    }
}
