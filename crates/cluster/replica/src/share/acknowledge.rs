//! The ways in which a lock ends: a member acknowledges the record, its session closes, or the lock times out.

use std::ops::Range;
use std::time::Duration;

use chronik_types::{ErrorCode, Offset};

use super::runs::{RecordState, Run, len};
use super::{Cause, Rules, SharePartition};

/// A member's acknowledgement of a record that it holds. The numbers are those of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    /// The member needs more time (KIP-1222).
    Renew = 4,
}

/// Why a partition's acknowledgements were refused. None of them has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: &'static str,
}

impl Refusal {
    /// The member does not hold a record.
    pub const NOT_HELD: Refusal = Refusal {
        code: ErrorCode::InvalidRecordState,
        message: "The member does not hold the record: its lock has timed out, or the leader has changed.",
    };

    fn invalid(message: &'static str) -> Refusal {
        Refusal { code: ErrorCode::InvalidRequest, message }
    }
}

/// One request's acknowledgements for one partition: ascending and disjoint ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acknowledgements(Vec<(Range<Offset>, AcknowledgeType)>);

impl Acknowledgements {
    /// Adds an acknowledgement batch as it is on the wire: one type for all its offsets, or one for each.
    ///
    /// # Errors
    /// `INVALID_REQUEST`.
    pub fn push(
        &mut self,
        first: Offset,
        last: Offset,
        types: &[i8],
        may_renew: bool,
    ) -> Result<(), Refusal> {
        use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
        let after = self.0.last().map_or(Offset::ZERO, |(range, _)| range.end);
        if first < after || last < first || last.0 == i64::MAX {
            return Err(Refusal::invalid("Acknowledgement batches must ascend and must not overlap."));
        }
        let offsets = last.0 - first.0 + 1;
        if types.len() != 1 && types.len() as i64 != offsets {
            return Err(Refusal::invalid("An acknowledgement batch needs one type, or one for each offset."));
        }
        let mut next = first;
        for same in types.chunk_by(|a, b| a == b) {
            let known = [Gap, Accept, Release, Reject, Renew].into_iter().find(|kind| *kind as i8 == same[0]);
            let kind = known.ok_or(Refusal::invalid("The acknowledge type is unknown."))?;
            if kind == Renew && !may_renew {
                return Err(Refusal::invalid("A request that renews locks must set IsRenewAck."));
            }
            let end = next.plus(if types.len() == 1 { offsets } else { same.len() as i64 });
            match self.0.last_mut() {
                Some((range, before)) if range.end == next && *before == kind => range.end = end,
                _ => self.0.push((next..end, kind)),
            }
            next = end;
        }
        Ok(())
    }
}

