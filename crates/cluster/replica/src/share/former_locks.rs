//! The locks that outlast a leader. A member learns of a new leader only when it acknowledges, so in a group that is
//! ordered by key, the new leader must not give out a key that a member may still hold.
//!
//! Each write stores for how long locks can last, and no longer lock is granted until a write has stored that duration.
//! If the log has lost a record that may be held, all keys that were not read yet wait for the end of the locks.

use std::ops::Range;
use std::time::Duration;

use chronik_types::Offset;

use super::SharePartition;
use super::runs::RecordState;

/// The locks that the former leader may have granted. They are on offsets below `end`, and expire by the time `until`.
pub(super) struct FormerLocks {
    pub(super) end: Offset,
    pub(super) until: Duration,
}

/// What the next leader is told about the duration of locks.
pub(super) struct LockBound {
    /// The stored duration is at least this long. Zero if none is stored: the next leader then uses the setting.
    stored: Duration,
    /// The duration in the write that is in flight.
    writing: Duration,
    /// The time by which all locks so far end, including the former leader's.
    last_end: Duration,
}

impl LockBound {
    pub(super) fn new(stored: Duration, last_end: Duration) -> LockBound {
        LockBound { stored, writing: stored, last_end }
    }

    pub(super) fn note_lock(&mut self, until: Duration) {
        self.last_end = self.last_end.max(until);
    }

    /// Returns the milliseconds to store. `duration` is that of new locks, or `None` without order by key.
    pub(super) fn begin_write(&mut self, duration: Option<Duration>, now: Duration) -> i32 {
        self.writing = duration.map_or(Duration::ZERO, |new| new.max(self.last_end.saturating_sub(now)));
        self.stored = self.stored.min(self.writing);
        i32::try_from(self.writing.as_micros().div_ceil(1000)).unwrap_or(i32::MAX)
    }

    pub(super) fn note_durable(&mut self) {
        self.stored = self.writing;
    }
}

impl SharePartition {
    /// Whether the lock duration was raised, and has to be stored before a record is locked.
    pub(super) fn has_unstored_duration(&self) -> bool {
        let stored = self.lock_bound.stored;
        self.order.is_some() && !stored.is_zero() && stored < self.rules.lock_duration
    }

    /// Pauses the records among `offsets` that may be held from the former leader, and whose keys are not known. The
    /// log has no records at `offsets`.
    pub(super) fn pause_unreadable(&mut self, offsets: Range<Offset>) {
        let Some(order) = &mut self.order else { return };
        let unread = offsets.start.max(order.read_end)..offsets.end.min(self.former_locks.end);
        if unread.is_empty() {
            return;
        }
        order.read_end = unread.end;
        self.runs.update(unread, |_, run| {
            if run.state == RecordState::Available {
                run.paused_until = Some(self.former_locks.until);
                (run.may_be_held, order.has_unknown_key) = (true, true);
            }
        });
    }

    /// Returns the time until which no key is read, because a member may hold a record whose key is unknown.
    pub(super) fn unknown_key_until(&self) -> Option<Duration> {
        self.order.as_ref().is_some_and(|order| order.has_unknown_key).then_some(self.former_locks.until)
    }

    /// Forgets the former leader's locks if they have ended by `now`, and finishes the removed records that they kept.
    pub(super) fn end_former_locks(&mut self, now: Duration) {
        if self.former_locks.end == Offset::NONE || now < self.former_locks.until {
            return;
        }
        let end = std::mem::replace(&mut self.former_locks.end, Offset::NONE);
        if let Some(order) = &mut self.order {
            order.has_unknown_key = false;
        }
        self.runs.update(self.runs.start()..end, |_, run| run.may_be_held = false);
        self.finish_removed();
    }
}
