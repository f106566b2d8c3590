//! The keys of a segment's objects: the prefix, a name, and a suffix for each object.
//!
//! Aiven's name is `<topic>-<topic id>/<partition>/<start>-<segment id>`, and that of `LocalTieredStorage` is
//! `<topic>-<partition>-<topic id>/<start>-<segment id>`. The start has 20 digits.

use bytes::Bytes;
use chronik_config::{LayoutConfig, LayoutKind};
use chronik_log::SegmentIndexes;
use chronik_types::{Offset, PartitionIndex, TopicId, check_topic_name, uuid_from_text};

use crate::{PartitionId, RemoteSegment, SegmentId};

pub(super) const LOG: &str = ".log";
pub(super) const INDEXES: &str = ".indexes";
pub(super) const MANIFEST: &str = ".rsm-manifest";
/// The files of `LocalTieredStorage`: the log, then the indexes in the order of [`IndexKind`].
const LOCAL: [&str; 6] = [LOG, ".index", ".timeindex", ".snapshot", ".leader_epoch_checkpoint", ".txnindex"];

/// One of a segment's indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IndexKind {
    Offset,
    Timestamp,
    ProducerSnapshot,
    LeaderEpoch,
    /// The transaction index, the only one that may be absent.
    Transaction,
}

impl IndexKind {
    pub(super) const ALL: [IndexKind; 5] =
        [Self::Offset, Self::Timestamp, Self::ProducerSnapshot, Self::LeaderEpoch, Self::Transaction];

    /// The suffix of its file in the layout of `LocalTieredStorage`.
    pub(super) fn suffix(self) -> &'static str {
        LOCAL[self as usize + 1]
    }
}

/// A segment's indexes in the order of [`IndexKind`].
pub(super) type IndexArray = [Option<Bytes>; 5];

pub(super) fn to_array(indexes: SegmentIndexes) -> IndexArray {
    let SegmentIndexes { offset, timestamp, producer_snapshot, leader_epoch, transaction } = indexes;
    [Some(offset), Some(timestamp), Some(producer_snapshot), Some(leader_epoch), transaction]
}

pub(super) fn from_array([required @ .., transaction]: IndexArray) -> SegmentIndexes {
    let [offset, timestamp, producer_snapshot, leader_epoch] = required.map(Option::unwrap_or_default);
    SegmentIndexes { offset, timestamp, producer_snapshot, leader_epoch, transaction }
}

/// The suffixes of a segment's objects, in the order in which they are written.
pub(super) fn suffixes(kind: LayoutKind) -> &'static [&'static str] {
    match kind {
        LayoutKind::Aiven => &[LOG, INDEXES, MANIFEST],
        LayoutKind::LocalTieredStorage => &LOCAL,
    }
}

/// Returns a segment's key prefix and name. A restored segment keeps the prefix and topic that it was uploaded with.
pub(super) fn of_segment<'a>(layout: &'a LayoutConfig, segment: &'a RemoteSegment) -> (&'a str, String) {
    let name = |partition: &PartitionId| name(layout.kind, partition, segment.start, segment.id);
    match &segment.origin {
        Some(origin) => {
            let topic = origin.topic.clone();
            let index = segment.partition.index;
            (&origin.prefix, name(&PartitionId { topic, topic_id: origin.topic_id, index }))
        }
        None => (&layout.prefix, name(&segment.partition)),
    }
}

pub(super) fn name(kind: LayoutKind, partition: &PartitionId, start: Offset, id: SegmentId) -> String {
    let PartitionId { topic, topic_id, index } = partition;
    match kind {
        LayoutKind::Aiven => format!("{topic}-{topic_id}/{index}/{:020}-{id}", start.0),
        LayoutKind::LocalTieredStorage => format!("{topic}-{index}-{topic_id}/{:020}-{id}", start.0),
    }
}

/// Finds the segment of a key without its prefix. Returns `None` for any key that the layout would not write.
pub(super) fn parse(kind: LayoutKind, key: &str) -> Option<(PartitionId, Offset, SegmentId)> {
    let (stem, suffix) = key.split_at(key.rfind('.')?);
    let (folder, file) = stem.rsplit_once('/')?;
    let (start, id) = split_id(file)?;
    let (topic, topic_id, index) = match kind {
        LayoutKind::Aiven => {
            let (topic, index) = folder.rsplit_once('/')?;
            let (topic, topic_id) = split_id(topic)?;
            (topic, topic_id, index)
        }
        LayoutKind::LocalTieredStorage => {
            let (partition, topic_id) = split_id(folder)?;
            let (topic, index) = partition.rsplit_once('-')?;
            (topic, topic_id, index)
        }
    };
    check_topic_name(topic).ok()?;
    let index = PartitionIndex(index.parse().ok().filter(|&index| index >= 0)?);
    let start = Offset(start.parse().ok().filter(|&start| start >= 0)?);
    let partition = PartitionId { topic: topic.into(), topic_id: TopicId(topic_id), index };
    let id = SegmentId(id);
    let is_canonical = suffixes(kind).contains(&suffix) && name(kind, &partition, start, id) == stem;
    is_canonical.then_some((partition, start, id))
}

/// Splits `<text>-<id>` by the id's length, since both parts may contain dashes.
fn split_id(text: &str) -> Option<(&str, uuid::Uuid)> {
    let (text, id) = text.split_at_checked(text.len().checked_sub(22)?)?;
    Some((text.strip_suffix('-')?, uuid_from_text(id)?))
}
