//! A share partition (KIP-932): which records of one partition a share group has finished, which its members hold, and
//! which can be delivered. It is a pure state machine. Its caller, the *shell*, reads the log for it, stores its state
//! with the share coordinator, writes its dead letters, and tells it the time.
//!
//! ```text
//! Available --acquire--> Acquired --accept--------------------------> Acknowledged
//!     ^                   |  |------reject, or no attempt left--> Archiving --dead letter--> Archived
//!     +--release, timeout-+
//! ```
//!
//! Invariants: a record has at most one holder. After a release, reject or timeout, a record is neither redelivered nor
//! dead-lettered until its new state is durable. The start offset moves only over records that are durably finished. A
//! record is finished without a member's acknowledgement only if it has used up its attempts or is not in the log, or
//! if an administrator cancels it.
//!
//! An available record is *deferred* while it is paused before a retry, or blocked by an earlier record of its key.

mod acknowledge;
mod acquire;
mod batches;
mod deferred;
mod former_locks;
mod memory;
mod order;
mod persist;
mod runs;
#[cfg(test)]
mod tests;

use std::time::Duration;

use chronik_config::RetryBackoff;
use chronik_types::share::{DeliveryState, StateBatch};
use chronik_types::{Millis, Offset};

pub use acknowledge::{AcknowledgeType, Acknowledgements, Refusal};
pub use acquire::{AcquiredRange, Delivery, Demand, Need};
pub use batches::{LogBatch, Packed, Unpacked};
pub use persist::StateChange;

use batches::Batches;
use former_locks::{FormerLocks, LockBound};
use memory::Cap;
use order::Order;
use runs::{RecordState, Runs, len};

/// The group's settings that a share partition follows.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rules {
    /// `share.record.lock.duration.ms`.
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`: how far delivery may run ahead of the oldest unfinished record.
    pub window: u32,
    /// Whether `share.isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `share.renew.acknowledge.enable`.
    pub renew_enabled: bool,
    /// Whether the group has a dead-letter topic (KIP-1191).
    pub has_dead_letters: bool,
    pub backoff: Option<RetryBackoff>,
    /// Whether `chronik.share.order` is `key`.
    pub is_ordered_by_key: bool,
    /// `chronik.share.partition.max.lookahead.records`: how many deferred records do not count against the window.
    pub lookahead_max: u32,
}

impl Rules {
    /// Whether the group defers records, so that its unfinished records can be far apart.
    fn defers(&self) -> bool {
        self.backoff.is_some() || self.is_ordered_by_key
    }
}

/// One moment on both clocks. Locks and pauses run on the monotonic clock, and are stored and shown by the wall clock.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    pub monotonic: Duration,
    pub wall: Millis,
}

impl Clocks {
    /// Converts a monotonic time to wall time. It rounds up, and adds a millisecond for the fraction that `wall` lacks,
    /// so that no pause gets shorter.
    fn wall_time(self, time: Duration) -> Millis {
        let ahead = time.saturating_sub(self.monotonic).as_micros().div_ceil(1000);
        Millis(self.wall.0.saturating_add(ahead as i64 + 1))
    }
}

/// The offsets of the partition's log that bound delivery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogOffsets {
    pub start: Offset,
    pub last_stable: Offset,
    pub high_watermark: Offset,
}

/// Why a record is not delivered again although no member has accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member has rejected the record.
    Rejected,
    /// The record has reached the delivery count limit.
    Exhausted,
}

/// Consecutive offsets that need dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadRange {
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    pub delivery_count: i16,
    pub cause: Cause,
}

/// How many offsets of a share partition are in which state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The share partition's start offset.
    pub start: Offset,
    /// Offsets that wait for delivery, for the first time or again.
    pub waiting: u64,
    /// Offsets that members hold.
    pub acquired: u64,
    /// The waiting and acquired offsets that have been released or timed out at least once.
    pub redelivered: u64,
    /// Offsets whose dead letter is not durable yet.
    pub archiving: u64,
    /// Finished offsets at or above the start offset.
    pub finished: u64,
    /// Offsets that were rejected or used up their attempts since the share partition was loaded.
    pub dead: u64,
    /// An estimate of the timestamp of the oldest unfinished record.
    pub oldest: Option<Millis>,
}

/// The number of offsets with each outcome, for the node's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutcomeCounts {
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    pub timed_out: u64,
    /// Offsets that the log start passed before they were finished.
    pub removed: u64,
}

/// One share group's progress in one partition.
pub struct SharePartition {
    rules: Rules,
    runs: Runs,
    log: LogOffsets,
    batches: Batches,
    /// The keys of the unfinished records, if the group is ordered by key.
    order: Option<Order>,
    former_locks: FormerLocks,
    lock_bound: LockBound,
    /// Set while memory is short.
    cap: Option<Cap>,
    /// No lock ends before this time.
    next_expiry: Option<Duration>,
    is_writing: bool,
    /// Whether an unwritten change has to be written at once. The archiving of offsets without records can wait for the
    /// next write.
    is_write_urgent: bool,
    /// An estimate of the timestamp of the first record that was never delivered, if there is one.
    unread_since: Option<Millis>,
    dead: u64,
    tally: OutcomeCounts,
}

