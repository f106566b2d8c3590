//! Holds back the responses to acks=1 produce requests around a change of leader
//! ([`chronik_replica::partition::Acknowledgement`]).
//!
//! A leader is *in doubt* while it may have been replaced without knowing. It then acknowledges only records that its
//! followers have. But it cannot know whether it is cut off or its peers have died. So it holds responses for at most
//! `broker.session.timeout.ms`, and then acknowledges at once, as Kafka does, until the doubt has ended. That time is
//! counted for the broker as a whole, so that a producer does not wait again at each partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chronik_replica::partition::{Acknowledgement, BrokerHealth, HANDOVER_PAUSE_MAX, Partition};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::wait::WaitOrDeadline;
use chronik_types::{ErrorCode, LeaderEpoch, Offset};

use crate::cluster::Cluster;

/// The backoff between the checks of a held response. A commit of its batch, or a new leader, ends the wait at once.
const RECHECK: Backoff = Backoff::from_millis(2, 50);
/// The backoff between the checks of a handover.
const DRAIN_RECHECK: Backoff = Backoff::from_millis(1, 8);
/// The longest that a broker waits for its followers before it gives up partitions.
pub(crate) const DRAIN_MAX: Duration = Duration::from_secs(1);
/// The broker's doubt ends once no response has been in doubt for this long. It may then hold responses again.
const DOUBT_ENDS_AFTER: Duration = Duration::from_secs(1);

/// A batch that was appended with acks=1.
pub struct Unacknowledged {
    pub partition: Arc<Partition>,
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end: Offset,
}

/// The broker's state for holding responses. All times are in ms of `Env::elapsed`.
#[derive(Default)]
pub(crate) struct Holds {
    /// For how long responses have been in doubt, since the doubt began.
    held_ms: AtomicU64,
    /// The latest time at which a response was in doubt.
    last: AtomicU64,
    /// The time after which no partition is paused.
    paused_until: AtomicU64,
    is_stopping: AtomicBool,
}

impl Holds {
    /// Notes that a response is in doubt at `now`.
    fn note_doubt(&self, now: Duration) {
        let now_ms = now.as_millis() as u64;
        let gap_ms = now_ms.saturating_sub(self.last.fetch_max(now_ms, Ordering::AcqRel));
        // A held response is checked again and again. So in a long gap none was held, or the process was frozen. A
        // freeze must not use up the time for holding, because the leader may have been replaced meanwhile.
        if Duration::from_millis(gap_ms) < DOUBT_ENDS_AFTER {
            self.held_ms.fetch_add(gap_ms, Ordering::AcqRel);
        }
    }
}

impl Cluster {
    /// Whether the batch may be acknowledged at once.
    pub fn may_acknowledge(&self, batch: &Unacknowledged) -> bool {
        self.check_acknowledgement(batch) == Ok(true)
    }

    /// Waits until the batch may be acknowledged. Returns `NOT_LEADER_OR_FOLLOWER` if another broker leads by then.
    pub async fn await_acknowledgement(&self, batch: Unacknowledged) -> ErrorCode {
        let committed = batch.partition.when_committed(batch.epoch, batch.end).ok().flatten();
        let mut recheck = RECHECK;
        loop {
            // The batch may have been committed just before the leader changed.
            match committed.as_ref().and_then(|wait| wait.outcome()) {
                Some(ErrorCode::None | ErrorCode::NotEnoughReplicasAfterAppend) => return ErrorCode::None,
                Some(code) => return code,
                None => {}
            }
            match self.check_acknowledgement(&batch) {
                Ok(true) => return ErrorCode::None,
                Ok(false) => {}
                Err(code) => return committed.and_then(|wait| wait.outcome()).unwrap_or(code),
            }
            let mut pause = recheck.sleep(&*self.env);
            match &committed {
                Some(wait) => _ = WaitOrDeadline { wait, deadline: &mut pause }.await,
                None => pause.await,
            }
        }
    }

