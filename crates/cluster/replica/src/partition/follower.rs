//! The follower role: append the leader's batches unchanged, and track its high watermark and log start offset.
//!
//! The next fetch offset acknowledges what the follower has. With `flush.messages=1` that must be on disk, so the
//! fetcher first makes the partition durable ([`Partition::make_durable`]).

use std::time::Duration;

use chronik_log::Log;
use chronik_log::{AppendError, EpochEnd};
use chronik_records::batch::Verified;
use chronik_types::permit::Reason;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch};

use super::nearest::ConsumerActivity;
use super::{InitialCopy, Partition, PartitionState, Role};
use crate::watch::{NO_HIGH_WATERMARK, PartitionEvent};

pub(super) struct Following {
    pub(super) leader: NodeId,
    /// The high watermark that the leader last reported.
    pub(super) leader_high_watermark: Offset,
    pub(super) consumers: ConsumerActivity,
}

/// The offsets and epoch that a follower sends in its next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub end: Offset,
    /// The epoch of the last record, or -1 if there is none.
    pub last_epoch: LeaderEpoch,
    pub start: Offset,
    /// The leader's last high watermark while consumers read from this follower, and otherwise [`NO_HIGH_WATERMARK`].
    pub high_watermark: Offset,
    /// Whether the log does not show yet that it has reached the leader's epoch.
    pub awaits_epoch_start: bool,
}

/// One partition's part of a leader's fetch response.
pub struct Fetched {
    /// The offset that the leader has read from.
    pub from: Offset,
    pub records: Option<Verified>,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// When the response arrived, in elapsed time.
    pub received: Duration,
    /// `replica.lag.time.max.ms`.
    pub lag_max: Duration,
}

impl Fetched {
    /// Whether compaction has removed committed records from what was fetched.
    pub(super) fn has_gap(&self) -> bool {
        let gap = self.records.as_ref().and_then(|records| records.first_gap(self.from));
        gap.is_some_and(|gap| gap < self.high_watermark)
    }
}

/// The result of applying a fetch response on a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyOutcome {
    /// There was nothing to append.
    Nothing,
    /// This many bytes were appended, and must be durable before the next fetch.
    Appended(usize),
    /// Records were appended, but need not be durable before the next fetch.
    Cached,
    /// The log has been copied again from its start. That copy must now replace it ([`Partition::replace_log`]).
    CopyIsWhole,
}

/// Why a follower could not apply a fetch response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CopyError {
    /// The log has changed since the fetch, or this broker is no longer a follower in that epoch.
    #[error("the fetch is out of date")]
    Stale,
    /// The log has no record that the leader still has, and ends inside the first fetched batch, which DeleteRecords on
    /// the leader can cause. The log must restart at that batch's base offset.
    #[error("the log starts inside a batch")]
    InsideBatch,
    /// The leader has compacted records that this follower never fetched, perhaps tombstones. The follower must copy
    /// the log again ([`Partition::begin_second_copy`]).
    #[error("the leader has compacted records that the follower has missed")]
    Compacted,
    /// The disk has no room for a second copy of the log.
    #[error("there is no room for a second copy of the log")]
    NoRoom,
    /// The append to the log failed.
    #[error(transparent)]
    Append(#[from] AppendError),
}

impl Partition {
    /// Makes this replica a follower of `leader`, or of no leader ([`NodeId::NONE`]). Parked requests fail with
    /// NOT_LEADER_OR_FOLLOWER. A stale epoch is ignored. Returns whether the leader or the epoch changed.
    pub fn follow(&self, leader: NodeId, epoch: LeaderEpoch, partition_epoch: PartitionEpoch) -> bool {
        let mut state = self.state.lock();
        let state = &mut *state;
        if state.log.is_none() || epoch < state.leader_epoch {
            return false;
        }
        state.partition_epoch = partition_epoch;
        if let Role::Follower(following) = &state.role
            && epoch == state.leader_epoch
            && following.leader == leader
        {
            // Wake the parked fetches, since the replica may have left the ISR and must then send its consumers to the
            // leader.
            state.notify_watches(PartitionEvent::Role);
            return false;
        }
        state.raise_leader_epoch(epoch);
        state.role = Role::Follower(Following {
            leader,
            leader_high_watermark: state.high_watermark,
            consumers: ConsumerActivity::None,
        });
        state.fail(ErrorCode::NotLeaderOrFollower);
        if chronik_types::planted!(TruncateToHighWatermark)
            && let PartitionState { log: Some(log), high_watermark, .. } = &mut *state
            && *high_watermark < log.end_offset()
        {
            let _ = log.truncate_to(
                *high_watermark,
                Millis(0),
                &self.require(Reason::Diverged, *high_watermark..log.end_offset()),
            );
        }
        true
    }

