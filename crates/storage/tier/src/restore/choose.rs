//! Chooses one lineage (a consistent history of leader epochs) for a partition, using only its segments' manifests.
//!
//! Segments overlap because replicas roll at different offsets, and because merged and compacted segments exist beside
//! the ones they replace. They contradict each other only after an unclean election. Then the latest leader wins.

use std::cmp::Reverse;
use std::ops::Range;

use chronik_types::{LeaderEpoch, Offset, SortedMap};

use crate::RemoteSegment;

/// The segments of one lineage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chosen {
    /// The segments, with ascending starts and ends. Neighbours may overlap. A segment that diverges from the lineage
    /// is cut off at that offset.
    pub segments: Vec<RemoteSegment>,
    /// The offset ranges between the first and the last segment that no segment covers.
    pub holes: Vec<Range<Offset>>,
    /// Whether some segment contradicts the lineage.
    pub has_conflicts: bool,
}

/// Returns the segment that ends the lineage: the highest one of the latest leader epoch.
pub fn newest(segments: &[RemoteSegment]) -> Option<&RemoteSegment> {
    segments.iter().max_by_key(|segment| rank(segment))
}

/// Chooses the lineage that ends with [`newest`]. `history` is that segment's leader epoch index, or empty. Without it
/// the choice is right unless there are conflicts.
pub fn choose(segments: &[RemoteSegment], history: &[(LeaderEpoch, Offset)]) -> Chosen {
    let mut ranked: Vec<&RemoteSegment> = segments.iter().collect();
    ranked.sort_by_key(|segment| Reverse(rank(segment)));
    let Some(tip) = ranked.first() else { return Chosen::default() };
    let lists = std::iter::once(history).chain(ranked.iter().map(|segment| &segment.epochs[..]));
    let epochs = epoch_ranges(lists, tip.end);
    let mut agreeing = Vec::new();
    let mut has_conflicts = false;
    for segment in &ranked {
        let end = agrees_until(segment, &epochs);
        has_conflicts |= end < segment.end;
        agreeing.extend(cut(segment, end));
    }
    let segments = reduce(agreeing);
    Chosen { holes: holes(&segments), segments, has_conflicts }
}

fn rank(segment: &RemoteSegment) -> impl Ord + use<> {
    (segment.epochs.last().map(|(epoch, _)| *epoch), segment.end, segment.event_time, segment.id)
}

/// Returns each epoch's offset range. Earlier lists take precedence: a later list only extends the history backwards.
fn epoch_ranges<'a>(
    lists: impl Iterator<Item = &'a [(LeaderEpoch, Offset)]>,
    end: Offset,
) -> SortedMap<LeaderEpoch, Range<Offset>> {
    let mut ranges = SortedMap::new();
    let mut lowest = LeaderEpoch(i32::MAX);
    let mut first = end;
    for &(epoch, start) in lists.flat_map(|list| list.iter().rev()) {
        if epoch.0 >= 0 && epoch <= lowest && start < first {
            ranges.entry(epoch).or_insert(start..first).start = start;
            (lowest, first) = (epoch, start);
        }
    }
    ranges
}

/// Returns the first offset of `segment` that has another epoch in the lineage, or else its end.
fn agrees_until(segment: &RemoteSegment, epochs: &SortedMap<LeaderEpoch, Range<Offset>>) -> Offset {
    let ends = segment.epochs.iter().skip(1).map(|(_, start)| *start).chain([segment.end]);
    for (&(epoch, from), to) in segment.epochs.iter().zip(ends) {
        if epoch.0 < 0 || to <= from {
            continue;
        }
        match epochs.get(&epoch).filter(|range| range.contains(&from)) {
            None => return from,
            Some(range) if range.end < to => return range.end,
            Some(_) => {}
        }
    }
    segment.end
}

/// Returns the part of a segment below `end`, if there is one.
pub(super) fn cut(segment: &RemoteSegment, end: Offset) -> Option<RemoteSegment> {
    let end = end.min(segment.end);
    let epochs = segment.epochs.iter().copied().filter(|(_, start)| *start < end);
    (segment.start < end).then(|| RemoteSegment { end, epochs: epochs.collect(), ..segment.clone() })
}

/// Leaves out each segment that later uploads cover, then each that lies within another, and sorts the rest.
pub(super) fn reduce(mut segments: Vec<RemoteSegment>) -> Vec<RemoteSegment> {
    segments.sort_unstable_by_key(|segment| Reverse((segment.event_time, segment.id)));
    // The offsets that the later uploads cover, as disjoint ranges: a map from start to end.
    let mut covered: SortedMap<Offset, Offset> = SortedMap::new();
    segments.retain(|segment| {
        let mut start = segment.start;
        let mut end = segment.end;
        if covered.range(..=start).next_back().is_some_and(|(_, to)| *to >= end) {
            return false;
        }
        while let Some((&from, &to)) = covered.range(..=end).next_back().filter(|(_, to)| **to >= start) {
            covered.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        covered.insert(start, end);
        true
    });
    segments.sort_by_key(|segment| (segment.start, Reverse(segment.end)));
    let mut reached = Offset(i64::MIN);
    segments.retain(|segment| {
        let adds = segment.end > reached;
        reached = reached.max(segment.end);
        adds
    });
    debug_assert!(
        segments.is_sorted_by(|one, next| one.start < next.start && one.end < next.end),
        "no segment lies within another"
    );
    segments
}

pub(super) fn holes(sorted: &[RemoteSegment]) -> Vec<Range<Offset>> {
    sorted.windows(2).map(|pair| pair[0].end..pair[1].start).filter(|gap| gap.start < gap.end).collect()
}
