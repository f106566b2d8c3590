//! The remote segments of one partition, and the look-ups in them.
//!
//! Finished segments overlap: replicas roll at different offsets, deposed leaders finish their uploads, and a rewrite
//! replaces several segments with one. So a map of disjoint *pieces* assigns each (epoch, offset) to the most recently
//! finished segment that contains it. A segment that has lost offsets to a later segment is *shadowed*. It gets the
//! offsets back if the later segment is deleted first.
//!
//! Unlike Kafka, Chronik does not remember the highest uploaded offset after its segment is deleted. Coverage is always
//! computed from the segments that are currently finished.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use chronik_types::{LeaderEpoch, Millis, Offset, SortedMap, SortedSet};
use uuid::Uuid;

use crate::lineage::{Lineage, runs_of};
use crate::records::{RemoteSegment, SegmentId, SegmentState, Update};

/// A range of a log's offsets that is read from one segment. After `end`, the segment may have records of another
/// lineage (history of leader epochs).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    pub segment: Arc<RemoteSegment>,
    pub start: Offset,
    pub end: Offset,
}

impl Span {
    /// Estimates the span's share of its segment's size.
    pub fn size_bytes(&self) -> u64 {
        share(&self.segment, self.end.0 - self.start.0)
    }
}

fn share(segment: &RemoteSegment, offsets: i64) -> u64 {
    let all = (segment.end.0 - segment.start.0).max(1);
    u64::try_from(i128::from(segment.size_bytes) * i128::from(offsets) / i128::from(all)).unwrap_or(0)
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) segment: Arc<RemoteSegment>,
    /// If the segment's upload has ever finished: its place in the order in which the partition's uploads finished, and
    /// the time.
    pub(super) finished: Option<(u64, Millis)>,
}

#[derive(Clone, Debug)]
struct Piece {
    end: Offset,
    segment: Arc<RemoteSegment>,
}

type ByStart = SortedMap<(Offset, SegmentId), Arc<RemoteSegment>>;

/// The remote segments of a partition.
#[derive(Debug, Default)]
pub struct Segments {
    pub(super) entries: SortedMap<SegmentId, Entry>,
    finished: ByStart,
    unfinished: SortedSet<SegmentId>,
    /// The segment from which each range of offsets is read, by the range's epoch and first offset.
    pieces: SortedMap<(LeaderEpoch, Offset), Piece>,
    shadowed: ByStart,
    finishes: u64,
    /// The number of finished segments that have an origin.
    restored: usize,
    size_bytes: u64,
    pub(super) removed_end: Offset,
}

impl Segments {
    pub(super) const fn new() -> Segments {
        Segments {
            entries: SortedMap::new(),
            finished: SortedMap::new(),
            unfinished: SortedSet::new(),
            pieces: SortedMap::new(),
            shadowed: SortedMap::new(),
            finishes: 0,
            restored: 0,
            size_bytes: 0,
            removed_end: Offset::ZERO,
        }
    }

    /// Whether there is no segment in any state.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the number of finished segments.
    pub fn count(&self) -> usize {
        self.finished.len()
    }