    /// Returns the leader that this replica follows and its epoch, or `None` if it is not a follower.
    pub fn followed(&self) -> Option<(NodeId, LeaderEpoch)> {
        let state = self.state.lock();
        match &state.role {
            Role::Follower(following) => Some((following.leader, state.leader_epoch)),
            _ => None,
        }
    }

    /// When the last sync began, which is about when the log was last written; 0 if there was none since it opened.
    pub fn last_sync(&self) -> Millis {
        self.state.lock().last_sync
    }

    /// Returns the position for the next fetch. Returns `None` if this broker is not a follower in `epoch`, or must not
    /// fetch now: its log end still needs a sync, a truncation is under way, or its directory is offline or given up.
    pub fn position(&self, epoch: LeaderEpoch) -> Option<Position> {
        self.position_if(epoch, !chronik_types::planted!(ConfirmReceived))
    }

    /// Like [`Partition::position`], but with the records that still need a sync. This position must not be sent to the
    /// leader.
    pub fn received(&self, epoch: LeaderEpoch) -> Option<Position> {
        self.position_if(epoch, false)
    }

    fn position_if(&self, epoch: LeaderEpoch, must_be_durable: bool) -> Option<Position> {
        let state = self.state.lock();
        let following = state.following(epoch)?;
        let log = state.log.as_ref()?;
        let dir = self.dir();
        let is_held_up = state.rare.truncating_to.is_some() || dir.is_offline() || dir.is_given_up();
        if (must_be_durable && state.own_end()? < log.end_offset()) || is_held_up {
            return None;
        }
        let copy = state.rare.second_copy.as_ref().filter(|copy| !copy.is_whole);
        let continued = copy.map_or(log, |copy| &copy.log);
        let last_epoch = continued.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        let start = state.rare.durable_start.unwrap_or(log.start_offset());
        let high_watermark = if following.consumers == ConsumerActivity::None {
            NO_HIGH_WATERMARK
        } else {
            following.leader_high_watermark
        };
        let awaits_epoch_start = state.awaits_epoch_start(log);
        Some(Position { end: continued.end_offset(), last_epoch, start, high_watermark, awaits_epoch_start })
    }

    /// Applies a fetch response from the leader of `epoch`.
    ///
    /// # Errors
    /// The response is stale, does not continue the log, or cannot be appended; see [`CopyError`].
    pub fn copy(&self, epoch: LeaderEpoch, fetched: &Fetched, now: Millis) -> Result<CopyOutcome, CopyError> {
        let mut state = self.state.lock();
        let state = &mut *state;
        if state.following(epoch).is_none() || state.rare.truncating_to.is_some() {
            return Err(CopyError::Stale);
        }
        match &state.rare.second_copy {
            None => state.check_continues(epoch, fetched, now)?,
            Some(copy) if copy.is_whole => return Ok(CopyOutcome::CopyIsWhole),
            Some(_) => self.extend_second_copy(state, epoch, fetched, now)?,
        }
        let Some(log) = &mut state.log else { return Err(CopyError::Stale) };
        let mut bytes = 0;
        if let (Some(records), None) = (&fetched.records, &state.rare.second_copy) {
            if let Err(error) = log.append_as_follower(records, now) {
                // Batches appended before the error stay in the log and must still be synced.
                let end = log.end_offset();
                let there = records.entries().take_while(|(header, _)| header.base_offset() < end);
                state.dirty_bytes += there.map(|(header, _)| header.size() as u64).sum::<u64>();
                if let AppendError::Log(fault) = &error {
                    self.dir().failed(fault);
                }
                return Err(error.into());
            }
            self.dir().note_room();
            bytes = records.bytes().len();
            state.dirty_bytes += bytes as u64;
        }
        let is_behind = log.end_offset() < fetched.high_watermark;
        if let Role::Follower(following) = &mut state.role
            && std::mem::replace(&mut following.leader_high_watermark, fetched.high_watermark)
                < fetched.high_watermark
        {
            following.consumers = following.consumers.after_commit(fetched.received);
            if is_behind {
                state.notify_watches(PartitionEvent::Role);
            }
        }
        state.advance();
        if let Some(before) = state.log.as_ref().map(Log::start_offset)
            && fetched.log_start > before
        {
            if self.trim_locked(state, Reason::LeaderStart, fetched.log_start.min(state.high_watermark)) {
                state.rare.durable_start.get_or_insert(before);
            }
            state.notify_watches(PartitionEvent::Changed);
        }
        Ok(match &state.rare.second_copy {
            Some(copy) if copy.is_whole => CopyOutcome::CopyIsWhole,
            _ if fetched.records.is_none() => CopyOutcome::Nothing,
            None if state.settings.durable_first() => CopyOutcome::Appended(bytes),
            _ => CopyOutcome::Cached,
        })
    }