    fn check_acknowledgement(&self, batch: &Unacknowledged) -> Result<bool, ErrorCode> {
        let acknowledgement = batch.partition.acknowledgement(batch.epoch, batch.end, || self.standing())?;
        if matches!(acknowledgement, Acknowledgement::AfterDoubt | Acknowledgement::InDoubt) {
            self.holds.note_doubt(self.env.elapsed());
        }
        Ok(matches!(acknowledgement, Acknowledgement::Now | Acknowledgement::InDoubt))
    }

    fn standing(&self) -> BrokerHealth {
        let now = self.env.elapsed();
        let held_ms = self.holds.held_ms.load(Ordering::Acquire);
        let is_stopping = self.holds.is_stopping.load(Ordering::Acquire);
        // Without the failure detector, a leader is replaced no sooner than in Kafka, so hold only during shutdown.
        let may_hold =
            held_ms < self.options.session_timeout_ms && (is_stopping || self.failure_timeout().is_some());
        BrokerHealth {
            now,
            may_be_fenced: self.may_be_fenced(),
            is_returning: self.is_returning(now),
            is_heartbeat_late: self.is_heartbeat_late(now),
            is_stopping,
            may_hold,
        }
    }

    /// Resets the time for which the broker may hold responses, unless it is still in doubt. Call this when the
    /// controller has accepted a heartbeat. `was_overdue` says whether that heartbeat was overdue.
    pub(crate) fn end_doubt(&self, was_overdue: bool) {
        let last = Duration::from_millis(self.holds.last.load(Ordering::Acquire));
        if (was_overdue && !self.is_heartbeat_overdue()) || self.env.elapsed() >= last + DOUBT_ENDS_AFTER {
            self.holds.held_ms.store(0, Ordering::Release);
        }
    }

    /// Whether any partition may be [paused](Partition::is_paused).
    pub fn has_paused_partitions(&self) -> bool {
        (self.env.elapsed().as_millis() as u64) < self.holds.paused_until.load(Ordering::Acquire)
    }

    /// Waits until none of `partitions` is paused for a handover. A pause ends when the partition has another leader,
    /// or when the handover takes too long.
    pub async fn await_pauses(&self, partitions: &[Arc<Partition>]) {
        self.await_all(partitions, HANDOVER_PAUSE_MAX, |partition, now| !partition.is_paused(now)).await;
    }

    /// Begins the handover of `partitions`, and waits at most `limit` until they are ready for it.
    pub(crate) async fn hand_over(&self, partitions: &[Arc<Partition>], limit: Duration) {
        if partitions.is_empty() || chronik_types::planted!(SkipHandover) {
            return;
        }
        let now = self.env.elapsed();
        self.holds.paused_until.fetch_max((now + HANDOVER_PAUSE_MAX).as_millis() as u64, Ordering::AcqRel);
        for partition in partitions {
            partition.begin_handover(now);
        }
        self.await_all(partitions, limit, Partition::is_ready_for_handover).await;
    }

    /// Like [`Cluster::hand_over`], for a broker that is shutting down. From now on it holds responses until it exits,
    /// also for partitions that it comes to lead later.
    pub(crate) async fn hand_over_all(&self, partitions: &[Arc<Partition>]) {
        self.holds.is_stopping.store(true, Ordering::Release);
        self.hand_over(partitions, DRAIN_MAX).await;
    }

    /// Waits at most `limit` until `is_done` has been true of each partition.
    async fn await_all(
        &self,
        mut partitions: &[Arc<Partition>],
        limit: Duration,
        is_done: fn(&Partition, Duration) -> bool,
    ) {
        let deadline = self.env.elapsed() + limit;
        let mut recheck = DRAIN_RECHECK;
        loop {
            let now = self.env.elapsed();
            let first = partitions.iter().position(|partition| !is_done(partition, now));
            let Some(first) = first else { return };
            if now >= deadline {
                return;
            }
            partitions = &partitions[first..];
            recheck.sleep(&*self.env).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freeze_does_not_count_as_holding() {
        let holds = Holds::default();
        for ms in [15_000, 15_050, 15_100, 25_000, 24_990, 25_020] {
            holds.note_doubt(Duration::from_millis(ms));
        }
        assert_eq!(holds.held_ms.into_inner(), 120);
    }
}
