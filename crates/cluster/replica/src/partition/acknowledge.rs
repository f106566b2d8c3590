//! Decides when a leader may acknowledge records that its followers do not have yet (acks=1).
//!
//! Such records are lost if another replica is elected. So in two cases the leader holds its responses until the
//! in-sync followers have the records: while a change of leader is planned (a *handover*), and while the leader is *in
//! doubt* whether it still leads.
//!
//! A producer resends a record that is unacknowledged when the leader changes, which may duplicate it. So a handover
//! begins with a short pause, in which producers without idempotence wait before their records are appended.

use std::time::Duration;

use chronik_types::{ErrorCode, LeaderEpoch, Offset};

use super::leader::{Leading, Replica};
use super::{Partition, Role};

/// How overdue the next fetch of every in-sync follower must be for the leader to suspect that it is cut off.
const SILENCE_MAX: Duration = Duration::from_millis(300);

/// For how long a handover holds responses if no election follows.
const HANDOVER_MAX: Duration = Duration::from_secs(5);
/// The longest pause at the start of a handover. It must be long enough for the followers of all affected partitions to
/// catch up, and for the election.
pub const HANDOVER_PAUSE_MAX: Duration = Duration::from_millis(400);

/// The records that a leader has acknowledged ahead of its followers.
#[derive(Clone)]
pub(super) struct Unreplicated {
    /// The end offset of the last such record.
    end: Offset,
    handover: Option<Box<Handover>>,
}

/// A planned change of leader. Its times are on the monotonic clock.
#[derive(Clone, Copy)]
struct Handover {
    paused_until: Duration,
    /// The log's end when the pause began.
    end: Offset,
    held_until: Duration,
}

impl Unreplicated {
    pub(super) const NONE: Unreplicated = Unreplicated { end: Offset::NONE, handover: None };

    fn pause(&self, now: Duration) -> Option<&Handover> {
        self.handover.as_deref().filter(|handover| now < handover.paused_until)
    }
}

/// The broker's view of its own membership in the cluster, which applies to all partitions that it leads.
#[derive(Clone, Copy, Debug)]
pub struct BrokerHealth {
    /// The current time on the monotonic clock.
    pub now: Duration,
    /// Whether the controller may have fenced the broker.
    pub may_be_fenced: bool,
    /// Whether the broker may have been fenced a moment ago. A controller has since said that it is not, but that
    /// controller may itself have been replaced.
    pub is_returning: bool,
    /// Whether a heartbeat is unanswered, although not yet for long enough to be fenced.
    pub is_heartbeat_late: bool,
    /// Whether the broker is about to hand over all of its partitions.
    pub is_stopping: bool,
    /// Whether responses may still be held because of doubt or a shutdown. A handover that the controller has announced
    /// holds them in any case.
    pub may_hold: bool,
}

/// Whether records may be acknowledged now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    Now,
    /// The response is held, because the controller has announced a handover.
    AfterHandover,
    /// The response is held, because the leader is in doubt or is stopping.
    AfterDoubt,
    /// The records are acknowledged although the leader is in doubt, because it may not hold responses any longer.
    InDoubt,
}

impl Partition {
    /// Decides whether the records below `end`, which were appended in `epoch`, may be acknowledged with acks=1.
    /// `standing` is called under the partition's lock, so that a handover sees every record that is acknowledged.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if this replica no longer leads, or its log no longer has these records.
    pub fn acknowledgement(
        &self,
        epoch: LeaderEpoch,
        end: Offset,
        standing: impl FnOnce() -> BrokerHealth,
    ) -> Result<Acknowledgement, ErrorCode> {
        let mut state = self.state.lock();
        let state = &mut *state;
        // The epoch may have risen without a change of leader, as in a reassignment. The records then still count if
        // they are in the log.
        let is_in_log = state.leader_epoch == epoch
            || state
                .log
                .as_ref()
                .and_then(|log| log.end_offset_for_epoch(epoch))
                .is_some_and(|of| of.epoch == epoch && of.end_offset >= end);
        let (Role::Leader(leading), true) = (&mut state.role, is_in_log) else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        let standing = standing();
        let is_alone = leading.in_sync_followers().next().is_none();
        let acknowledgement = if end <= state.high_watermark || (!is_alone && leading.has_replicated(end)) {
            return Ok(Acknowledgement::Now);
        } else if !is_alone && leading.is_handing_over(standing.now) {
            return Ok(Acknowledgement::AfterHandover);
        } else if !leading.is_in_doubt(standing, self.dir().is_handing_over()) {
            Acknowledgement::Now
        } else if standing.may_hold {
            return Ok(Acknowledgement::AfterDoubt);
        } else {
            Acknowledgement::InDoubt
        };
        leading.unreplicated.end = leading.unreplicated.end.max(end);
        Ok(acknowledgement)
    }