    /// Returns the size of the finished segments, of whatever lineage.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    pub fn get(&self, id: SegmentId) -> Option<&Arc<RemoteSegment>> {
        self.entries.get(&id).map(|entry| &entry.segment)
    }

    /// Returns the finished segments of every lineage, by their first offset.
    pub fn finished(&self) -> impl DoubleEndedIterator<Item = &Arc<RemoteSegment>> {
        self.finished.values()
    }

    /// Returns the finished segments that have an origin (another cluster's topic, or a deleted topic of this cluster),
    /// by their first offset.
    pub fn restored(&self) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.finished().filter(|segment| segment.origin.is_some()).take(self.restored)
    }

    /// Returns the segments that are being uploaded or deleted.
    pub fn unfinished(&self) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.unfinished.iter().filter_map(|id| self.get(*id))
    }

    /// Returns the finished segments that a later segment overlaps or once overlapped, ordered by first offset.
    pub fn shadowed(&self) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.shadowed.values()
    }

    /// Returns the segment's position in the order in which uploads finished, and the time at which it finished.
    pub fn finish(&self, id: SegmentId) -> Option<(u64, Millis)> {
        self.entries.get(&id)?.finished
    }

    /// Returns the highest end offset that a deleted segment was still serving. A segment that had been replaced does
    /// not count, because deleting it does not imply that the log start offset has moved.
    pub fn removed_end(&self) -> Offset {
        self.removed_end
    }

    /// Returns the span of a log that begins at `offset`, if a finished segment holds that offset.
    pub fn find(&self, lineage: &Lineage, offset: Offset) -> Option<Span> {
        let run = |at: Offset| {
            let (epoch, epoch_end) = lineage.run_at(at);
            if !(lineage.start..epoch_end).contains(&at) {
                return None;
            }
            let (segment, end) = self.holder(epoch, at).ok()?;
            Some((segment, end.min(epoch_end)))
        };
        let (segment, mut end) = run(offset)?;
        while let Some((_, further)) = run(end).filter(|(next, _)| next.id == segment.id) {
            end = further;
        }
        debug_assert_eq!(segment.state, SegmentState::CopyFinished, "only finished segments are read");
        debug_assert!(
            offset < end && end <= segment.end.min(lineage.end),
            "a span lies within its segment and its log"
        );
        Some(Span { segment: Arc::clone(segment), start: offset, end })
    }

    /// Returns the spans of the shadowed segments that have a log's records from `offset` on, the latest upload first.
    pub fn copies(&self, lineage: &Lineage, offset: Offset) -> Vec<Span> {
        let (epoch, epoch_end) = lineage.run_at(offset);
        let agrees = |of: LeaderEpoch| of == epoch || of == LeaderEpoch::NONE || epoch == LeaderEpoch::NONE;
        let span = |segment: &Arc<RemoteSegment>| {
            let (_, run) = runs_of(segment).find(|(of, run)| agrees(*of) && run.contains(&offset))?;
            Some(Span { segment: Arc::clone(segment), start: offset, end: run.end.min(epoch_end) })
        };
        let mut spans: Vec<_> = self.shadowed().filter_map(span).collect();
        spans.sort_by_key(|span| Reverse(self.finish(span.segment.id)));
        spans
    }

    /// Returns the spans of a log from `from` on, in order. Offsets that no segment holds are skipped.
    pub fn spans<'a>(&'a self, lineage: &'a Lineage, from: Offset) -> impl Iterator<Item = Span> + 'a {
        let mut at = from.max(lineage.start);
        std::iter::from_fn(move || {
            while at < lineage.end {
                if let Some(span) = self.find(lineage, at) {
                    at = span.end;
                    return Some(span);
                }
                let (epoch, epoch_end) = lineage.run_at(at);
                at =
                    self.holder(epoch, at).err().map_or(epoch_end, |next| next.min(epoch_end)).max(at.next());
            }
            None
        })
    }

    /// Returns how far finished, valid segments cover a log from `from` on without a hole.
    pub fn covered(&self, lineage: &Lineage, from: Offset) -> Offset {
        self.covered_within(lineage, from..lineage.end)
    }

    /// As [`Segments::covered`], but looks no further than it takes to cover `offsets`.
    pub fn covered_within(&self, lineage: &Lineage, offsets: Range<Offset>) -> Offset {
        let mut at = offsets.start;
        while at < offsets.end
            && let Ok((holder, _)) = self.holder(lineage.epoch_at(at), at)
        {
            let others = self.shadowed.range(..=(at, SegmentId(Uuid::max()))).rev().map(|(_, other)| other);
            let mut holders = std::iter::once(holder).chain(others);
            let Some(valid) = holders.find(|segment| segment.end > at && lineage.is_valid(segment)) else {
                break;
            };
            at = valid.end;
        }
        at
    }

    /// Returns the end of a log's last span.
    pub fn uploaded_end(&self, lineage: &Lineage) -> Option<Offset> {
        lineage.runs().rev().find_map(|(epoch, run)| {
            let last = |of| self.pieces.range((of, Offset(i64::MIN))..(of, run.end)).next_back();
            let end = self.agreeing(epoch).filter_map(last).map(|(_, piece)| piece.end).max()?;
            (end > run.start).then(|| end.min(run.end))
        })
    }

    /// Returns the size of a log's spans, so each offset counts once.
    pub fn size_in(&self, lineage: &Lineage) -> u64 {
        let unused = self.partly_unused(lineage).into_iter();
        let unused = unused.map(|(segment, used)| u64::from(segment.size_bytes) - share(segment, used));
        self.size_bytes - unused.sum::<u64>()
    }

    /// Returns the finished segments that may have offsets outside of a log's spans, each with the number of its
    /// offsets inside. Does not visit the other segments.
    pub(crate) fn partly_unused(&self, lineage: &Lineage) -> Vec<(&Arc<RemoteSegment>, i64)> {
        let mut found: SortedMap<_, _> = self.shadowed.iter().map(|(key, segment)| (*key, segment)).collect();
        let mut from = (LeaderEpoch(i32::MIN), Offset(i64::MIN));
        let past_all = (LeaderEpoch(i32::MAX), Offset(i64::MAX)..Offset(i64::MAX));
        for (epoch, run) in lineage.runs().chain([past_all]) {
            let between = self.pieces.range(from..(epoch, run.start).max(from)).map(|(_, piece)| piece);
            for piece in between.chain(self.piece_at(epoch, run.end)) {
                found.insert((piece.segment.start, piece.segment.id), &piece.segment);
            }
            from = (epoch, run.end);
        }
        let used = |segment: &RemoteSegment| {
            let spans = self.spans(lineage, segment.start).take_while(|span| span.start < segment.end);
            spans.filter(|span| span.segment.id == segment.id).map(|span| span.end.0 - span.start.0).sum()
        };
        found.into_values().map(|segment| (segment, used(segment))).collect()
    }

    /// Adds a segment in its state, unless it is known.
    pub(super) fn add(&mut self, segment: RemoteSegment, finished: Option<Millis>) -> bool {
        if self.entries.contains_key(&segment.id) {
            return false;
        }
        self.finishes += 1;
        let segment = Arc::new(segment);
        let finished = finished.map(|time| (self.finishes, time));
        if segment.state == SegmentState::CopyFinished {
            self.size_bytes += u64::from(segment.size_bytes);
            self.restored += usize::from(segment.origin.is_some());
            self.finished.insert((segment.start, segment.id), Arc::clone(&segment));
            for (epoch, run) in runs_of(&segment) {
                self.assign(epoch, run, &segment);
            }
        } else {
            self.unfinished.insert(segment.id);
        }
        assert_eq!(
            self.entries.len() + 1,
            self.finished.len() + self.unfinished.len(),
            "a segment is either finished or unfinished"
        );
        self.entries.insert(segment.id, Entry { segment, finished });
        true
    }

    /// Begins the deletion of a segment if it is still being uploaded.
    pub(super) fn abandon(&mut self, id: SegmentId) -> bool {
        let entry =
            self.entries.get_mut(&id).filter(|entry| entry.segment.state == SegmentState::CopyStarted);
        entry.map(|entry| Arc::make_mut(&mut entry.segment).state = SegmentState::DeleteStarted).is_some()
    }

    /// Takes a segment to another state, if that is a valid step.
    pub(super) fn update(&mut self, update: &Update) -> bool {
        use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
        let step = self.get(update.id).map(|segment| (segment.state, update.state));
        let Some(
            (CopyStarted, CopyFinished)
            | (CopyStarted | CopyFinished, DeleteStarted)
            | (DeleteStarted, DeleteFinished),
        ) = step
        else {
            return false;
        };
        let Some(Entry { segment, finished }) = self.remove(update.id) else { return false };
        let Update { broker, event_time, state, .. } = *update;
        if state != DeleteFinished {
            let custom = update.custom.clone();
            let segment =
                RemoteSegment { broker, event_time, custom, state, ..Arc::unwrap_or_clone(segment) };
            self.add(segment, if state == CopyFinished { Some(event_time) } else { finished.map(|at| at.1) });
        }
        true
    }

    fn remove(&mut self, id: SegmentId) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        let segment = &entry.segment;
        let key = (entry.segment.start, id);
        self.unfinished.remove(&id);
        self.shadowed.remove(&key);
        if self.finished.remove(&key).is_some() {
            self.size_bytes -= u64::from(segment.size_bytes);
            self.restored -= usize::from(segment.origin.is_some());
            for (epoch, run) in runs_of(segment) {
                let within = (epoch, run.start)..(epoch, run.end);
                let freed: Vec<_> =
                    self.pieces.extract_if(within, |_, piece| piece.segment.id == id).collect();
                for ((_, first), piece) in freed {
                    self.removed_end = self.removed_end.max(piece.end);
                    self.reassign(epoch, &(first..piece.end));
                }
            }
        }
        Some(entry)
    }

    /// Returns the epochs whose pieces match a log that has `epoch` at some offset, the preferred one first. An unknown
    /// epoch, `NONE`, matches every epoch.
    fn agreeing(&self, epoch: LeaderEpoch) -> impl Iterator<Item = LeaderEpoch> {
        let others = move |before: &LeaderEpoch| {
            if epoch != LeaderEpoch::NONE {
                return (*before == epoch).then_some(LeaderEpoch::NONE);
            }
            let below = if *before == epoch { LeaderEpoch(i32::MAX) } else { *before };
            let ((lower, _), _) = self.pieces.range(..(below, Offset(i64::MIN))).next_back()?;
            Some(*lower).filter(|lower| *lower > epoch)
        };
        std::iter::successors(Some(epoch), others)
    }

    /// Returns the segment that holds `offset` for a log that has `epoch` there, and the end of that piece. If there is
    /// none, the error is the next offset that a segment holds.
    fn holder(&self, epoch: LeaderEpoch, offset: Offset) -> Result<(&Arc<RemoteSegment>, Offset), Offset> {
        let mut next = Offset(i64::MAX);
        for epoch in self.agreeing(epoch) {
            if let Some(piece) = self.piece_at(epoch, offset) {
                return Ok((&piece.segment, piece.end.min(next)));
            }
            let later = self.pieces.range((epoch, offset)..=(epoch, Offset(i64::MAX))).next();
            next = later.map_or(next, |((_, first), _)| next.min(*first));
        }
        Err(next)
    }

    fn piece_at(&self, epoch: LeaderEpoch, offset: Offset) -> Option<&Piece> {
        let ((of, _), piece) = self.pieces.range(..=(epoch, offset)).next_back()?;
        (*of == epoch && piece.end > offset).then_some(piece)
    }

    /// Gives offsets to a segment, and takes them from the segments that had them.
    fn assign(&mut self, epoch: LeaderEpoch, run: Range<Offset>, segment: &Arc<RemoteSegment>) {
        assert!(!run.is_empty(), "a piece has offsets");
        for cut in [run.start, run.end] {
            if let Some(((of, _), before)) = self.pieces.range_mut(..(epoch, cut)).next_back()
                && *of == epoch
                && before.end > cut
            {
                let rest = before.clone();
                before.end = cut;
                self.pieces.insert((epoch, cut), rest);
            }
        }
        for (_, taken) in self.pieces.extract_if((epoch, run.start)..(epoch, run.end), |_, _| true) {
            self.shadowed.insert((taken.segment.start, taken.segment.id), taken.segment);
        }
        self.pieces.insert((epoch, run.start), Piece { end: run.end, segment: Arc::clone(segment) });
    }

    /// Gives offsets that a deleted segment had back to the segments that it shadowed.
    fn reassign(&mut self, epoch: LeaderEpoch, freed: &Range<Offset>) {
        let before_end =
            self.shadowed.range(..(freed.end, SegmentId(Uuid::nil()))).map(|(_, segment)| segment);
        let mut heirs: Vec<_> = before_end.filter(|segment| segment.end > freed.start).cloned().collect();
        heirs.sort_by_key(|segment| self.finish(segment.id));
        for heir in &heirs {
            for (_, run) in runs_of(heir).filter(|(of, _)| *of == epoch) {
                let shared = run.start.max(freed.start)..run.end.min(freed.end);
                if !shared.is_empty() {
                    self.assign(epoch, shared, heir);
                }
            }
        }
    }
}
