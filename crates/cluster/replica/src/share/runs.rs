//! The delivery state of a share partition's offsets, kept as runs: ranges whose offsets all have the same state.
//!
//! The runs cover `start..end` without gaps, and neighbours differ. A batch that is acquired and accepted as a whole is
//! one run throughout, so work and memory grow with the number of state changes and not with the number of records.

use std::ops::Range;
use std::time::Duration;

use chronik_types::{Millis, Name, Offset, SortedMap, SortedSet};

use super::Cause;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    Available,
    /// Locked for `member` until the monotonic time `until`.
    Acquired {
        member: Name,
        until: Duration,
    },
    Acknowledged,
    Archiving(Cause),
    Archived,
}

/// Whether the share coordinator has a run's state. Acquiring is never stored, and leaves a run `Durable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Durable,
    /// The state will be in the next write.
    Unwritten,
    /// The state is in the write that is in flight.
    Writing,
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) end: Offset,
    pub(super) state: RecordState,
    pub(super) storage: Storage,
    pub(super) delivery_count: i16,
    /// How many offsets were first delivered together with these. Throttling delivers a fraction of that.
    pub(super) cohort: u32,
    /// The timestamp of a batch at or before the first offset; `Millis::NONE` until one was read.
    pub(super) timestamp: Millis,
    /// If the offsets are available but paused, the monotonic time from which they may be delivered.
    pub(super) paused_until: Option<Duration>,
    /// Whether an earlier record of the same key is unfinished, or the key is not known yet.
    pub(super) is_blocked: bool,
    /// Whether the pause also waits for the end of a lock that the former leader may have given.
    pub(super) may_be_held: bool,
}

impl Run {
    pub(super) fn is_finished(&self) -> bool {
        matches!(self.state, RecordState::Acknowledged | RecordState::Archived)
    }

    pub(super) fn is_durably_finished(&self) -> bool {
        self.is_finished() && self.storage == Storage::Durable
    }

    /// Whether the offsets are available, but wait for their time or for their key.
    pub(super) fn is_deferred(&self) -> bool {
        self.state == RecordState::Available && (self.paused_until.is_some() || self.is_blocked)
    }

    pub(super) fn is_acquirable(&self) -> bool {
        self.state == RecordState::Available && self.storage == Storage::Durable && !self.is_deferred()
    }

    pub(super) fn is_held_by(&self, holder: &str) -> bool {
        matches!(&self.state, RecordState::Acquired { member, .. } if **member == *holder)
    }

    /// Moves the run to a state that has to be stored.
    pub(super) fn decide(&mut self, state: RecordState) {
        assert!(!self.is_finished(), "a finished record stays finished");
        (self.state, self.storage) = (state, Storage::Unwritten);
        if self.state != RecordState::Available {
            (self.cohort, self.is_blocked) = (0, false);
            self.end_pause();
        }
    }

    /// Ends the run's pause. Returns whether it had one.
    pub(super) fn end_pause(&mut self) -> bool {
        self.may_be_held = false;
        self.paused_until.take().is_some()
    }

    fn is_like(&self, other: &Run) -> bool {
        (self.storage, self.delivery_count, self.cohort, self.paused_until, self.is_blocked)
            == (other.storage, other.delivery_count, other.cohort, other.paused_until, other.is_blocked)
            && self.may_be_held == other.may_be_held
            && self.state == other.state
    }
}

/// Running counts of the offsets in each state of interest, which avoid scanning the runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    /// Offsets that are acquirable, or will be when they are durable.
    pub(super) eligible: i64,
    pub(super) deferred: i64,
    pub(super) acquired: i64,
    pub(super) finished: i64,
    pub(super) unwritten: i64,
    pub(super) writing: i64,
    /// Offsets that are durably `Archiving`.
    pub(super) dead_letters: i64,
}

impl Totals {
    fn add(&mut self, run: &Run, offsets: i64) {
        match run.state {
            RecordState::Available if run.is_deferred() => self.deferred += offsets,
            RecordState::Available => self.eligible += offsets,
            RecordState::Acquired { .. } => {
                assert_eq!(run.storage, Storage::Durable, "acquiring is never stored");
                self.acquired += offsets;
            }
            RecordState::Archiving(_) if run.storage == Storage::Durable => self.dead_letters += offsets,
            RecordState::Archiving(_) => {}
            RecordState::Acknowledged | RecordState::Archived => self.finished += offsets,
        }
        match run.storage {
            Storage::Durable => {}
            Storage::Unwritten => self.unwritten += offsets,
            Storage::Writing => self.writing += offsets,
        }
    }
}

