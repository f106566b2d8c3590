//! The catalog: the remote segments that the records of `__remote_log_metadata` describe. It is a pure function of
//! those records.
//!
//! Records are delivered at least once, and a duplicate may come late. So, as in Kafka, only these transitions are
//! applied: `CopyStarted` to `CopyFinished`, either of them to `DeleteStarted`, and `DeleteStarted` to
//! `DeleteFinished`. The ids of deleted segments are remembered for an hour, so that a duplicate cannot re-add them.

mod segments;
mod snapshot;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_types::{Millis, PartitionIndex, SortedMap, SortedSet, TopicId};

use crate::bucket::StoreId;
use crate::records::{PartitionId, Record, RemoteSegment, SegmentId, SegmentState};
pub use segments::{Segments, Span};
pub use snapshot::{Position, Snapshot};

/// How long the id of a deleted segment is kept, measured by the event times in the records.
const DELETED_KEPT_MS: i64 = 3_600_000;

static NO_SEGMENTS: Segments = Segments::new();

/// The remote segments of some partitions.
#[derive(Debug, Default)]
pub struct Catalog {
    partitions: SortedMap<(TopicId, PartitionIndex), (PartitionId, Segments)>,
    deleted: SortedSet<SegmentId>,
    /// The same ids, oldest first.
    deletions: VecDeque<(Millis, SegmentId)>,
    store: Option<StoreId>,
}

impl Catalog {
    /// Applies the next record. Returns whether it changed anything.
    pub fn apply(&mut self, record: Record) -> bool {
        match record {
            Record::Segment(segment) => self.add(segment, SegmentState::CopyStarted),
            Record::Abandon(segment) => {
                let segments =
                    self.partitions.get_mut(&(segment.partition.topic_id, segment.partition.index));
                segments.is_some_and(|(_, segments)| segments.abandon(segment.id))
                    || self.add(segment, SegmentState::DeleteStarted)
            }
            Record::Update(update) => {
                let segments = self.partitions.get_mut(&(update.partition.topic_id, update.partition.index));
                let is_applied = segments.is_some_and(|(_, segments)| segments.update(&update));
                if is_applied && update.state == SegmentState::DeleteFinished {
                    self.remember_deleted(update.event_time, update.id);
                }
                is_applied
            }
            Record::Store(id) => {
                let is_first = self.store.is_none();
                self.store.get_or_insert(id);
                is_first
            }
        }
    }

    /// Returns the id of the cluster's object store, if a `Record::Store` has been applied.
    pub fn store(&self) -> Option<StoreId> {
        self.store
    }

    /// Returns a partition's segments; none if it is unknown.
    pub fn partition(&self, topic_id: TopicId, index: PartitionIndex) -> &Segments {
        self.partitions.get(&(topic_id, index)).map_or(&NO_SEGMENTS, |(_, segments)| segments)
    }

    /// Returns the partitions that have or had segments.
    pub fn partitions(&self) -> impl Iterator<Item = (&PartitionId, &Segments)> {
        self.partitions.values().map(|(id, segments)| (id, segments))
    }

    /// Whether the deletion of a segment finished recently.
    pub fn is_deleted(&self, id: SegmentId) -> bool {
        self.deleted.contains(&id)
    }

    /// Forgets a partition of a deleted topic, if it has no segments left.
    pub fn forget(&mut self, topic_id: TopicId, index: PartitionIndex) {
        if self.partition(topic_id, index).is_empty() {
            self.partitions.remove(&(topic_id, index));
        }
    }

    fn add(&mut self, mut segment: RemoteSegment, state: SegmentState) -> bool {
        // Ignore a late duplicate for a deleted segment. Only a restore, whose segments have an origin, may add a
        // deleted id again.
        if self.is_deleted(segment.id) && segment.origin.is_none() {
            return false;
        }
        let (id, segments) = self.entry(&segment.partition);
        // The segments of a partition share its name in memory.
        if id.topic == segment.partition.topic {
            segment.partition.topic = Arc::clone(&id.topic);
        }
        segments.add(RemoteSegment { state, ..segment }, None)
    }

    fn entry(&mut self, id: &PartitionId) -> &mut (PartitionId, Segments) {
        self.partitions.entry((id.topic_id, id.index)).or_insert_with(|| (id.clone(), Segments::new()))
    }

    fn remember_deleted(&mut self, time: Millis, id: SegmentId) {
        let is_old = |(then, _): &mut (Millis, SegmentId)| time.0.saturating_sub(then.0) > DELETED_KEPT_MS;
        while let Some((_, old)) = self.deletions.pop_front_if(is_old) {
            self.deleted.remove(&old);
        }
        self.deleted.insert(id);
        self.deletions.push_back((time, id));
    }
}
