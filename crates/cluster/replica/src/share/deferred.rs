//! Deferred records, which are paused before a retry or blocked by an earlier record of their key. This file computes
//! the pauses, and lets an administrator list, deliver and cancel such records.

use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::time::Duration;

use chronik_calls::share::{Key, KeyState, Paused, Status, Waiting};
use chronik_types::{Millis, Offset};

use super::runs::{RecordState, Run, len};
use super::{Clocks, Rules, SharePartition};

/// The most records that are cancelled at a time, which bounds the size of the write.
const CANCELLED_MAX: usize = 10_000;

impl SharePartition {
    /// Returns the counts of deferred records, without the share partition's name. `None` if there cannot be any.
    pub fn status(&self, now: Clocks) -> Option<Status> {
        let totals = self.runs.totals();
        if !self.defers() {
            return None;
        }
        let paused = self.runs.paused().map(|(_, offsets, _)| len(&offsets)).sum();
        let mut status = Status {
            paused,
            next_retry_ms: self.runs.paused().next().map(|(until, ..)| now.wall_time(until).0),
            blocked: totals.deferred.unsigned_abs() - paused,
            lookahead_max: self.rules.lookahead_max.into(),
            is_full: totals.deferred > self.rules.lookahead_max.into() && self.room() <= 0
                || totals.deferred > 0 && self.is_at_cap(),
            ..Status::default()
        };
        for (_, key) in self.keys(now) {
            status.blocked_keys += u64::from(key.blocked > 0);
            status.failing_keys += u64::from(key.is_failing);
        }
        Some(status)
    }

    /// Lists at most `limit` paused records, and as many keys that are failing or have blocked records.
    pub fn waiting(&self, limit: usize, now: Clocks) -> Waiting {
        let paused = self.runs.paused().flat_map(|(until, offsets, run)| {
            let until_ms = now.wall_time(until).0;
            each(offsets).map(move |offset| Paused {
                offset: offset.0,
                delivery_count: run.delivery_count,
                until_ms,
            })
        });
        let mut keys: Vec<_> = self.keys(now).filter(|(_, key)| key.is_failing || key.blocked > 0).collect();
        keys.sort_unstable_by_key(|(_, key)| (!key.is_failing, Reverse(key.blocked), key.offset));
        let keys = keys.into_iter().take(limit).map(|(name, key)| Key { key: Some(name.to_vec()), ..key });
        Waiting { paused: paused.take(limit).collect(), keys: keys.collect() }
    }

    /// Ends the pauses of `offsets`, or with `None` all pauses before retries. The change is not stored, so a new
    /// leader restores the pauses. Returns how many pauses it has ended or shortened.
    pub fn deliver_now(&mut self, offsets: Option<&[Offset]>) -> u64 {
        if let Some(offsets) = offsets {
            let ended = self.change_deferred(offsets, Run::end_pause);
            self.finish_removed();
            return ended;
        }
        let retries: Vec<Range<Offset>> = self.paused_retries().collect();
        for offsets in &retries {
            self.runs.update(offsets.clone(), |_, run| {
                run.paused_until = run.may_be_held.then_some(self.former_locks.until);
            });
        }
        retries.iter().map(len).sum()
    }

    /// Cancels those of `offsets` that are deferred, or with `None` the records that are paused before a retry. Returns
    /// how many it has cancelled; the next write stores that.
    pub fn cancel(&mut self, offsets: Option<&[Offset]>) -> u64 {
        let offsets: Vec<Offset> = match offsets {
            Some(offsets) => offsets.iter().copied().take(CANCELLED_MAX).collect(),
            None => self.paused_retries().flat_map(each).take(CANCELLED_MAX).collect(),
        };
        let cancelled = self.change_deferred(&offsets, |run| {
            run.decide(RecordState::Archived);
            true
        });
        self.is_write_urgent |= cancelled > 0;
        cancelled
    }