/// The first offsets of the runs that are acquirable, unwritten, being written or paused, for lookups without a scan.
#[derive(Debug, Default, PartialEq, Eq)]
struct Index {
    acquirable: SortedSet<Offset>,
    unwritten: SortedSet<Offset>,
    writing: SortedSet<Offset>,
    paused: SortedSet<(Duration, Offset)>,
}

impl Index {
    fn set_of(&mut self, run: &Run) -> Option<&mut SortedSet<Offset>> {
        match run.storage {
            Storage::Durable => run.is_acquirable().then_some(&mut self.acquirable),
            Storage::Unwritten => Some(&mut self.unwritten),
            Storage::Writing => Some(&mut self.writing),
        }
    }

    fn insert(&mut self, first: Offset, run: &Run) {
        if let Some(set) = self.set_of(run) {
            set.insert(first);
        }
        if let Some(until) = run.paused_until {
            self.paused.insert((until, first));
        }
    }

    fn remove(&mut self, first: Offset, run: &Run) {
        if let Some(set) = self.set_of(run) {
            set.remove(&first);
        }
        if let Some(until) = run.paused_until {
            self.paused.remove(&(until, first));
        }
    }
}

pub(super) struct Runs {
    start: Offset,
    end: Offset,
    by_first: SortedMap<Offset, Run>,
    totals: Totals,
    index: Index,
}

/// The number of offsets in a range.
pub(super) fn len(range: &Range<Offset>) -> u64 {
    u64::try_from(range.end.0 - range.start.0).unwrap_or(0)
}

impl Runs {
    pub(super) fn new(start: Offset) -> Runs {
        Runs {
            start,
            end: start,
            by_first: SortedMap::new(),
            totals: Totals::default(),
            index: Index::default(),
        }
    }

    /// Every offset below this one is durably finished.
    pub(super) fn start(&self) -> Offset {
        self.start
    }

