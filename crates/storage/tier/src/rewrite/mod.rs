//! Plans the replacement of remote segments by merged or compacted ones (docs/design/tier-rewrites.md). Does no I/O.
//!
//! A replacement is an ordinary upload that covers the offsets of older segments. Look-ups prefer it because it has
//! finished later, and the older ones are deleted after a delay.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use chronik_types::{LeaderEpoch, Millis, Offset, SortedSet};

use crate::{Lineage, RemoteSegment, Segments, Span};

/// The maximum number of segments that are merged into one. This bounds the number of store requests per merge.
const INPUTS_MAX: usize = 64;
/// A merged segment spans at most the topic's retention divided by this number, by time and by size.
const RETENTION_DIVISOR: u64 = 10;
const WINDOW_MS_MAX: u64 = 86_400_000;

/// Returns the spans of a log's remote part. The first span is extended back to its segment's start, since the log
/// start offset can lie within a batch.
pub fn spans(segments: &Segments, lineage: &Lineage) -> Vec<Span> {
    let mut spans: Vec<Span> = segments.spans(lineage, lineage.start).collect();
    if let Some(first) = spans.first_mut().filter(|first| first.start == lineage.start) {
        first.start = first.segment.start;
    }
    spans
}

/// Returns the valid segments that serve no offset because others cover them, each with the time at which it was
/// replaced.
pub fn replaced(segments: &Segments, lineage: &Lineage, spans: &[Span]) -> Vec<(Arc<RemoteSegment>, Millis)> {
    let used: SortedSet<_> = spans.iter().map(|span| span.segment.id).collect();
    let since = |old: &RemoteSegment| {
        let mut from = old.start.max(lineage.start);
        let mut since = None;
        for span in &spans[spans.partition_point(|span| span.end <= from)..] {
            if from >= old.end || span.start > from {
                break;
            }
            (from, since) = (span.end, since.max(Some(span.segment.event_time)));
        }
        if from >= old.end { since } else { None }
    };
    let unused = segments.shadowed().filter(|old| !used.contains(&old.id) && lineage.is_valid(old));
    unused.filter_map(|old| Some((Arc::clone(old), since(old)?))).collect()
}

/// The limits of a merged segment.
#[derive(Clone, Copy, Debug)]
pub struct MergeLimits {
    bytes_max: u64,
    /// Time is cut into windows of this length, and only segments that expire in the same window are merged.
    window_ms: i64,
}

/// What to merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Merge {
    /// The spans with these indexes.
    Now(Range<usize>),
    /// There is nothing to merge until the catalog changes, or until this time.
    Later(Option<Millis>),
}

impl MergeLimits {
    /// Derives the limits from the topic's retention, which is `None` where it is unlimited.
    pub fn new(merge_bytes: u64, retention_bytes: Option<u64>, retention_ms: Option<u64>) -> MergeLimits {
        let share = |limit: Option<u64>| limit.map_or(u64::MAX, |limit| limit / RETENTION_DIVISOR);
        let window_ms = share(retention_ms).clamp(1, WINDOW_MS_MAX).cast_signed();
        MergeLimits { bytes_max: merge_bytes.min(share(retention_bytes)), window_ms }
    }

    /// Chooses the oldest run of spans to merge. A run waits until nothing more can join it, so most bytes are copied
    /// once. No input has more than half of the bytes, so each copy at least doubles the segment that a byte is in.
    pub fn plan(self, spans: &[Span], now: Millis) -> Merge {
        // Retention deletes in offset order, so a segment expires only when the newest record in or before it does.
        let windows = spans.iter().scan(i64::MIN, |newest, span| {
            *newest = span.segment.max_timestamp.0.max(*newest);
            Some(newest.div_euclid(self.window_ms))
        });
        let windows: Vec<i64> = windows.collect();
        let mut from = 0;
        while from < spans.len() {
            let is_own = |at: usize| spans[at].segment.origin.is_none();
            let joins = |at: usize| windows[at] == windows[from] && is_own(from) && is_own(at);
            let to = run_end(spans, from, self.bytes_max, joins);
            if let Some(run) = balanced(spans, from..to) {
                assert!(
                    (2..=INPUTS_MAX).contains(&run.len()),
                    "a merge joins several segments, and not too many"
                );
                assert!(is_whole(&spans[run.end - 1]), "a replacement ends where a producer snapshot exists");
                assert!(run.clone().all(is_own), "another cluster's segments are never merged");
                debug_assert!(
                    spans[run.clone()].is_sorted_by(|one, next| one.end == next.start),
                    "no merge spans a hole"
                );
                let closes = Millis(windows[from].saturating_add(1).saturating_mul(self.window_ms));
                let is_open = to == spans.len() && to - from < INPUTS_MAX && now < closes;
                return if is_open { Merge::Later(Some(closes)) } else { Merge::Now(run) };
            }
            // The run from the next span on may reach further.
            from += 1;
        }
        Merge::Later(None)
    }
}