    /// Ends the pauses that are over by `now`.
    pub(super) fn end_pauses(&mut self, now: Duration) {
        loop {
            let Some((_, offsets, _)) = self.runs.paused().next().filter(|(until, ..)| *until <= now) else {
                return;
            };
            self.runs.update(offsets, |_, run| {
                run.end_pause();
            });
        }
    }

    /// Returns the paused offsets, except those whose pause ends with the former leader's locks.
    fn paused_retries(&self) -> impl Iterator<Item = Range<Offset>> {
        let retries =
            self.runs.paused().filter(|(until, _, run)| !run.may_be_held || *until > self.former_locks.until);
        retries.map(|(_, offsets, _)| offsets)
    }

    /// Calls `change` for those of `offsets` that are deferred. Returns how often it returned true.
    fn change_deferred(&mut self, offsets: &[Offset], change: impl Fn(&mut Run) -> bool) -> u64 {
        let mut changed = 0;
        for &offset in offsets {
            if self.runs.at(offset).is_some_and(Run::is_deferred) {
                self.runs.update(offset..offset.plus(1), |_, run| changed += u64::from(change(run)));
            }
        }
        changed
    }

    /// Returns the keys whose first record is unfinished, each with its name.
    fn keys(&self, now: Clocks) -> impl Iterator<Item = (&[u8], Key)> {
        self.order.iter().flat_map(|order| order.keys.values()).filter_map(move |key| {
            let offset = *key.offsets.front()?;
            let head = self.runs.at(offset)?;
            let state = match (&head.state, head.paused_until) {
                (RecordState::Available, None) => KeyState::Available,
                (RecordState::Available, Some(until)) => {
                    KeyState::Paused { until_ms: now.wall_time(until).0 }
                }
                (RecordState::Acquired { member, until }, _) => {
                    KeyState::Acquired { member: member.to_string(), until_ms: now.wall_time(*until).0 }
                }
                (RecordState::Archiving(_), _) => KeyState::Archiving,
                (RecordState::Acknowledged | RecordState::Archived, _) => return None,
            };
            let behind = key.offsets.iter().skip(1).filter_map(|offset| self.runs.at(*offset));
            let described = Key {
                key: None,
                offset: offset.0,
                delivery_count: head.delivery_count,
                blocked: behind.filter(|run| run.is_blocked).count() as u64,
                is_failing: match state {
                    KeyState::Acquired { .. } => head.delivery_count > 1,
                    _ => head.delivery_count > 0,
                },
                state,
            };
            Some((&*key.name, described))
        })
    }
}

impl Rules {
    /// Returns the pause before the retry of a run that was released or timed out. All records of the run get the same
    /// jitter.
    pub(super) fn pause(&self, run: &Run, now: Duration) -> Option<Duration> {
        let backoff = self.backoff?;
        let mut hasher = DefaultHasher::new();
        (run.end, now).hash(&mut hasher);
        let pause =
            backoff.pause(run.delivery_count, f64::from(hasher.finish() as u32) / f64::from(u32::MAX));
        Some(if chronik_types::planted!(RetryEarly) { pause / 2 } else { pause })
    }

    /// Returns when a stored pause ends. The former leader's clock may have been wrong, so the pause is capped at the
    /// group's current maximum backoff.
    pub(super) fn rest_of_pause(&self, retry_at: Millis, now: Clocks) -> Option<Duration> {
        if chronik_types::planted!(ForgetPauses) {
            return None;
        }
        let longest = self.backoff?.pause(i16::MAX, 1.0);
        let rest = u64::try_from(retry_at.0.saturating_sub(now.wall.0)).ok().filter(|rest| *rest > 0)?;
        Some(now.monotonic + Duration::from_millis(rest).min(longest))
    }
}

fn each(offsets: Range<Offset>) -> impl Iterator<Item = Offset> {
    (offsets.start.0..offsets.end.0).map(Offset)
}
