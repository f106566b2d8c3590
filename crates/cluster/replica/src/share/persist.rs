//! The durable side of a share partition: the state that it stores with the share coordinator, and its dead letters.
//!
//! One write is in flight at a time, and the next one carries all that was decided meanwhile. A write that fails may
//! still have taken effect, so its changes are not undone but written again. That is safe because the coordinator keeps
//! the higher delivery count and then the higher state of an offset, and every change here raises one of the two.

use chronik_types::share::{DeliveryState, StateBatch};
use chronik_types::{Millis, Offset};

use super::runs::{RecordState, Run, Storage, len};
use super::{Clocks, DeadRange, SharePartition};

/// A group that defers records stores every finished record as archived with this delivery count, which overrides any
/// other count at the coordinator. All offsets between two unfinished records then form one run and one state batch, no
/// matter how many they are.
pub(super) const FINISHED_COUNT: i16 = i16::MAX;

/// The content of one WriteShareGroupState.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateChange {
    pub start_offset: Offset,
    /// The number of finished offsets at or above `start_offset` (KIP-1226).
    pub delivery_complete_count: i32,
    /// The changed offsets at or above `start_offset`.
    pub batches: Vec<StateBatch>,
    /// The longest that a lock outlasts this leader; 0 unless the group is ordered by key.
    pub lock_ms: i32,
}

impl SharePartition {
    /// Whether [`SharePartition::begin_write`] has something to return.
    pub fn wants_write(&self) -> bool {
        let totals = self.runs.totals();
        let has_changes = totals.unwritten > 0 && (self.is_write_urgent || totals.acquired == 0);
        !self.is_writing && (has_changes || self.has_unstored_duration())
    }

    /// Returns the next write, unless one is in flight. [`SharePartition::end_write`] must follow.
    pub fn begin_write(&mut self, now: Clocks) -> Option<StateChange> {
        if !self.wants_write() {
            return None;
        }
        let start_offset = self.first_unfinished();
        assert!(start_offset >= self.start(), "a write never lowers the start offset");
        assert_eq!(self.runs.totals().writing, 0, "one write is in flight at a time");
        let finished = self.runs.totals().finished - (start_offset.0 - self.start().0);
        let defers = self.defers();
        let mut batches = Vec::<StateBatch>::new();
        while let Some(range) = self.runs.first_unwritten() {
            self.runs.update(range.clone(), |_, run| {
                run.storage = Storage::Writing;
                if run.is_finished() && defers {
                    (run.state, run.delivery_count) = (RecordState::Archived, FINISHED_COUNT);
                }
                if range.start >= start_offset {
                    push_batch(&mut batches, range.start, run, now);
                }
            });
        }
        (self.is_writing, self.is_write_urgent) = (true, false);
        let delivery_complete_count = i32::try_from(finished).unwrap_or(i32::MAX);
        let duration = self.order.is_some().then_some(self.rules.lock_duration);
        let lock_ms = self.lock_bound.begin_write(duration, now.monotonic);
        Some(StateChange { start_offset, delivery_complete_count, batches, lock_ms })
    }

    /// Applies the outcome of the write in flight.
    pub fn end_write(&mut self, is_durable: bool) {
        assert!(self.is_writing, "only a write that has begun ends");
        self.is_writing = false;
        self.is_write_urgent |= !is_durable;
        if is_durable {
            self.lock_bound.note_durable();
        }
        let storage = if is_durable { Storage::Durable } else { Storage::Unwritten };
        while let Some(range) = self.runs.first_writing() {
            let mut frees_keys = false;
            self.runs.update(range.clone(), |_, run| {
                run.storage = storage;
                frees_keys = run.is_durably_finished();
                frees_keys |= chronik_types::planted!(OvertakePausedRecord) && run.paused_until.is_some();
            });
            if frees_keys {
                self.free_keys(range);
            }
        }
        let start = self.start();
        self.runs.advance();
        assert!(is_durable || self.start() == start, "the start offset moves only with a durable write");
    }

    /// Returns the start offset plus the number of durably finished offsets above it. No write lowers that sum.
    pub fn durable_progress(&self) -> u64 {
        let finished = self.runs.iter().filter(|(_, run)| run.is_durably_finished());
        len(&(Offset::ZERO..self.start())) + finished.map(|(range, _)| len(&range)).sum::<u64>()
    }

    /// Whether a stored state may have been written by this share partition. `progress` is what
    /// [`SharePartition::durable_progress`] returned before that state was read.
    pub fn could_have_stored(&self, start: Offset, batches: &[StateBatch], progress: u64) -> bool {
        let finished = batches
            .iter()
            .filter(|it| matches!(it.state, DeliveryState::Acknowledged | DeliveryState::Archived));
        let finished = finished.map(|it| len(&(it.first.max(start)..Offset(it.last.0.saturating_add(1)))));
        (Offset::ZERO..=self.first_unfinished()).contains(&start)
            && finished.fold(start.0.unsigned_abs(), u64::saturating_add) >= progress
    }

    /// Whether [`SharePartition::dead_letters`] has something to return.
    pub fn has_dead_letters(&self) -> bool {
        self.runs.totals().dead_letters > 0
    }

    /// Returns the offsets that wait for their dead letters, in ascending order.
    pub fn dead_letters(&mut self) -> Vec<DeadRange> {
        let dead = self.runs.iter().filter_map(|(range, run)| match (&run.state, run.storage) {
            (RecordState::Archiving(cause), Storage::Durable) => Some(DeadRange {
                first: range.start,
                last: range.end.plus(-1),
                delivery_count: run.delivery_count,
                cause: *cause,
            }),
            _ => None,
        });
        let dead: Vec<DeadRange> = dead.collect();
        if chronik_types::planted!(FinishBeforeDeadLetter) {
            for range in &dead {
                self.archive(range, range.first, range.last);
            }
        }
        dead
    }

    /// Finishes those offsets of `range` that lie from `first` to `last`, whose dead letters are durable.
    pub fn archive(&mut self, range: &DeadRange, first: Offset, last: Offset) {
        let first = first.max(range.first).max(self.runs.start());
        self.runs.update(first..last.min(range.last).plus(1), |_, run| {
            if !run.is_finished() {
                assert!(
                    matches!(run.state, RecordState::Archiving(_)),
                    "only a dead record has a dead letter"
                );
                run.decide(RecordState::Archived);
                self.is_write_urgent = true;
            }
        });
    }
}

/// Adds the run that begins at `first` to a write.
fn push_batch(batches: &mut Vec<StateBatch>, first: Offset, run: &Run, now: Clocks) {
    let state = match run.state {
        RecordState::Available => DeliveryState::Available,
        RecordState::Acquired { .. } => unreachable!("acquiring is never stored"),
        RecordState::Acknowledged => DeliveryState::Acknowledged,
        RecordState::Archiving(_) => DeliveryState::Archiving,
        RecordState::Archived => DeliveryState::Archived,
    };
    let last = run.end.plus(-1);
    let retry_at = run.paused_until.map_or(Millis::NONE, |until| now.wall_time(until));
    let batch = StateBatch { first, last, state, delivery_count: run.delivery_count, retry_at };
    match batches.last_mut() {
        Some(before) if *before == (StateBatch { first: before.first, last: first.plus(-1), ..batch }) => {
            before.last = last;
        }
        _ => batches.push(batch),
    }
}