impl SharePartition {
    /// Restores a share partition from its stored state. `stored` need not line up with the log's batches, and offsets
    /// that it leaves out count as never delivered. `lock_ms` is the stored [`StateChange::lock_ms`].
    pub fn load(
        start: Offset,
        stored: &[StateBatch],
        lock_ms: i32,
        rules: Rules,
        now: Clocks,
    ) -> SharePartition {
        let mut runs = Runs::new(start);
        for batch in stored {
            let range = batch.first.max(runs.end())..Offset(batch.last.0.saturating_add(1));
            let is_exhausted = batch.delivery_count >= rules.delivery_count_limit;
            let state = match batch.state {
                DeliveryState::Available | DeliveryState::Acquired => RecordState::Available,
                DeliveryState::Acknowledged => RecordState::Acknowledged,
                DeliveryState::Archiving if is_exhausted => RecordState::Archiving(Cause::Exhausted),
                DeliveryState::Archiving => RecordState::Archiving(Cause::Rejected),
                DeliveryState::Archived => RecordState::Archived,
            };
            runs.update(range, |offsets, run| {
                (run.state, run.delivery_count) = (state.clone(), batch.delivery_count.max(0));
                if state == RecordState::Available && run.delivery_count > 0 {
                    run.cohort = u32::try_from(offsets).unwrap_or(u32::MAX);
                    run.paused_until = rules.rest_of_pause(batch.retry_at, now);
                }
            });
        }
        runs.advance();
        let stored_lock = Duration::from_millis(lock_ms.try_into().unwrap_or(0));
        let until = now.monotonic + rules.lock_duration.max(stored_lock);
        let mut partition = SharePartition {
            rules,
            order: None,
            cap: None,
            former_locks: FormerLocks { end: runs.end(), until },
            lock_bound: LockBound::new(stored_lock, until),
            runs,
            log: LogOffsets::default(),
            batches: Batches::default(),
            next_expiry: None,
            is_writing: false,
            is_write_urgent: false,
            unread_since: None,
            dead: 0,
            tally: OutcomeCounts::default(),
        };
        partition.set_rules(rules);
        partition
    }

    /// Applies changed settings. Existing locks and pauses keep their end.
    pub fn set_rules(&mut self, rules: Rules) {
        if rules.read_committed != self.rules.read_committed {
            self.drop_batches();
        }
        self.rules = rules;
        if rules.is_ordered_by_key != self.order.is_some() {
            self.switch_order();
        }
    }

    /// Takes note of the log's offsets, which never move back. Returns whether more has become readable.
    pub fn observe(&mut self, log: LogOffsets, now: Millis) -> bool {
        let before = self.readable_end();
        self.unread_since.take_if(|_| before <= self.runs.end());
        self.log.last_stable = self.log.last_stable.max(log.last_stable);
        self.log.high_watermark = self.log.high_watermark.max(log.high_watermark);
        if log.start > self.log.start {
            self.log.start = log.start;
            self.finish_removed();
        }
        if self.readable_end() > self.runs.end() {
            self.unread_since.get_or_insert(now);
        }
        self.readable_end() > before
    }

    /// Every offset below this one is durably finished.
    pub fn start(&self) -> Offset {
        self.runs.start()
    }

    /// Whether no lock is held, and nothing is left to write.
    pub fn is_at_rest(&self) -> bool {
        let totals = self.runs.totals();
        !self.is_writing && totals.acquired + totals.unwritten + totals.dead_letters == 0
    }

    pub fn counts(&self) -> Counts {
        let unread = len(&(self.runs.end()..self.readable_end()));
        let mut counts =
            Counts { start: self.start(), waiting: unread, dead: self.dead, ..Counts::default() };
        for (range, run) in self.runs.iter() {
            let (count, first_delivery) = match run.state {
                RecordState::Available => (&mut counts.waiting, 0),
                RecordState::Acquired { .. } => (&mut counts.acquired, 1),
                RecordState::Archiving(_) => (&mut counts.archiving, i16::MAX),
                RecordState::Acknowledged | RecordState::Archived => (&mut counts.finished, i16::MAX),
            };
            *count += len(&range);
            if run.delivery_count > first_delivery {
                counts.redelivered += len(&range);
            }
            if !run.is_finished() && run.timestamp != Millis::NONE {
                counts.oldest.get_or_insert(run.timestamp);
            }
        }
        if unread > 0 {
            counts.oldest = counts.oldest.or(self.unread_since);
        }
        counts
    }

    /// Returns what has happened since the last call.
    pub fn take_tally(&mut self) -> OutcomeCounts {
        std::mem::take(&mut self.tally)
    }

    /// Whether records are or may be deferred. Existing pauses remain after backoff is switched off.
    fn defers(&self) -> bool {
        self.rules.defers() || self.has_deferred()
    }

    /// Whether any record is paused or blocked.
    pub fn has_deferred(&self) -> bool {
        self.runs.totals().deferred > 0
    }

    /// The end of what the group's isolation level lets it read.
    fn readable_end(&self) -> Offset {
        if self.rules.read_committed { self.log.last_stable } else { self.log.high_watermark }
    }

    /// The first offset that is not finished, counting changes that are not durable yet.
    fn first_unfinished(&self) -> Offset {
        let mut unfinished = self.runs.iter().filter(|(_, run)| !run.is_finished());
        unfinished.next().map_or(self.runs.end(), |(range, _)| range.start)
    }

    /// Finishes the available offsets below the log start. A member that holds such a record may still acknowledge it.
    /// A record that a member may hold from the former leader stays unfinished until that lock has ended.
    fn finish_removed(&mut self) {
        self.pause_unreadable(self.runs.start()..self.log.start);
        self.runs.update(self.runs.start()..self.log.start, |offsets, run| {
            if run.state == RecordState::Available && !run.may_be_held {
                run.decide(RecordState::Archived);
                self.tally.removed += offsets;
            }
        });
        self.batches.remove_below(self.log.start);
    }
}
