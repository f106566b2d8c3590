//! Tracks the remote segments by replaying the committed records of `__remote_log_metadata`. This model shares only the
//! record decoder with the brokers' catalog, so that it does not repeat their bugs.

use chronik_broker::Node;
use chronik_replica::view::ReplicaView;
use chronik_tier::{Record, RemoteSegment, SegmentState};
use chronik_types::{Offset, PartitionIndex, SortedMap};

use super::Key;
use super::log::committed;
use crate::invariants::share::Entry;
use crate::invariants::share::entries;

/// An object's name begins with an offset and a hyphen (`OFFSET_LEN` bytes), followed by a segment id (`ID_LEN` bytes).
const ID_LEN: usize = 22;
const OFFSET_LEN: usize = 21;

#[derive(Default)]
pub(super) struct Catalog {
    /// Every segment that has ever appeared in the topic, keyed by the text form of its id.
    pub(super) segments: SortedMap<String, RemoteSegment>,
    next: SortedMap<PartitionIndex, Offset>,
}

impl Catalog {
    /// Applies a replica's newly committed records. Returns the segments that changed state, each with its previous
    /// state.
    pub(super) fn follow(&mut self, node: &Node, view: &ReplicaView) -> Vec<(SegmentState, RemoteSegment)> {
        let mut changes = Vec::new();
        for batch in committed(node, view, self.next.entry(view.name.partition).or_default()) {
            for entry in entries(&batch).expect("brokers write sound batches").into_values() {
                let Entry::Record(content) = entry else { continue };
                match Record::decode(&content.value.unwrap_or_default()).expect("brokers write sound records")
                {
                    Some(Record::Segment(segment)) => {
                        let known = self.segments.entry(segment.id.to_string()).or_insert(segment);
                        changes.extend(
                            (known.state == SegmentState::CopyStarted).then(|| (known.state, known.clone())),
                        );
                    }
                    Some(Record::Abandon(segment)) => {
                        let known = self.segments.entry(segment.id.to_string()).or_insert(segment);
                        if known.state == SegmentState::CopyStarted {
                            known.state = SegmentState::DeleteStarted;
                            changes.push((SegmentState::CopyStarted, known.clone()));
                        }
                    }
                    Some(Record::Update(update)) => {
                        let Some(segment) = self.segments.get_mut(&update.id.to_string()) else { continue };
                        let before = segment.state;
                        let may_finish = before == SegmentState::DeleteStarted;
                        if before < update.state
                            && (update.state != SegmentState::DeleteFinished || may_finish)
                        {
                            (segment.state, segment.broker) = (update.state, update.broker);
                            changes.push((before, segment.clone()));
                        }
                    }
                    Some(Record::Store(_)) | None => {}
                }
            }
        }
        changes
    }

    /// Returns the segments of a partition that are in the state `CopyFinished`.
    pub(super) fn finished(&self, key: Key) -> impl Iterator<Item = &RemoteSegment> {
        self.segments.values().filter(move |segment| {
            segment.state == SegmentState::CopyFinished
                && (segment.partition.topic_id, segment.partition.index) == key
        })
    }

    /// Returns the first offset at or after `from` that is not in any finished segment.
    pub(super) fn covered(&self, key: Key, from: Offset) -> Offset {
        let mut ranges: Vec<_> = self.finished(key).map(|segment| (segment.start, segment.end)).collect();
        ranges.sort_unstable();
        ranges.into_iter().fold(from, |at, (start, end)| if start <= at { at.max(end) } else { at })
    }

    /// The segment that an object belongs to.
    pub(super) fn owner(&self, key: &str) -> Option<&RemoteSegment> {
        self.segments.get(key.rsplit('/').next()?.get(OFFSET_LEN..OFFSET_LEN + ID_LEN)?)
    }
}

/// Whether an object holds the state that brokers save for a restore. Such objects are not listed in the catalog.
pub(super) fn is_saved_state(key: &str) -> bool {
    key.contains(".chronik/")
}
