//! Searches a topic in steps, each of which is one request, until a page is full or all records are searched.
//!
//! The ranges left to search are in the URL of the next step, so the node keeps no state, and a search ends when its
//! page is closed. A step consists of rounds, and a round reads one window of offsets from each partition. A log can
//! only be read forwards, so a window counts only if it was read to its end. The window size adapts to the time that
//! reading takes.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::Result;
use chronik_admin::Client;
use chronik_admin::records::Position;
use chronik_types::SortedMap;
use maud::{Markup, html};

use super::read::{Found, Reading};
use super::{ROWS, offsets, same};
use crate::parts::count;
use crate::visit::Visit;

/// A step begins no further round after `STEP`, and a round begins no further window after [`ROUND_MAX`].
const STEP: Duration = Duration::from_secs(1);
const ROUND_MAX: Duration = Duration::from_secs(3);
/// A round also begins no further window after this many matches, because it keeps them all in memory.
const ROUND_MATCHES_MAX: usize = 2000;
const FIRST_WINDOW_OFFSETS: i64 = 1000;
const WINDOW_OFFSETS_MAX: i64 = 1 << 40;
/// Windows grow while each takes less time than this.
const WINDOW_QUICK: Duration = Duration::from_millis(100);

/// A search, between two of its steps.
pub(super) struct Search {
    is_backward: bool,
    /// The offsets left to search in each partition. The first range is read next.
    ranges: VecDeque<Position>,
    window_offsets: i64,
    /// How many records were searched, and how many found, for this page.
    searched: i64,
    found: usize,
    /// Whether the search has stopped because a leader returned no records.
    is_stalled: bool,
    /// For a key's history, the `PARTITION:OFFSET` list of the records that the next step compares with.
    pub newer: String,
}

/// A part of a range that was read.
struct Window {
    range: Position,
    read: Position,
    records: i64,
    /// The matches that are not shown, in the order of the search.
    matches: VecDeque<Found>,
}

impl Window {
    /// Returns the part of the range that is left to search, including any matches that are not shown yet.
    fn rest(&self, is_backward: bool) -> Position {
        let unshown = self.matches.front().map(|record| record.offset);
        if is_backward {
            Position { end: unshown.map_or(self.read.next, |offset| offset + 1), ..self.range }
        } else {
            Position { next: unshown.unwrap_or(self.read.end), ..self.range }
        }
    }
}

impl Search {
    /// Starts a search of `ranges`, or resumes it from the offsets in the request's `rest` field.
    pub(super) fn of(visit: &Visit, ranges: Vec<Position>, is_backward: bool) -> Result<Search> {
        let mut ranges = VecDeque::from(ranges);
        if !visit.field("rest").is_empty() {
            let mut all: SortedMap<_, _> = ranges.into_iter().map(|range| (range.partition, range)).collect();
            let rest = offsets(visit.field("rest")).filter_map(|(partition, offset)| {
                let range = all.remove(&partition)?;
                Some(if is_backward {
                    Position { end: range.end.min(offset), ..range }
                } else {
                    Position { next: range.next.max(offset), ..range }
                })
            });
            ranges = rest.collect();
        }
        ranges.retain(|range| range.next < range.end);
        Ok(Search {
            is_backward,
            ranges,
            window_offsets: visit
                .number("window")?
                .unwrap_or(FIRST_WINDOW_OFFSETS)
                .clamp(1, WINDOW_OFFSETS_MAX),
            searched: visit.number::<i64>("searched")?.unwrap_or(0).clamp(0, i64::MAX / 2),
            found: visit.number("found")?.unwrap_or(0),
            is_stalled: false,
            newer: String::new(),
        })
    }

    fn goes_on(&self) -> bool {
        !self.ranges.is_empty() && self.found < ROWS && !self.is_stalled
    }

    /// Takes one step, and returns what it has found. `reading` must keep more than [`ROWS`] records of a partition.
    pub(super) fn step(&mut self, reading: &Reading<'_>, client: &mut Client) -> Result<Vec<Found>> {
        assert!(reading.each > ROWS && reading.keeps_last == self.is_backward, "no match is lost");
        let began = Instant::now();
        let mut found = Vec::new();
        while self.goes_on() && began.elapsed() < STEP {
            let windows = self.read_round(reading, client)?;
            found.extend(self.take(windows));
        }
        Ok(found)
    }