impl SharePartition {
    /// Applies all of a member's acknowledgements, or none. Returns whether the response has to wait for the next
    /// write.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` if the member does not hold one of the offsets or may not renew its lock.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &Acknowledgements,
        now: Duration,
    ) -> Result<bool, Refusal> {
        self.expire(now);
        for (range, kind) in &acknowledgements.0 {
            self.check_held(member, range)?;
            if *kind == AcknowledgeType::Renew && !self.rules.renew_enabled {
                let message = "The group does not allow renewing locks (share.renew.acknowledge.enable).";
                return Err(Refusal { code: ErrorCode::InvalidRecordState, message });
            }
        }
        let mut needs_write = false;
        let renewed_until = now + self.rules.lock_duration;
        for (range, kind) in &acknowledgements.0 {
            needs_write |= *kind != AcknowledgeType::Renew;
            self.runs.update(range.clone(), |offsets, run| match kind {
                AcknowledgeType::Gap => run.decide(RecordState::Archived),
                AcknowledgeType::Accept => {
                    run.decide(RecordState::Acknowledged);
                    self.tally.accepted += offsets;
                }
                AcknowledgeType::Release => {
                    if self.rules.give_back(run, now) {
                        self.dead += offsets;
                    }
                    self.tally.released += offsets;
                }
                AcknowledgeType::Reject => {
                    self.rules.give_up(run, Cause::Rejected);
                    self.dead += offsets;
                    self.tally.rejected += offsets;
                }
                AcknowledgeType::Renew => {
                    let RecordState::Acquired { until, .. } = &mut run.state else {
                        unreachable!("it is held")
                    };
                    *until = renewed_until;
                    self.tally.renewed += offsets;
                }
            });
        }
        self.expire_by(renewed_until);
        if needs_write {
            self.locks_ended();
        }
        Ok(needs_write && !chronik_types::planted!(AcknowledgeBeforeDurable))
    }

    /// Releases all records that `member` holds.
    pub fn release(&mut self, member: &str, now: Duration) {
        self.end_locks(now, |run| run.is_held_by(member));
    }

    /// Releases the records of a member that has closed its session. Clients fetch ahead, so the member may never have
    /// seen them, and they get no pause before their retry. A record that has used more than half of its attempts does
    /// get the pause, in case it is what makes members close.
    pub fn hand_back(&mut self, member: &str, now: Duration) {
        self.expire(now);
        let count_max = self.rules.delivery_count_limit / 2;
        let backoff = self.rules.backoff.take();
        self.end_locks(now, |run| run.is_held_by(member) && run.delivery_count <= count_max);
        self.rules.backoff = backoff;
        self.release(member, now);
    }

    /// Lets all locks time out. Returns the number of offsets that were held.
    pub fn time_out(&mut self, now: Duration) -> u64 {
        let held = self.end_locks(now, |run| matches!(run.state, RecordState::Acquired { .. }));
        self.tally.timed_out += held;
        held
    }

    /// Returns a lower bound on when the next lock or retry backoff ends. The bound is loose, so it rarely changes.
    pub fn next_expiry(&self) -> Option<Duration> {
        let pause_end = self.runs.paused().next().map(|(until, ..)| until);
        self.next_expiry.into_iter().chain(pause_end).chain(self.unknown_key_until()).min()
    }

    /// Releases the records whose locks have ended by `now`, and ends the pauses that are over.
    pub fn expire(&mut self, now: Duration) {
        self.end_former_locks(now);
        self.end_pauses(now);
        if self.next_expiry.is_none_or(|expiry| now < expiry) {
            return;
        }
        let lock_end = |run: &Run| match run.state {
            RecordState::Acquired { until, .. } => Some(until),
            _ => None,
        };
        self.tally.timed_out += self.end_locks(now, |run| lock_end(run).is_some_and(|until| until <= now));
        self.next_expiry = self.runs.iter().filter_map(|(_, run)| lock_end(run)).min();
    }

    /// Takes note of a lock that ends at `until`.
    pub(super) fn expire_by(&mut self, until: Duration) {
        self.lock_bound.note_lock(until);
        self.next_expiry = Some(self.next_expiry.map_or(until, |expiry| expiry.min(until)));
    }

    fn check_held(&self, member: &str, range: &Range<Offset>) -> Result<(), Refusal> {
        let held = self.runs.within(range.clone()).take_while(|(_, run)| run.is_held_by(member));
        let held: u64 = held.map(|(range, _)| len(&range)).sum();
        if held == len(range) { Ok(()) } else { Err(Refusal::NOT_HELD) }
    }

    /// Ends the locks of the runs for which `has_ended` is true. Returns the number of their offsets.
    fn end_locks(&mut self, now: Duration, has_ended: impl Fn(&Run) -> bool) -> u64 {
        let locks = self.runs.iter().filter(|(_, run)| has_ended(run));
        let locks: Vec<Range<Offset>> = locks.map(|(range, _)| range).collect();
        let ended = locks.iter().map(len).sum();
        for range in locks {
            self.runs.update(range, |offsets, run| {
                if self.rules.give_back(run, now) {
                    self.dead += offsets;
                }
            });
        }
        if ended > 0 {
            self.locks_ended();
        }
        ended
    }

    fn locks_ended(&mut self) {
        self.is_write_urgent = true;
        self.finish_removed();
    }
}

impl Rules {
    /// Ends an unsuccessful attempt. Returns whether it was the last one.
    fn give_back(&self, run: &mut Run, now: Duration) -> bool {
        assert!(matches!(run.state, RecordState::Acquired { .. }), "only a held record comes back");
        let is_exhausted = run.delivery_count >= self.delivery_count_limit;
        if is_exhausted {
            self.give_up(run, Cause::Exhausted);
        } else {
            run.decide(RecordState::Available);
            run.paused_until = self.pause(run, now).map(|pause| now + pause);
        }
        is_exhausted
    }

    fn give_up(&self, run: &mut Run, cause: Cause) {
        assert!(
            matches!(run.state, RecordState::Acquired { .. }),
            "only a record that was delivered is given up"
        );
        run.decide(if self.has_dead_letters { RecordState::Archiving(cause) } else { RecordState::Archived });
    }
}
