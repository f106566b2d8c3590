//! The compaction rules for `__remote_log_metadata`, the catalog of remote segments. They remove the records of
//! segments whose deletion has finished (docs/design/tiered-storage.md).
//!
//! That takes two passes, so that no reader learns of a segment and then misses its deletion. The first pass drops the
//! records of the upload, and keeps those of the deletion as tombstones. A later pass drops the tombstones, after their
//! delete horizon. No other record is touched, and none changes its offset, so Kafka can read the compacted topic.

use chronik_log::{ValueRules, Verdict};
use chronik_records::batch::Record;
use chronik_records::internal::tier::{self, SegmentId, SegmentState};
use chronik_types::{Millis, Offset, SortedMap, TopicId};

/// The most deleted segments that one pass removes.
const DELETED_MAX: usize = 250_000;

/// Identifies a remote segment. The topic id is needed because an undeleted topic registers the deleted topic's
/// segments again, under the same segment ids.
type Key = (TopicId, SegmentId);

/// The rules of one pass.
#[derive(Debug)]
pub(crate) struct CatalogRules {
    /// Only the deletions that finished before this time are compacted.
    deleted_before: Millis,
    /// The last offset of the pass. Its record is always kept, because readers may wait to see the log's last record.
    last: Offset,
    /// The segments that exist so far, each with whether its deletion has begun.
    existing: SortedMap<Key, bool>,
    /// For each deleted segment, the offset at which its deletion finished, and whether its tombstones may be dropped.
    /// A restore can register the same segment again after that offset.
    deleted: SortedMap<Key, (Offset, bool)>,
}

impl CatalogRules {
    /// Returns the rules for a pass that ends before `end`.
    pub(crate) fn new(deleted_before: Millis, end: Offset) -> CatalogRules {
        CatalogRules {
            deleted_before,
            last: end.plus(-1),
            existing: SortedMap::new(),
            deleted: SortedMap::new(),
        }
    }
}

impl ValueRules for CatalogRules {
    fn note(&mut self, record: &Record<'_>, is_past_horizon: bool) {
        match step_of(record) {
            Some((id, SegmentState::CopyStarted)) => {
                self.existing.entry(id).or_insert(false);
            }
            Some((id, SegmentState::DeleteStarted)) => {
                self.existing.entry(id).and_modify(|is_deleting| *is_deleting = true);
            }
            // The catalog ignores the end of a deletion that has not begun.
            Some((id, SegmentState::DeleteFinished)) if self.existing.get(&id) != Some(&false) => {
                let has_upload = self.existing.remove(&id).is_some();
                if record.timestamp < self.deleted_before && self.deleted.len() < DELETED_MAX {
                    let (offset, may_go) = self.deleted.entry(id).or_insert((record.offset, true));
                    *offset = record.offset;
                    *may_go &= is_past_horizon && !has_upload;
                }
            }
            _ => {}
        }
    }

    fn judge(&self, record: &Record<'_>) -> Verdict {
        if record.offset == self.last {
            return Verdict::Keep;
        }
        let Some((id, state)) = step_of(record) else { return Verdict::Keep };
        match (self.deleted.get(&id).filter(|(offset, _)| record.offset <= *offset), state) {
            (None, _) | (Some((_, false)), SegmentState::DeleteStarted) => Verdict::Keep,
            (Some((_, false)), SegmentState::DeleteFinished) => Verdict::Tombstone,
            (Some(_), _) => Verdict::Drop,
        }
    }
}

/// Returns the segment that a record is about, and the state that Kafka reads in it.
fn step_of(record: &Record<'_>) -> Option<(Key, SegmentState)> {
    match tier::Record::decode(record.value?).ok()?? {
        tier::Record::Segment(segment) | tier::Record::Abandon(segment) => {
            Some(((segment.partition.topic_id, segment.id), SegmentState::CopyStarted))
        }
        tier::Record::Update(update) => Some(((update.partition.topic_id, update.id), update.state)),
        tier::Record::Store(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use chronik_records::batch::RecordHeaders;
    use chronik_types::{NodeId, PartitionIndex};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_deletion_of_a_segment_leaves_it_to_the_undeleted_topic() {
        let steps = [
            (2, SegmentState::CopyFinished),
            (1, SegmentState::CopyFinished),
            (1, SegmentState::DeleteFinished),
        ];
        let values = steps.map(|(topic, state)| {
            let topic_id = TopicId(Uuid::from_u128(topic));
            let partition = tier::PartitionId { topic: "orders".into(), topic_id, index: PartitionIndex(0) };
            let id = SegmentId(Uuid::from_u128(7));
            let update =
                tier::Update { partition, id, broker: NodeId(1), event_time: Millis(0), custom: None, state };
            tier::Record::Update(update).encode()
        });
        let records = [0, 1, 2].map(|at| Record {
            offset: Offset(at as i64),
            timestamp: Millis(0),
            key: None,
            value: Some(&values[at][..]),
            headers: RecordHeaders::default(),
        });
        let mut rules = CatalogRules::new(Millis(1), Offset(9));
        for record in &records {
            rules.note(record, false);
        }
        assert_eq!(
            records.map(|record| rules.judge(&record)),
            [Verdict::Keep, Verdict::Drop, Verdict::Tombstone]
        );
    }
}
