//! The decisions of a partition's leader, as pure functions: when to upload a segment, where retention puts the log's
//! start, and which remote segments to delete.
//!
//! Retention never deletes a segment directly. It first raises the log start offset, and the segments below that offset
//! are deleted afterwards.

use std::sync::Arc;

use chronik_config::TopicConfig;
use chronik_types::{Millis, Offset};

use crate::catalog::Segments;
use crate::lineage::Lineage;
use crate::records::RemoteSegment;

/// A limit by age and one by size; `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    pub ms: Option<u64>,
    pub bytes: Option<u64>,
}

impl Limits {
    /// `retention.ms` and `retention.bytes`, which apply to the local and the remote part together.
    pub fn of_retention(topic: &TopicConfig) -> Limits {
        let limits = Limits { ms: topic.retention_ms, bytes: topic.retention_bytes };
        if topic.cleanup_delete { limits } else { Limits::default() }
    }

    /// `remote.copy.lag.ms` and `remote.copy.lag.bytes`.
    pub fn of_copy_lag(topic: &TopicConfig) -> Limits {
        Limits { ms: topic.remote_copy_lag_ms, bytes: topic.remote_copy_lag_bytes }
    }
}

/// The facts about the leader's local log that retention needs.
#[derive(Clone, Copy, Debug)]
pub struct Local {
    /// The local start offset.
    pub start: Offset,
    pub high_watermark: Offset,
    /// The size of the segments that begin at or after the end of the remote part.
    pub bytes_not_uploaded: u64,
}

/// The outcome of [`expire`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The log's start from now on.
    pub start: Offset,
    /// The time at which time-based retention will next raise the start.
    pub deadline: Option<Millis>,
}

/// Returns the earliest time at which a closed segment may be uploaded, or `None` if only further appends can allow it.
/// `bytes_after` is the size of the log after the segment.
pub fn upload_time(lag: Limits, max_timestamp: Millis, bytes_after: u64, now: Millis) -> Option<Millis> {
    // Upload at once if the timestamp is in the future. Otherwise this segment and all later ones would stay on the
    // disk until that time.
    if lag == Limits::default() || lag.bytes.is_some_and(|bytes| bytes_after >= bytes) || max_timestamp > now
    {
        return Some(now);
    }
    lag.ms.map(|ms| Millis(max_timestamp.0.saturating_add_unsigned(ms)))
}

/// Applies retention to the remote part of a log, oldest segment first.
pub fn expire(segments: &Segments, lineage: &Lineage, local: Local, limits: Limits, now: Millis) -> Expiry {
    let size = || segments.size_in(lineage) + local.bytes_not_uploaded;
    let mut excess = limits.bytes.map_or(0, |bytes| size().saturating_sub(bytes));
    let mut start = start_after_deletions(segments, lineage, local.start);
    assert!(start >= lineage.start, "retention never lowers the start");
    for span in segments.spans(lineage, start) {
        // Stop at a gap in the remote part whose records are still local: they may be newer than the span's.
        if span.start > start.max(local.start) || span.end > local.high_watermark {
            break;
        }
        let segment = &span.segment;
        let newest = if segment.max_timestamp.0 < 0 { segment.event_time } else { segment.max_timestamp };
        let deadline = limits.ms.map(|ms| Millis(newest.0.saturating_add_unsigned(ms).saturating_add(1)));
        let is_too_much = excess > 0 && excess >= span.size_bytes();
        if !is_too_much && deadline.is_none_or(|deadline| deadline > now) {
            return Expiry { start, deadline };
        }
        excess = excess.saturating_sub(span.size_bytes());
        debug_assert!(span.end > start, "the start moves forward, from one span to the next");
        start = span.end;
    }
    Expiry { start, deadline: None }
}

/// Returns the log start offset, raised past the segments that a former leader has deleted. Only a recorded deletion
/// counts: a segment may also be absent because the catalog has lost its records.
fn start_after_deletions(segments: &Segments, lineage: &Lineage, local_start: Offset) -> Offset {
    let first = segments.finished().find(|segment| segment.end > lineage.start);
    let readable = first.map_or(local_start, |segment| segment.start.min(local_start));
    lineage.start.max(segments.removed_end().min(readable))
}

