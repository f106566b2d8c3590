//! Decides which segments in the bucket must be added to a partition's catalog.
//!
//! A segment is added only if it has an (epoch, offset) pair that no readable segment in the catalog has. Segments from
//! conflicting leader epoch histories are all added, because each replica selects the ones that match its own log.
//! Nothing is added below the log start offset, and no object is ever marked for deletion.

use std::ops::Range;

use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, SortedMap, SortedSet};

use super::Ancestor;
use super::choose::cut;
use crate::lineage::runs_of;
use crate::{Origin, PartitionId, Record, RemoteSegment, SegmentId, SegmentState};

/// The changes to one partition's catalog.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Rebuild {
    /// The segments to add, in the order in which they must be added: of two that overlap, the later one is read.
    pub additions: Vec<RemoteSegment>,
    /// Restored segments whose objects are gone, and whose offsets are covered by other segments.
    pub removals: Vec<RemoteSegment>,
}

/// The offsets that a set of segments covers, as disjoint ranges. The key is a range's epoch and start, the value its
/// end.
#[derive(Default)]
struct Held(SortedMap<(LeaderEpoch, Offset), Offset>);

impl Held {
    fn add(&mut self, segment: &RemoteSegment) {
        for (epoch, Range { mut start, mut end }) in runs_of(segment) {
            while let Some(touched) = self.last_from(epoch, end).filter(|other| other.end >= start) {
                self.0.remove(&(epoch, touched.start));
                start = start.min(touched.start);
                end = end.max(touched.end);
            }
            self.0.insert((epoch, start), end);
        }
    }

    /// Whether it has all offsets of `segment` from `start` on.
    fn covers(&self, segment: &RemoteSegment, start: Offset) -> bool {
        runs_of(segment).filter(|(_, run)| run.end > start).all(|(epoch, run)| {
            self.last_from(epoch, run.start.max(start)).is_some_and(|held| held.end >= run.end)
        })
    }

    /// Returns the last range of an epoch that begins at or before `offset`.
    fn last_from(&self, epoch: LeaderEpoch, offset: Offset) -> Option<Range<Offset>> {
        let (&(of, start), &end) = self.0.range(..=(epoch, offset)).next_back()?;
        (of == epoch).then_some(start..end)
    }
}

impl Ancestor {
    /// Returns the part of this ancestor's `segment` that `partition` was restored with. `log_start` is the partition's
    /// current start offset.
    pub fn inherit(
        &self,
        segment: &RemoteSegment,
        partition: &PartitionId,
        log_start: Offset,
    ) -> Option<RemoteSegment> {
        let origin = Origin {
            prefix: self.prefix.as_str().into(),
            topic: self.topic.as_str().into(),
            topic_id: self.topic_id.0,
            log_start,
            is_own: self.is_own,
        };
        let mut part = cut(segment, Offset(self.end))?;
        if !self.is_own {
            part.epochs = vec![(Origin::EPOCH, segment.start)];
        }
        Some(RemoteSegment { partition: partition.clone(), origin: Some(origin), ..part })
    }
}

impl Rebuild {
    /// Plans for a log that begins at `start`. `known` are the segments in its catalog, in any state. `gone` are the
    /// ids of known segments that are missing from the bucket. `found` are the segments in the bucket.
    pub fn plan(
        start: Offset,
        known: &[RemoteSegment],
        gone: &SortedSet<SegmentId>,
        mut found: Vec<RemoteSegment>,
    ) -> Rebuild {
        let finished = || known.iter().filter(|segment| segment.state == SegmentState::CopyFinished);
        let mut held = Held::default();
        finished().filter(|segment| !gone.contains(&segment.id)).for_each(|segment| held.add(segment));
        let ids: SortedSet<SegmentId> = known.iter().map(|segment| segment.id).collect();
        found.retain(|segment| !ids.contains(&segment.id) && !held.covers(segment, start));
        // Add this cluster's own segments last, whatever their timestamps, so that merged or compacted segments take
        // precedence over the restored segments that they replace.
        found.sort_unstable_by_key(|segment| (segment.origin.is_none(), segment.event_time, segment.id));
        for segment in &found {
            held.add(segment);
        }
        let is_replaced = |segment: &&RemoteSegment| {
            segment.origin.is_some()
                && segment.end > start
                && gone.contains(&segment.id)
                && held.covers(segment, start)
        };
        Rebuild { additions: found, removals: finished().filter(is_replaced).cloned().collect() }
    }

