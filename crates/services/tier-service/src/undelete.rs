//! Gives the remote segments of a deleted topic to its successor (docs/design/undelete.md). No object is copied.
//!
//! A partition's segments are all added to the successor's catalog before the first is removed from the deleted
//! topic's, so the call can be repeated. The two records that remove a segment are in one batch, so no broker sees it
//! as awaiting deletion and deletes its objects.

use std::sync::Arc;

use chronik_calls::{MoveKeptSegments, Refusal};
use chronik_tier::restore::restored_range;
use chronik_tier::{Origin, PartitionId, Record, RemoteSegment, SegmentState};
use chronik_types::{ErrorCode, Offset};

use crate::catalogs::RECORDS_MAX;
use crate::{Failure, Tiering};

pub(super) async fn move_segments(tiering: Arc<Tiering>, call: MoveKeptSegments) -> Result<Offset, Refusal> {
    let MoveKeptSegments { topic_id, partition: index } = call;
    let image = tiering.cluster.image();
    let successor = image.state.successor(topic_id).filter(|topic| topic.partition(index).is_some());
    let successor = successor.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let to = PartitionId { topic: successor.name.clone(), topic_id: successor.id, index };
    let from = PartitionId { topic_id, ..to.clone() };
    let moved = transfer(&tiering, &from, &to).await;
    moved.map_err(|failure| Refusal::new(ErrorCode::RequestTimedOut, failure.to_string()))
}

async fn transfer(tiering: &Tiering, from: &PartitionId, to: &PartitionId) -> Result<Offset, Failure> {
    let now = tiering.env().elapsed();
    tiering.catch_up(from, now).await?;
    tiering.catch_up(to, now).await?;
    let kept = tiering.remote.with(from.topic_id, from.index, |all| {
        let mut finished: Vec<_> = all.finished().cloned().collect();
        // Keep the order in which the segments finished: where they overlap, readers use the one that finished last.
        finished.sort_by_key(|segment| all.finish(segment.id));
        finished
    });
    let kept = kept.ok_or(Failure::Stale)?;
    let log_start = kept.iter().map(|segment| segment.start).min().unwrap_or_default();
    let enter = |segment: &Arc<RemoteSegment>| {
        let origin = segment.origin.clone().unwrap_or_else(|| Origin {
            prefix: Arc::clone(tiering.remote.bucket.prefix()),
            topic: Arc::clone(&segment.partition.topic),
            topic_id: from.topic_id,
            log_start,
            is_own: true,
        });
        let entry = RemoteSegment {
            partition: to.clone(),
            state: SegmentState::CopyStarted,
            origin: Some(Origin { log_start: origin.log_start.max(log_start), ..origin }),
            ..RemoteSegment::clone(segment)
        };
        let finish = tiering.update(&entry, SegmentState::CopyFinished);
        [Record::Segment(entry), finish]
    };
    let leave = |segment: &Arc<RemoteSegment>| {
        [SegmentState::DeleteStarted, SegmentState::DeleteFinished]
            .map(|state| tiering.update(segment, state))
    };
    let records: [Vec<Record>; 2] =
        [kept.iter().flat_map(enter).collect(), kept.iter().flat_map(leave).collect()];
    const { assert!(RECORDS_MAX.is_multiple_of(2), "the two records of a segment stay in one batch") };
    for step in records {
        for batch in step.chunks(RECORDS_MAX) {
            tiering.write(batch).await?;
        }
    }
    let end =
        tiering.remote.with(to.topic_id, to.index, |all| restored_range(Offset::ZERO, all.finished()).0.end);
    end.ok_or(Failure::Stale)
}