    /// Returns the offset to truncate to, given the diverging epoch from the leader of `epoch`
    /// (`AbstractFetcherThread.getOffsetTruncationState`). The next fetch shows whether that was enough.
    pub fn truncation_offset(&self, epoch: LeaderEpoch, leader: EpochEnd) -> Option<Offset> {
        let state = self.state.lock();
        state.following(epoch)?;
        let log = state.log.as_ref()?;
        let end = log.end_offset();
        if leader.epoch.0 < 0 {
            return Some(leader.end_offset.min(end));
        }
        Some(match log.end_offset_for_epoch(leader.epoch) {
            // This log does not have the leader's epoch, so older records may diverge too.
            Some(own) if own.epoch != leader.epoch => own.end_offset.min(end),
            Some(own) => own.end_offset.min(leader.end_offset).min(end),
            None => leader.end_offset.min(end),
        })
    }
}

impl PartitionState {
    /// Checks that what was fetched continues the log.
    fn check_continues(
        &mut self,
        epoch: LeaderEpoch,
        fetched: &Fetched,
        now: Millis,
    ) -> Result<(), CopyError> {
        let log = self.log.as_ref().filter(|log| log.end_offset() == fetched.from).ok_or(CopyError::Stale)?;
        let is_empty = log.local_start_offset() == fetched.from;
        // Allow starting over inside a batch only at a log start offset. Starting over moves this log's start to the
        // fetch offset, which at any other offset would delete the remote part of a tiered log. The leader's start
        // offset counts too: a log that diverged below that offset is truncated only down to it, since the leader has
        // forgotten the earlier epochs.
        let is_at_start = log.start_offset() == fetched.from || fetched.log_start == fetched.from;
        let initial_copy = match self.rare.get_mut().and_then(|rare| rare.initial_copy.take()) {
            _ if fetched.from >= fetched.high_watermark => None,
            _ if is_empty => Some(Box::new(InitialCopy::begin(epoch, fetched.received))),
            copy => copy.map(|copy| Box::new(copy.after(epoch, fetched.received, fetched.lag_max))),
        };
        if initial_copy.is_some() {
            self.rare.initial_copy = initial_copy;
        }
        let Some(records) = &fetched.records else { return Ok(()) };
        let starts_inside = is_at_start && records.first_offset() < fetched.from;
        let retention = Duration::from_millis(self.settings.topic.delete_retention_ms);
        let has_missed = fetched.from < fetched.high_watermark
            && fetched.has_gap()
            && !self.rare.initial_copy.as_ref().is_some_and(|copy| copy.is_consistent(retention))
            && !(self.keeps_in_sync_time() && log.was_recently_in_sync(now));
        match (starts_inside, has_missed) {
            (true, _) if !chronik_types::planted!(RefuseStraddlingBatch) => Err(CopyError::InsideBatch),
            (_, true) if !chronik_types::planted!(KeepStaleRecords) => Err(CopyError::Compacted),
            _ => Ok(()),
        }
    }

    pub(super) fn following(&self, epoch: LeaderEpoch) -> Option<&Following> {
        match &self.role {
            Role::Follower(following) if self.leader_epoch == epoch => Some(following),
            _ => None,
        }
    }
}