    /// Returns the records for the catalog. Each list must be written as one batch.
    pub fn records(&self, now: Millis) -> impl Iterator<Item = Vec<Record>> {
        let additions = self.additions.iter().map(move |segment| addition(segment, now));
        additions.chain(self.removals.iter().map(move |segment| removal(segment, now)))
    }
}

/// Returns the records that add a segment to the catalog. Its objects must already exist.
pub(super) fn addition(segment: &RemoteSegment, now: Millis) -> Vec<Record> {
    let entry = RemoteSegment {
        broker: NodeId::NONE,
        custom: None,
        state: SegmentState::CopyStarted,
        ..segment.clone()
    };
    let finish = Record::update(&entry, SegmentState::CopyFinished, NodeId::NONE, now);
    vec![Record::Segment(entry), finish]
}

/// Returns the records that remove a segment from the catalog without deleting its objects.
pub(super) fn removal(segment: &RemoteSegment, now: Millis) -> Vec<Record> {
    let steps = [SegmentState::DeleteStarted, SegmentState::DeleteFinished];
    steps.map(|state| Record::update(segment, state, NodeId::NONE, now)).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::tests::segment;
    use crate::restore::Id;

    fn finished(id: u128, offsets: Range<i64>, epoch: i32) -> RemoteSegment {
        let plain = segment(id, offsets.clone(), &[(epoch, offsets.start)]);
        RemoteSegment { state: SegmentState::CopyFinished, event_time: Millis(id as i64), ..plain }
    }

    fn ids(segments: &[RemoteSegment]) -> Vec<u128> {
        segments.iter().map(|segment| segment.id.0.as_u128()).collect()
    }

    #[test]
    fn only_what_fills_a_hole_is_entered_and_the_oldest_first() {
        let deleting = RemoteSegment { state: SegmentState::DeleteStarted, ..finished(9, 10..20, 0) };
        let known = [finished(1, 30..40, 0), finished(2, 40..50, 0), deleting.clone()];
        let found = vec![
            finished(8, 5..30, 0),
            finished(3, 20..30, 0),
            finished(4, 0..10, 0),
            finished(5, 30..50, 0),
            finished(6, 45..50, 1),
            deleting,
        ];
        let plan = Rebuild::plan(Offset(10), &known, &SortedSet::new(), found.clone());
        assert_eq!((ids(&plan.additions), ids(&plan.removals)), (vec![3, 6, 8], vec![]));
        let known = [&known[..], &plan.additions].concat();
        assert_eq!(Rebuild::plan(Offset(10), &known, &SortedSet::new(), found), Rebuild::default());
    }

    #[test]
    fn a_merged_segment_of_the_original_replaces_restored_ones_up_to_their_end() {
        let partition = finished(0, 0..1, 0).partition;
        let topic_id = Id(partition.topic_id);
        let ancestor =
            Ancestor { prefix: "old/".to_owned(), topic: "t".to_owned(), topic_id, end: 30, is_own: false };
        let inherit = |segment| ancestor.inherit(&segment, &partition, Offset::ZERO).unwrap();
        let known = [finished(1, 0..10, 3), finished(2, 10..20, 3), finished(3, 20..30, 3)].map(inherit);
        let gone = known.iter().map(|segment| segment.id).collect();
        let plan = Rebuild::plan(Offset::ZERO, &known, &gone, vec![inherit(finished(4, 10..70, 3))]);
        assert_eq!((plan.additions[0].end, ids(&plan.removals)), (Offset(30), vec![2, 3]));
    }
}