/// Returns at most `count_max` finished segments that the log will never need. Segments below the log start offset come
/// first. If there are none, returns segments orphaned by an unclean election, once all their epochs precede the log's
/// first epoch.
pub fn obsolete(segments: &Segments, lineage: &Lineage, count_max: usize) -> Vec<Arc<RemoteSegment>> {
    let front = segments.finished().take_while(|segment| segment.start < lineage.start);
    let below: Vec<_> =
        front.filter(|segment| segment.end <= lineage.start).take(count_max).cloned().collect();
    if !below.is_empty() || lineage.start == lineage.end {
        return below;
    }
    let first_epoch = lineage.epoch_at(lineage.start);
    let unused = segments.partly_unused(lineage).into_iter().filter(|(_, used)| *used == 0);
    let cut_off = unused.filter(|(segment, _)| segment.epochs.iter().all(|(epoch, _)| *epoch < first_epoch));
    cut_off.map(|(segment, _)| Arc::clone(segment)).take(count_max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Catalog;
    use crate::SegmentState::DeleteStarted;
    use crate::catalog::tests::{finish, lineage, of, segment, step};

    const LOCAL: Local = Local { start: Offset(30), high_watermark: Offset(50), bytes_not_uploaded: 200 };

    /// Three segments of 100 bytes, whose largest timestamps are 10, 20 and 30.
    fn three() -> Catalog {
        let mut catalog = Catalog::default();
        for at in 0..3 {
            finish(&mut catalog, &segment(at as u128, at * 10..at * 10 + 10, &[(0, at * 10)]));
        }
        catalog
    }

    fn expired(catalog: &Catalog, local: Local, ms: Option<u64>, bytes: Option<u64>) -> (i64, Option<i64>) {
        let expiry =
            expire(of(catalog), &lineage(0..50, &[(0, 0)]), local, Limits { ms, bytes }, Millis(100));
        (expiry.start.0, expiry.deadline.map(|deadline| deadline.0))
    }

    #[test]
    fn retention_takes_the_oldest_segments() {
        let catalog = three();
        assert_eq!(expired(&catalog, LOCAL, None, None), (0, None));
        assert_eq!(expired(&catalog, LOCAL, Some(80), None), (10, Some(101)));
        assert_eq!(expired(&catalog, LOCAL, Some(0), None), (30, None));
        assert_eq!(expired(&catalog, LOCAL, None, Some(301)), (10, None));
        assert_eq!(expired(&catalog, LOCAL, None, Some(300)), (20, None));
        assert_eq!(
            expired(&catalog, Local { high_watermark: Offset(15), ..LOCAL }, Some(0), None),
            (10, None)
        );
    }

    #[test]
    fn what_was_uploaded_twice_counts_once() {
        let mut catalog = three();
        finish(&mut catalog, &segment(7, 0..30, &[(0, 0)]));
        finish(&mut catalog, &segment(8, 0..10, &[(0, 0)]));
        assert_eq!(expired(&catalog, LOCAL, None, Some(500)), (0, None));
    }

    #[test]
    fn the_start_passes_deleted_segments_but_not_unknown_ones() {
        assert_eq!(expired(&Catalog::default(), LOCAL, None, None), (0, None));
        let mut catalog = three();
        step(&mut catalog, &segment(1, 10..20, &[]), DeleteStarted);
        assert_eq!(expired(&catalog, LOCAL, None, None), (0, None));
        let still_local = Local { start: Offset(5), ..LOCAL };
        assert_eq!(expired(&catalog, still_local, Some(0), None), (10, None), "the hole is uploaded first");
        step(&mut catalog, &segment(0, 0..10, &[]), DeleteStarted);
        assert_eq!(expired(&catalog, LOCAL, None, None), (20, None));
        assert_eq!(expired(&catalog, still_local, None, None), (5, None));
    }

    #[test]
    fn a_merge_behind_lost_records_does_not_move_the_start() {
        let mut catalog = Catalog::default();
        let inputs = [segment(1, 10..20, &[(0, 10)]), segment(2, 20..30, &[(0, 20)])];
        for one in inputs.iter().chain([&segment(3, 10..30, &[(0, 10)])]) {
            finish(&mut catalog, one);
        }
        for input in &inputs {
            step(&mut catalog, input, DeleteStarted);
        }
        assert_eq!(expired(&catalog, LOCAL, None, None), (0, None));
    }

    #[test]
    fn only_segments_below_the_start_or_before_the_first_epoch_are_obsolete() {
        let catalog = three();
        let starts =
            |lineage| obsolete(of(&catalog), &lineage, 9).iter().map(|it| it.start.0).collect::<Vec<_>>();
        assert_eq!(starts(lineage(19..50, &[(0, 19)])), [0]);
        assert!(starts(lineage(0..50, &[(0, 0), (1, 5)])).is_empty());
        assert_eq!(starts(lineage(5..50, &[(1, 5)])), [0, 10, 20]);
    }

    #[test]
    fn an_upload_waits_until_either_lag_is_reached() {
        let time = |ms, bytes, newest| upload_time(Limits { ms, bytes }, Millis(newest), 500, Millis(100));
        assert_eq!(time(Some(0), None, 90), Some(Millis(90)));
        assert_eq!(time(Some(50), Some(501), 90), Some(Millis(140)));
        assert_eq!(time(Some(50), Some(500), 90), Some(Millis(100)));
        assert_eq!(time(None, Some(501), 90), None);
        assert_eq!(time(Some(50), None, 900), Some(Millis(100)));
    }
}
