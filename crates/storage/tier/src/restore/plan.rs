//! Decides what the catalog of a restored partition must hold, and which records get it there.
//!
//! The decision depends only on the bucket and on the partition's current state. So it can be repeated after an
//! interruption, and a repeat picks up any changes in the bucket.

use std::ops::Range;
use std::sync::Arc;

use chronik_types::{Millis, NodeId, Offset, SortedMap};
use uuid::Uuid;

use super::choose::{cut, holes, reduce};
use super::rebuild::{addition, removal};
use crate::{Origin, PartitionId, Record, RemoteSegment, SegmentId, SegmentState};

/// The part of a partition that can be restored: all offsets from `start` to `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restorable {
    pub start: Offset,
    pub end: Offset,
    /// The segments in ascending order, each with an origin.
    pub segments: Vec<RemoteSegment>,
    /// The offsets before `start` that cannot be restored, although they are not known to be deleted.
    pub missing: Option<Range<Offset>>,
    /// Whether the bucket has records before a hole. A log that begins at `start` leaves them out.
    pub has_hole: bool,
}

/// The current state of a read-only partition in the new cluster.
pub struct Present<'a> {
    pub id: PartitionId,
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    /// Its catalog, in any state.
    pub segments: &'a [RemoteSegment],
}

/// Why a partition cannot take over what the bucket has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("the bucket ends at offset {bucket}, but the partition has already reached {present}")]
    Behind { bucket: Offset, present: Offset },
    #[error("records have been written to it here, so no further segments can be restored into it")]
    Closed,
}

/// The records to write to the catalog. Each inner list must be written as one batch.
#[derive(Debug, Default)]
pub struct Step {
    pub additions: Vec<Vec<Record>>,
    /// The records that remove segments. They are written only after the partition has its new start offset.
    pub removals: Vec<Vec<Record>>,
}

impl Restorable {
    /// Joins the chosen segments of a partition and of its ancestors. Each part has its key prefix, and the offset up
    /// to which it counts. `saved_start` is `None` if the cluster saved nothing.
    pub fn new(
        source: (&str, &PartitionId),
        parts: &[(Arc<str>, Vec<RemoteSegment>, Offset)],
        saved_start: Option<Offset>,
    ) -> Restorable {
        let origin = |prefix: Arc<str>, of: &PartitionId| {
            Some(Origin {
                prefix,
                topic: Arc::clone(&of.topic),
                topic_id: of.topic_id,
                log_start: Offset::ZERO,
                is_own: false,
            })
        };
        let mut all = Vec::new();
        for (prefix, segments, end) in parts {
            let within = segments.iter().filter_map(|segment| cut(segment, *end));
            all.extend(
                within.map(|one| RemoteSegment { origin: origin(Arc::clone(prefix), &one.partition), ..one }),
            );
        }
        let mut segments = reduce(all);
        let first = segments.first().map(|segment| segment.start);
        let wanted = saved_start.or(first).unwrap_or(Offset::ZERO);
        // A log cannot have holes, so only the segments after the last hole can be served.
        let start =
            holes(&segments).last().map(|hole| hole.end).or(first).map_or(wanted, |at| at.max(wanted));
        let has_hole = segments.iter().any(|segment| wanted < segment.end && segment.end < start);
        segments.retain(|segment| segment.end > start);
        if segments.is_empty() && start > Offset::ZERO {
            segments.push(RemoteSegment {
                origin: origin(source.0.into(), source.1),
                ..placeholder(source.1, start)
            });
        }
        for segment in &mut segments {
            segment.epochs = vec![(Origin::EPOCH, segment.start)];
            segment.origin.iter_mut().for_each(|origin| origin.log_start = start);
        }
        let end = segments.last().map_or(start, |segment| segment.end);
        debug_assert!(holes(&segments).is_empty(), "a restored log has no holes");
        assert!(
            segments.iter().all(|segment| segment.origin.is_some()),
            "restored objects are marked as another cluster's, so that they are never deleted"
        );
        Restorable { start, end, segments, missing: (wanted < start).then_some(wanted..start), has_hole }
    }

    /// Returns the size of the segments before compression.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size_bytes)).sum()
    }

    /// Returns the records that make the partition's catalog equal to this.
    ///
    /// # Errors
    /// The partition is past what the bucket has, or has batches of its own.
    pub fn step(&self, present: &Present<'_>, now: Millis) -> Result<Step, Obstacle> {
        let finished = present.segments.iter().filter(|segment| segment.state == SegmentState::CopyFinished);
        let reached = finished.map(|segment| segment.end).max().unwrap_or(Offset::ZERO);
        if present.end > reached.max(present.start) {
            return Err(Obstacle::Closed);
        }
        if self.end < reached {
            return Err(Obstacle::Behind { bucket: self.end, present: reached });
        }
        let mut others: SortedMap<SegmentId, &RemoteSegment> =
            present.segments.iter().map(|segment| (segment.id, segment)).collect();
        let mut step = Step::default();
        for segment in self.segments.iter().filter(|segment| segment.end > present.start) {
            let mut records = match others.remove(&segment.id) {
                Some(known) if (known.state, known.end) == (SegmentState::CopyFinished, segment.end) => {
                    continue;
                }
                Some(known) => removal(known, now),
                None => Vec::new(),
            };
            records
                .extend(addition(&RemoteSegment { partition: present.id.clone(), ..segment.clone() }, now));
            step.additions.push(records);
        }
        step.removals = others.into_values().map(|segment| removal(segment, now)).collect();
        Ok(step)
    }
}

/// A segment without objects, which lies below the start. It makes a partition without records begin at `start`.
fn placeholder(partition: &PartitionId, start: Offset) -> RemoteSegment {
    RemoteSegment {
        partition: partition.clone(),
        id: SegmentId(Uuid::from_u64_pair(1, start.0.unsigned_abs())),
        start: start.plus(-1),
        end: start,
        broker: NodeId::NONE,
        max_timestamp: Millis(0),
        event_time: Millis(0),
        epochs: Vec::new(),
        size_bytes: 0,
        custom: None,
        has_no_aborted: true,
        state: SegmentState::CopyFinished,
        origin: None,
    }
}

/// Returns the offset range that a read-only partition gets from its restored segments, and the range's last segment
/// (`None` if the range is empty). `finished` must be sorted by start offset.
pub fn restored_range<'a>(
    start: Offset,
    finished: impl Iterator<Item = &'a Arc<RemoteSegment>>,
) -> (Range<Offset>, Option<&'a Arc<RemoteSegment>>) {
    let restored: Vec<_> = finished.filter(|segment| segment.origin.is_some()).collect();
    let starts = restored.iter().filter_map(|segment| Some(segment.origin.as_ref()?.log_start));
    let start = starts.fold(start, Offset::max);
    let mut end = start;
    let mut last = None;
    for segment in restored {
        if (segment.start..segment.end).contains(&end) {
            (end, last) = (segment.end, Some(segment));
        }
    }
    (start..end, last)
}