    fn read_round(&mut self, reading: &Reading<'_>, client: &mut Client) -> Result<Vec<Window>> {
        let began = Instant::now();
        let mut windows = Vec::new();
        let mut slowest = Duration::ZERO;
        let mut matched = 0;
        while let Some(range) =
            self.ranges.pop_front_if(|_| began.elapsed() < ROUND_MAX && matched < ROUND_MATCHES_MAX)
        {
            let size = self.window_offsets.min(range.end - range.next);
            let next = if self.is_backward { range.end - size } else { range.next };
            let read = Position { next, end: next + size, ..range };
            let mut reached = [read];
            let window_began = Instant::now();
            let (mut matches, records) = reading.run(client, &mut reached)?;
            slowest = slowest.max(window_began.elapsed());
            let is_enough = !self.is_backward && matches.len() > ROWS;
            if reached[0].next < read.end && !is_enough {
                self.is_stalled = records == 0;
                self.window_offsets = ((reached[0].next - read.next) / 2).max(1);
                self.ranges.push_back(range);
                return Ok(windows);
            }
            matched += matches.len();
            if self.is_backward {
                matches.reverse();
            }
            windows.push(Window { range, read, records: records as i64, matches: matches.into() });
        }
        if slowest < WINDOW_QUICK {
            // Grow faster in a search by key, because a leader with key filters searches a large window almost as fast
            // as a small one.
            let growth = if reading.filter.key_search.is_some() { 32 } else { 2 };
            self.window_offsets = (growth * self.window_offsets).min(WINDOW_OFFSETS_MAX);
        }
        Ok(windows)
    }

    /// Merges the matches of a round by their timestamps, as far as the page has room.
    fn take(&mut self, mut windows: Vec<Window>) -> Vec<Found> {
        let mut taken = Vec::new();
        while self.found < ROWS {
            let queues =
                windows.iter_mut().map(|window| &mut window.matches).filter(|queue| !queue.is_empty());
            let time = |queue: &&mut VecDeque<Found>| queue[0].timestamp;
            let first = if self.is_backward { queues.max_by_key(time) } else { queues.min_by_key(time) };
            let Some(record) = first.and_then(VecDeque::pop_front) else { break };
            taken.push(record);
            self.found += 1;
        }
        for window in windows {
            let rest = window.rest(self.is_backward);
            self.searched +=
                window.records.min((window.range.end - rest.end) + (rest.next - window.range.next));
            self.ranges.extend((rest.next < rest.end).then_some(rest));
        }
        taken
    }

    /// Returns a URL that resumes the search where this step has ended.
    fn link(&self, visit: &Visit, path: &str, more: &[(&str, &str)]) -> String {
        let edge = |range: &Position| if self.is_backward { range.end } else { range.next };
        let rest: Vec<_> =
            self.ranges.iter().map(|range| format!("{}:{}", range.partition, edge(range))).collect();
        let from = if self.is_backward { "newest" } else { "oldest" };
        let own = [("from", from), ("rest", &rest.join(",")), ("window", &self.window_offsets.to_string())];
        same(visit, path, &[&own[..], &[("newer", &self.newer)], more].concat())
    }

    /// Renders how far the search has come. `failure` says why its expression has failed for a record.
    pub(super) fn progress(&self, failure: Option<String>) -> Markup {
        let left: i64 = self.ranges.iter().map(|range| range.end - range.next).sum();
        html! {
            @if left > 0 { progress value=(self.searched) max=(self.searched + left) {} " " }
            (count(self.found as i64)) " found among " (count(self.searched)) " records searched"
            @if self.is_backward { ", counting back from the end" }
            @if left > 0 { "; about " (count(left)) " are left" } "."
            @if self.is_stalled { " A leader returns no records for now." }
            @if self.found == 0 {
                @if let Some(failure) = failure { " Note that " (failure) "." }
            }
        }
    }

    /// Renders the item of the list that htmx replaces with what the next step finds.
    pub(super) fn next_step(&self, visit: &Visit) -> Markup {
        let counts = [("searched", &*self.searched.to_string()), ("found", &*self.found.to_string())];
        html! { @if self.goes_on() {
            li.poller.searcher hx-get=(self.link(visit, "/records/search", &counts)) hx-trigger="load" hx-swap="outerHTML" aria-hidden="true" {}
        } }
    }

    /// Renders the link that continues the search on a new page.
    pub(super) fn next_page(&self, visit: &Visit) -> Markup {
        html! { @if !self.ranges.is_empty() { a href=(self.link(visit, "/records", &[])) rel="next" { "Search on →" } } }
    }
}