/// Returns the sum of the sizes of the spans' segments.
pub fn size_bytes(spans: &[Span]) -> u64 {
    spans.iter().map(|span| u64::from(span.segment.size_bytes)).sum()
}

/// Whether a replacement can end with this span: only a segment's own end has a producer snapshot.
fn is_whole(span: &Span) -> bool {
    span.end == span.segment.end
}

/// Returns the end of the longest run of adjacent spans from `from` on that fits into one segment.
fn run_end(spans: &[Span], from: usize, bytes_max: u64, joins: impl Fn(usize) -> bool) -> usize {
    let mut bytes = size_bytes(&spans[from..=from]);
    let fits = |&at: &usize| {
        bytes += size_bytes(&spans[at..=at]);
        at - from < INPUTS_MAX && bytes <= bytes_max && can_follow(spans, from, at) && joins(at)
    };
    from + 1 + (from + 1..spans.len()).take_while(fits).count()
}

/// Whether span `at` can join a segment that begins with span `from`. It must be adjacent to the previous span, and its
/// offsets must fit the 31 bits that an index entry has for a relative offset.
fn can_follow(spans: &[Span], from: usize, at: usize) -> bool {
    spans[at - 1].end == spans[at].start && spans[at].end.0 - spans[from].start.0 <= i64::from(i32::MAX)
}

/// Returns the first part of `run` that has at least two spans, ends at a segment's end, and in which no span has more
/// than half of the bytes.
fn balanced(spans: &[Span], run: Range<usize>) -> Option<Range<usize>> {
    let run = run.start..run.rev().find(|&at| is_whole(&spans[at]))? + 1;
    if run.len() <= 1 {
        return None;
    }
    let largest = run.clone().max_by_key(|&at| spans[at].segment.size_bytes)?;
    if 2 * size_bytes(&spans[largest..=largest]) <= size_bytes(&spans[run.clone()]) {
        return Some(run);
    }
    balanced(spans, run.start..largest).or_else(|| balanced(spans, largest + 1..run.end))
}

/// Cuts `spans` into the groups that compaction replaces with one segment each. It stops at a group that cannot end
/// with a whole segment, and leaves out the rest.
pub fn groups(spans: &[Span], bytes_max: u64) -> Vec<Range<usize>> {
    let mut groups = Vec::new();
    let mut from = 0;
    while from < spans.len() {
        let to = run_end(spans, from, bytes_max, |_| true);
        let beyond = (to..spans.len()).take_while(|&at| can_follow(spans, from, at));
        let Some(last) = (from..to).rev().chain(beyond).find(|&at| is_whole(&spans[at])) else { break };
        groups.push(from..last + 1);
        from = last + 1;
    }
    groups
}

/// Returns the leader epochs of the segment that replaces `spans`.
pub fn epochs(spans: &[Span]) -> Vec<(LeaderEpoch, Offset)> {
    let mut epochs: Vec<(LeaderEpoch, Offset)> = Vec::new();
    for span in spans {
        let own = &span.segment.epochs;
        let first = own.partition_point(|&(_, start)| start <= span.start).saturating_sub(1);
        for &(epoch, start) in own[first..].iter().take_while(|(_, start)| *start < span.end) {
            if epochs.last().is_none_or(|&(last, _)| last < epoch) {
                epochs.push((epoch, start.max(span.start)));
            }
        }
    }
    epochs
}
