//! The delivery state of a share partition's offsets, kept as runs: ranges whose offsets all have the same state.
//!
//! The runs cover `start..end` without gaps, and neighbours differ. A batch that is acquired and accepted as a whole is
//! one run throughout, so work and memory follow the number of decisions and not the number of records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use chronik_types::{Millis, Name, Offset};

use super::Cause;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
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
    /// The next write carries it.
    Unwritten,
    /// The write in flight carries it.
    Writing,
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    end: Offset,
    pub(super) state: State,
    pub(super) storage: Storage,
    pub(super) delivery_count: i16,
    /// How many offsets were first delivered together with these. Throttling delivers a fraction of that.
    pub(super) cohort: u32,
    /// The timestamp of a batch at or before the first offset; `Millis::NONE` until one was read.
    pub(super) timestamp: Millis,
}

impl Run {
    pub(super) fn is_finished(&self) -> bool {
        matches!(self.state, State::Acknowledged | State::Archived)
    }

    pub(super) fn is_acquirable(&self) -> bool {
        self.state == State::Available && self.storage == Storage::Durable
    }

    pub(super) fn is_held_by(&self, holder: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *holder)
    }

    /// Moves the run to a state that has to be stored.
    pub(super) fn decide(&mut self, state: State) {
        assert!(!self.is_finished(), "a finished record stays finished");
        (self.state, self.storage) = (state, Storage::Unwritten);
        if self.state != State::Available {
            self.cohort = 0;
        }
    }

    fn is_like(&self, other: &Run) -> bool {
        (self.storage, self.delivery_count, self.cohort)
            == (other.storage, other.delivery_count, other.cohort)
            && self.state == other.state
    }
}

/// How many offsets are in the states that call for action, so that asking needs no scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub(super) acquirable: i64,
    pub(super) acquired: i64,
    pub(super) unwritten: i64,
    /// Offsets that are durably `Archiving`.
    pub(super) dead_letters: i64,
}

impl Totals {
    fn add(&mut self, run: &Run, offsets: i64) {
        match (&run.state, run.storage) {
            (_, Storage::Unwritten) => self.unwritten += offsets,
            (State::Available, Storage::Durable) => self.acquirable += offsets,
            (State::Acquired { .. }, Storage::Durable) => self.acquired += offsets,
            (State::Acquired { .. }, Storage::Writing) => unreachable!("acquiring is never stored"),
            (State::Archiving(_), Storage::Durable) => self.dead_letters += offsets,
            _ => {}
        }
    }
}

pub(super) struct Runs {
    start: Offset,
    end: Offset,
    by_first: BTreeMap<Offset, Run>,
    totals: Totals,
}

/// The number of offsets in a range.
pub(super) fn len(range: &Range<Offset>) -> u64 {
    u64::try_from(range.end.0 - range.start.0).unwrap_or(0)
}

impl Runs {
    pub(super) fn new(start: Offset) -> Runs {
        Runs { start, end: start, by_first: BTreeMap::new(), totals: Totals::default() }
    }

    /// Every offset below this one is durably finished.
    pub(super) fn start(&self) -> Offset {
        self.start
    }

    /// No offset from this one on has been delivered.
    pub(super) fn end(&self) -> Offset {
        self.end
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
            let delivery_count = run.delivery_count;
            change(offsets as u64, run);
            debug_assert!(
                run.delivery_count >= delivery_count,
                "a delivery count never decreases, so a repeated write is harmless"
            );
            self.totals.add(run, offsets);
        }
        let Totals { acquirable, acquired, unwritten, dead_letters } = self.totals;
        debug_assert!(
            acquirable + acquired + unwritten + dead_letters <= self.end.0 - self.start.0,
            "an offset is in one state at a time"
        );
        self.merge(merge_from, range.end);
    }

    pub(super) fn update_all(&mut self, change: impl FnMut(u64, &mut Run)) {
        self.update(self.start..self.end, change);
    }

    /// Moves the start over the runs that are durably finished.
    pub(super) fn advance(&mut self) {
        while let Some(first) = self.by_first.first_entry()
            && first.get().is_finished()
            && first.get().storage == Storage::Durable
        {
            assert_eq!(*first.key(), self.start, "the runs begin at the start offset");
            self.start = first.remove().end;
        }
    }

    fn extend_to(&mut self, end: Offset) {
        if end > self.end {
            let state = State::Available;
            let storage = Storage::Durable;
            let run = Run { end, state, storage, delivery_count: 0, cohort: 0, timestamp: Millis::NONE };
            self.totals.add(&run, end.0 - self.end.0);
            self.by_first.insert(std::mem::replace(&mut self.end, end), run);
        }
    }

    fn split(&mut self, at: Offset) {
        if let Some((_, run)) = self.by_first.range_mut(..at).next_back().filter(|(_, run)| run.end > at) {
            let rest = run.clone();
            run.end = at;
            self.by_first.insert(at, rest);
        }
    }

    /// Joins like neighbours that meet at an offset from `from` to `to`.
    fn merge(&mut self, from: Offset, to: Offset) {
        let from = self.by_first.range(..from).next_back().map_or(from, |(first, _)| *first);
        let mut absorbed = Vec::new();
        let mut kept: Option<&mut Run> = None;
        for (first, run) in self.by_first.range_mut(from..=to) {
            match &mut kept {
                Some(kept) if kept.is_like(run) => {
                    kept.end = run.end;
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
        let mut before = None::<&Run>;
        for (range, run) in self.iter() {
            assert!(range.start == next && !range.is_empty(), "the runs have no gaps");
            assert!(before.is_none_or(|before| !before.is_like(run)), "neighbours differ");
            totals.add(run, len(&range) as i64);
            (next, before) = (range.end, Some(run));
        }
        assert_eq!((next, totals), (self.end, self.totals));
    }
}