    /// No offset from this one on has been delivered.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn count(&self) -> usize {
        self.by_first.len()
    }

    pub(super) fn totals(&self) -> Totals {
        self.totals
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<Offset>, &Run)> {
        self.by_first.iter().map(|(first, run)| (*first..run.end, run))
    }

    /// Returns the runs that overlap `range`, cut to it.
    pub(super) fn within(&self, range: Range<Offset>) -> impl Iterator<Item = (Range<Offset>, &Run)> {
        let from = self.by_first.range(..=range.start).next_back().map_or(range.start, |(first, _)| *first);
        let runs = self.by_first.range(from..).take_while(move |(first, _)| **first < range.end);
        runs.map(move |(first, run)| (range.start.max(*first)..range.end.min(run.end), run))
            .filter(|(range, _)| !range.is_empty())
    }

    /// Returns the run that contains `offset`.
    pub(super) fn at(&self, offset: Offset) -> Option<&Run> {
        self.by_first.range(..=offset).next_back().map(|(_, run)| run).filter(|run| run.end > offset)
    }

    /// Returns the first acquirable run in `range`, cut to it.
    pub(super) fn first_acquirable(&self, range: Range<Offset>) -> Option<(Range<Offset>, &Run)> {
        let set = &self.index.acquirable;
        let candidates =
            set.range(..range.start).next_back().into_iter().chain(set.range(range.start..).next());
        let cut = |(of, run): (Range<Offset>, _)| (of.start.max(range.start)..of.end.min(range.end), run);
        candidates.map(|first| cut(self.run(*first))).find(|(offsets, _)| !offsets.is_empty())
    }

    /// Returns the paused runs with the ends of their pauses, the earliest first.
    pub(super) fn paused(&self) -> impl Iterator<Item = (Duration, Range<Offset>, &Run)> {
        self.index.paused.iter().map(|(until, first)| {
            let (offsets, run) = self.run(*first);
            (*until, offsets, run)
        })
    }

    /// Returns the offsets of the first run that the next write carries.
    pub(super) fn first_unwritten(&self) -> Option<Range<Offset>> {
        self.index.unwritten.first().map(|first| self.run(*first).0)
    }

    /// Returns the offsets of the first run that the write in flight carries.
    pub(super) fn first_writing(&self) -> Option<Range<Offset>> {
        self.index.writing.first().map(|first| self.run(*first).0)
    }

    /// Calls `change` for each run in `range`. Offsets from the end on are first added as never delivered.
    pub(super) fn update(&mut self, range: Range<Offset>, mut change: impl FnMut(u64, &mut Run)) {
        if range.is_empty() {
            return;
        }
        assert!(self.start <= range.start, "offsets below the start offset never change");
        let merge_from = range.start.min(self.end);
        self.extend_to(range.end);
        self.split(range.start);
        self.split(range.end);
        for (first, run) in self.by_first.range_mut(range.clone()) {
            let offsets = run.end.0 - first.0;
            self.totals.add(run, -offsets);
            self.index.remove(*first, run);
            let delivery_count = run.delivery_count;
            change(offsets as u64, run);
            debug_assert!(
                run.delivery_count >= delivery_count,
                "a delivery count never decreases, so a repeated write is harmless"
            );
            self.totals.add(run, offsets);
            self.index.insert(*first, run);
        }
        self.merge(merge_from, range.end);
    }

    pub(super) fn update_all(&mut self, change: impl FnMut(u64, &mut Run)) {
        self.update(self.start..self.end, change);
    }

    /// Moves the start over the runs that are durably finished.
    pub(super) fn advance(&mut self) {
        while let Some(first) = self.by_first.first_entry()
            && first.get().is_durably_finished()
        {
            assert_eq!(*first.key(), self.start, "the runs begin at the start offset");
            let run = first.remove();
            self.totals.add(&run, self.start.0 - run.end.0);
            self.start = run.end;
        }
    }

    fn run(&self, first: Offset) -> (Range<Offset>, &Run) {
        let run = &self.by_first[&first];
        (first..run.end, run)
    }

    fn extend_to(&mut self, end: Offset) {
        if end > self.end {
            let run = Run {
                end,
                state: RecordState::Available,
                storage: Storage::Durable,
                delivery_count: 0,
                cohort: 0,
                timestamp: Millis::NONE,
                paused_until: None,
                is_blocked: false,
                may_be_held: false,
            };
            self.totals.add(&run, end.0 - self.end.0);
            self.index.insert(self.end, &run);
            self.by_first.insert(std::mem::replace(&mut self.end, end), run);
        }
    }

    fn split(&mut self, at: Offset) {
        if let Some((_, run)) = self.by_first.range_mut(..at).next_back().filter(|(_, run)| run.end > at) {
            let rest = run.clone();
            run.end = at;
            self.index.insert(at, &rest);
            self.by_first.insert(at, rest);
        }
    }

    /// Merges adjacent runs with equal state that meet at an offset from `from` to `to`.
    fn merge(&mut self, from: Offset, to: Offset) {
        let from = self.by_first.range(..from).next_back().map_or(from, |(first, _)| *first);
        let mut absorbed = Vec::new();
        let mut kept: Option<&mut Run> = None;
        for (first, run) in self.by_first.range_mut(from..=to) {
            match &mut kept {
                Some(kept) if kept.is_like(run) => {
                    kept.end = run.end;
                    self.index.remove(*first, run);
                    absorbed.push(*first);
                }
                _ => kept = Some(run),
            }
        }
        for first in absorbed {
            self.by_first.remove(&first);
        }
    }

    #[cfg(test)]
    pub(super) fn assert_consistent(&self) {
        let mut next = self.start;
        let mut totals = Totals::default();
        let mut index = Index::default();
        let mut before = None::<&Run>;
        for (range, run) in self.iter() {
            assert!(range.start == next && !range.is_empty(), "the runs have no gaps");
            assert!(before.is_none_or(|before| !before.is_like(run)), "neighbours differ");
            totals.add(run, len(&range) as i64);
            index.insert(range.start, run);
            (next, before) = (range.end, Some(run));
        }
        assert_eq!((next, totals, &index), (self.end, self.totals, &self.index));
    }
}
