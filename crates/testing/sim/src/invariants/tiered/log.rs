//! A record of everything that a partition has ever committed.

use bytes::Bytes;
use chronik_broker::Node;
use chronik_records::batch::{BatchIter, Header};
use chronik_replica::view::ReplicaView;
use chronik_types::{Millis, Offset, SortedMap, TopicPartition};

use super::Cleanup;
use crate::invariants::share::entries;
use crate::invariants::share::{Content, Entry};

pub(super) struct Log {
    pub(super) name: TopicPartition,
    pub(super) cleanup: Cleanup,
    /// The batches as they were first committed, by base offset.
    pub(super) batches: SortedMap<Offset, Bytes>,
    pub(super) entries: SortedMap<i64, Entry>,
    pub(super) end: Offset,
    /// The highest log start offset of any replica so far. Records below it may be gone, whatever a replica reports.
    pub(super) floor: Offset,
    /// The highest offset in any DeleteRecords request so far.
    pub(super) deletable: Offset,
}

impl Log {
    pub(super) fn new(view: &ReplicaView, cleanup: Cleanup) -> Log {
        let name = view.name.clone();
        let batches = SortedMap::new();
        let entries = SortedMap::new();
        Log {
            name,
            cleanup,
            batches,
            entries,
            end: Offset::ZERO,
            floor: Offset::ZERO,
            deletable: Offset::ZERO,
        }
    }

    /// Records the batches that a replica has newly committed.
    pub(super) fn follow(&mut self, node: &Node, view: &ReplicaView) {
        for batch in committed(node, view, &mut self.end) {
            self.entries.extend(entries(&batch).expect("the log holds what was sent"));
            self.batches.insert(header(&batch).base_offset(), batch);
        }
    }

    /// Returns the headers of the batches that overlap `from..to`.
    pub(super) fn headers(&self, from: Offset, to: Offset) -> impl Iterator<Item = Header<'_>> {
        let first = self.batches.range(..=from).next_back().map_or(from, |(base, _)| *base);
        let headers = self.batches.range(first..).map(|(_, batch)| header(batch));
        let headers = headers.skip_while(move |header| header.next_offset() <= from);
        headers.take_while(move |header| from < to && header.base_offset() < to)
    }

    /// Returns the largest timestamp in a range of offsets. In the simulation, all records of a batch share one
    /// timestamp.
    pub(super) fn max_timestamp(&self, from: Offset, to: Offset) -> Option<Millis> {
        self.headers(from, to).map(Header::max_timestamp).max()
    }

    /// Whether a record's transaction was aborted. `None` while it is open.
    pub(super) fn is_aborted(&self, offset: i64, content: &Content) -> Option<bool> {
        let Some(id) = content.transaction else { return Some(false) };
        self.entries.range(offset..).find_map(|(_, entry)| match entry {
            Entry::Marker { producer, aborts } if *producer == id => Some(*aborts),
            _ => None,
        })
    }

    /// Returns the records at or after `from`, except those of open or aborted transactions.
    pub(super) fn visible(&self, from: Offset) -> impl Iterator<Item = (i64, &Content)> {
        self.entries.range(from.0..).filter_map(|(&offset, entry)| match entry {
            Entry::Record(content) if self.is_aborted(offset, content) == Some(false) => {
                Some((offset, content))
            }
            _ => None,
        })
    }

    /// Whether compaction is allowed to remove the record or marker at `offset`.
    pub(super) fn is_removable(&self, offset: i64) -> bool {
        self.cleanup == Cleanup::Compact
            && match &self.entries[&offset] {
                Entry::Marker { .. } => true,
                Entry::Record(content) => {
                    content.value.is_none()
                        || self.is_aborted(offset, content) == Some(true)
                        || self.visible(Offset(offset + 1)).any(|(_, later)| later.key == content.key)
                }
            }
    }
}

fn header(batch: &[u8]) -> Header<'_> {
    Header::parse(batch).expect("only whole batches are kept")
}

/// Reads a replica's committed batches from `next` on, if it has them on disk, and advances `next`.
pub(super) fn committed(node: &Node, view: &ReplicaView, next: &mut Offset) -> Vec<Bytes> {
    let mut found = Vec::new();
    while (view.local_start..view.high_watermark).contains(next) {
        let bytes =
            node.replica_batches(view.topic_id, view.name.partition, *next, 1 << 20).unwrap_or_default();
        let from = *next;
        for batch in BatchIter::new(&bytes).map_while(Result::ok) {
            if batch.header().next_offset() <= view.high_watermark {
                *next = batch.header().next_offset();
                found.push(bytes.slice_ref(batch.as_bytes()));
            }
        }
        if *next == from {
            break;
        }
    }
    found
}