    /// Begins a handover at the monotonic time `now`. If one is in progress, this extends the time for which it holds
    /// responses. Does nothing for a sole replica.
    pub fn begin_handover(&self, now: Duration) {
        let mut state = self.state.lock();
        let state = &mut *state;
        let (Role::Leader(leading), Some(log)) = (&mut state.role, &state.log) else { return };
        let held_until = now + HANDOVER_MAX;
        match &mut leading.unreplicated.handover {
            Some(handover) if now < handover.held_until => handover.held_until = held_until,
            _ if leading.others.is_empty() => {}
            handover => {
                let paused_until = now + HANDOVER_PAUSE_MAX;
                *handover = Some(Box::new(Handover { paused_until, end: log.end_offset(), held_until }));
            }
        }
    }

    /// Whether a batch without a producer id is to wait before it is appended.
    pub fn is_paused(&self, now: Duration) -> bool {
        matches!(&self.state.lock().role, Role::Leader(leading) if leading.unreplicated.pause(now).is_some())
    }

    /// Whether the in-sync followers have every acknowledged record. During the pause, they must also have all records
    /// that were appended before it.
    pub fn is_ready_for_handover(&self, now: Duration) -> bool {
        let state = self.state.lock();
        let Role::Leader(leading) = &state.role else { return true };
        let paused_at = leading.unreplicated.pause(now).map_or(Offset::NONE, |pause| pause.end);
        let end = leading.unreplicated.end.max(paused_at);
        end <= state.high_watermark || leading.has_replicated(end)
    }
}

impl Leading {
    pub(super) fn is_handing_over(&self, now: Duration) -> bool {
        self.unreplicated.handover.as_ref().is_some_and(|handover| now < handover.held_until)
    }

    fn in_sync_followers(&self) -> impl Iterator<Item = &Replica> {
        self.others.iter().filter(|replica| self.is_in_maximal_isr(replica.id))
    }

    /// Whether all in-sync followers have the records below `end`. Unlike the high watermark, this also works while the
    /// ISR is smaller than `min.insync.replicas`.
    fn has_replicated(&self, end: Offset) -> bool {
        self.in_sync_followers().all(|replica| replica.end >= end)
    }

    fn is_in_doubt(&self, standing: BrokerHealth, is_withdrawing: bool) -> bool {
        let due = self.in_sync_followers().map(Replica::next_fetch_due);
        // Normally all in-sync followers must be silent. If the controller cannot be reached either, one is enough,
        // since the controller may elect that very follower.
        let next_fetch = if standing.is_heartbeat_late { due.min() } else { due.max() };
        // Without in-sync followers, the leader can be replaced only after it is fenced, by an eligible leader replica.
        let may_be_replaced = standing.may_be_fenced && !self.others.is_empty()
            || next_fetch.is_some_and(|due| {
                is_withdrawing || standing.is_returning || standing.now >= due + SILENCE_MAX
            });
        (may_be_replaced && !chronik_types::planted!(AcknowledgeInDoubt))
            || (standing.is_stopping && next_fetch.is_some() && !chronik_types::planted!(SkipHandover))
    }
}

impl Replica {
    /// Returns when the follower's next fetch is due. If it has not fetched in this epoch, that is when the epoch began
    /// or when it joined the ISR.
    fn next_fetch_due(&self) -> Duration {
        self.heard.as_ref().map_or(self.caught_up.unwrap_or_default(), |heard| heard.next_due())
    }
}
