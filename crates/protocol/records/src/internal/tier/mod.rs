//! The records of `__remote_log_metadata` in Kafka's encoding, and the partition that each one goes to.
//!
//! Kafka's reader stops at a type or version that it does not know, so what Chronik adds travels in tagged fields.

mod segment;

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use chronik_types::codec::{DecodeError, Reader, Schema, Writer};
use chronik_types::{Millis, NodeId, PartitionIndex, TopicId};
use uuid::Uuid;

pub use self::segment::{Origin, PartitionId, RemoteSegment, SegmentId, SegmentState, StoreId};

/// The generated structs, which a broker's snapshot of the catalog uses too.
pub mod stored {
    include!(concat!(env!("OUT_DIR"), "/tier.rs"));
}
use stored::{EpochValue, OriginValue, PartitionKey, SegmentKey, SegmentValue, UpdateValue};

/// The topic that holds the *catalog*: the metadata of all remote segments.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";

const FRAME_VERSION: u32 = 1;
const SEGMENT: u32 = 0;
const UPDATE: u32 = 1;

/// The partition that [`Record::Store`] is about. It has the id of the metadata log, which no topic can have.
pub static STORE_PARTITION: LazyLock<PartitionId> = LazyLock::new(|| PartitionId {
    topic: "__cluster_metadata".into(),
    topic_id: TopicId(Uuid::from_u128(1)),
    index: PartitionIndex(0),
});

/// A change of the catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// An upload begins. The record's state is [`SegmentState::CopyStarted`], whatever the segment's is.
    Segment(RemoteSegment),
    /// Abandons an upload, unless it has finished. An update to [`SegmentState::DeleteStarted`] cannot express that
    /// condition: it would also delete a segment that has just finished, and whose local copies may be gone by now.
    /// Kafka reads this record as a repeat of [`Record::Segment`].
    Abandon(RemoteSegment),
    Update(Update),
    /// Records the identity of the cluster's object store, unless an earlier record has done so. Kafka reads this as an
    /// update for a partition that it does not have, and skips it.
    Store(StoreId),
}

/// A segment's step to another state (`RemoteLogSegmentMetadataUpdate`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    pub partition: PartitionId,
    pub id: SegmentId,
    pub broker: NodeId,
    pub event_time: Millis,
    /// Replaces the segment's custom metadata.
    pub custom: Option<Bytes>,
    pub state: SegmentState,
}

/// Returns which of the metadata topic's `count` partitions holds a partition's records
/// (`RemoteLogMetadataTopicPartitioner`).
pub fn metadata_partition(topic_id: TopicId, index: PartitionIndex, count: u32) -> PartitionIndex {
    let (high, low) = topic_id.0.as_u64_pair();
    let fold = |half: u64| (half ^ half >> 32) as u32;
    let parts = [fold(low), fold(high), index.0.cast_unsigned()];
    let hash = parts.into_iter().fold(1, |hash: u32, part| hash.wrapping_mul(31).wrapping_add(part));
    PartitionIndex(chronik_types::java::partition_of(&hash.to_be_bytes(), count.max(1).cast_signed()))
}

impl Record {
    /// Returns the record that takes `segment` to `state`.
    pub fn update(segment: &RemoteSegment, state: SegmentState, broker: NodeId, now: Millis) -> Record {
        let partition = segment.partition.clone();
        let custom = segment.custom.clone();
        Record::Update(Update { partition, id: segment.id, broker, event_time: now, custom, state })
    }

    pub fn partition(&self) -> &PartitionId {
        match self {
            Record::Segment(segment) | Record::Abandon(segment) => &segment.partition,
            Record::Update(update) => &update.partition,
            Record::Store(_) => &STORE_PARTITION,
        }
    }

    /// Returns the record's value. It has no key.
    pub fn encode(&self) -> Bytes {
        match self {
            Record::Segment(segment) | Record::Abandon(segment) => {
                let is_abandoned = matches!(self, Record::Abandon(_));
                frame(SEGMENT, &SegmentValue { state: 0, is_abandoned, ..SegmentValue::of(segment) })
            }
            Record::Update(update) => {
                let value = UpdateValue {
                    key: SegmentKey { partition: PartitionKey::of(&update.partition), id: update.id.0 },
                    broker: update.broker,
                    event_time: update.event_time,
                    custom: update.custom.clone(),
                    state: update.state as i8,
                };
                frame(UPDATE, &value)
            }
            Record::Store(id) => {
                let value = UpdateValue {
                    key: SegmentKey { partition: PartitionKey::of(&STORE_PARTITION), id: id.0 },
                    broker: NodeId::NONE,
                    event_time: Millis(0),
                    custom: None,
                    state: SegmentState::DeleteFinished as i8,
                };
                frame(UPDATE, &value)
            }
        }
    }

    /// Decodes a record's value. Returns `None` for a type that says nothing about a segment.
    ///
    /// # Errors
    /// The record is malformed, its version is unknown, or it describes an impossible segment.
    pub fn decode(value: &[u8]) -> Result<Option<Record>, DecodeError> {
        let mut from = Reader::of_record(Bytes::copy_from_slice(value));
        if from.varint("frame version")? != FRAME_VERSION {
            return Err(from.malformed("frame version"));
        }
        let kind = from.varint("type")?;
        let version = i16::try_from(from.varint("version")?).unwrap_or(i16::MAX);
        let record = match kind {
            SEGMENT => {
                let value = SegmentValue::read_at(&mut from, version)?;
                let record = if value.is_abandoned { Record::Abandon } else { Record::Segment };
                value.into_segment().filter(|segment| segment.state == SegmentState::CopyStarted).map(record)
            }
            UPDATE => UpdateValue::read_at(&mut from, version)?.into_update().map(|update| {
                if update.partition == *STORE_PARTITION {
                    Record::Store(StoreId(update.id.0))
                } else {
                    Record::Update(update)
                }
            }),
            _ => return Ok(None),
        };
        record.map(Some).ok_or_else(|| from.malformed("remote segment"))
    }
}

fn frame(kind: u32, value: &impl Schema) -> Bytes {
    let mut to = Writer::of_record();
    for number in [FRAME_VERSION, kind, 0] {
        to.varint(number);
    }
    value.write_at(&mut to, 0);
    to.into_record()
}

fn state(code: i8) -> Option<SegmentState> {
    use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
    [CopyStarted, CopyFinished, DeleteStarted, DeleteFinished].into_iter().find(|state| *state as i8 == code)
}

/// Validates a topic name from a record. The name becomes part of object keys, so it must not have characters that
/// could address other objects.
fn topic(name: &str) -> Option<Arc<str>> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (name.len() <= 255 && name.bytes().all(is_legal)).then(|| name.into())
}

impl PartitionKey {
    pub fn of(id: &PartitionId) -> PartitionKey {
        PartitionKey { topic: (*id.topic).into(), topic_id: id.topic_id, index: id.index }
    }

    pub fn to_id(&self) -> Option<PartitionId> {
        Some(PartitionId { topic: topic(&self.topic)?, topic_id: self.topic_id, index: self.index })
    }
}

impl UpdateValue {
    fn into_update(self) -> Option<Update> {
        Some(Update {
            partition: self.key.partition.to_id()?,
            id: SegmentId(self.key.id),
            broker: self.broker,
            event_time: self.event_time,
            custom: self.custom,
            state: state(self.state)?,
        })
    }
}

impl SegmentValue {
    pub fn of(segment: &RemoteSegment) -> SegmentValue {
        SegmentValue {
            key: SegmentKey { partition: PartitionKey::of(&segment.partition), id: segment.id.0 },
            first: segment.start,
            last: segment.end.plus(-1),
            broker: segment.broker,
            max_timestamp: segment.max_timestamp,
            event_time: segment.event_time,
            epochs: segment.epochs.iter().map(|&(epoch, first)| EpochValue { epoch, first }).collect(),
            size_bytes: segment.size_bytes.cast_signed(),
            custom: segment.custom.clone(),
            state: segment.state as i8,
            has_no_aborted: segment.has_no_aborted,
            origin: segment.origin.as_ref().map(|origin| OriginValue {
                prefix: (*origin.prefix).into(),
                topic: (*origin.topic).into(),
                topic_id: origin.topic_id,
                log_start: origin.log_start,
                is_own: origin.is_own,
            }),
            is_abandoned: false,
        }
    }

    pub fn into_segment(self) -> Option<RemoteSegment> {
        let mut epochs: Vec<_> = self.epochs.iter().map(|entry| (entry.epoch, entry.first)).collect();
        epochs.sort_unstable();
        let is_possible = self.first.0 >= 0 && self.first <= self.last && self.last.0 < i64::MAX;
        if !is_possible || epochs.is_empty() || !epochs.is_sorted_by_key(|(_, first)| first) {
            return None;
        }
        let origin = match self.origin {
            Some(origin) => Some(Origin {
                prefix: (*origin.prefix).into(),
                topic: topic(&origin.topic)?,
                topic_id: origin.topic_id,
                log_start: origin.log_start,
                is_own: origin.is_own,
            }),
            None => None,
        };
        Some(RemoteSegment {
            partition: self.key.partition.to_id()?,
            id: SegmentId(self.key.id),
            start: self.first,
            end: self.last.next(),
            broker: self.broker,
            max_timestamp: self.max_timestamp,
            event_time: self.event_time,
            epochs,
            size_bytes: u32::try_from(self.size_bytes).ok()?,
            custom: self.custom,
            has_no_aborted: self.has_no_aborted,
            state: state(self.state)?,
            origin,
        })
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::{LeaderEpoch, Offset, uuid_from_text};

    use super::*;

    /// Values that Kafka 4.4.0 wrote: a segment, its three updates, and a segment without aborted transactions.
    const KAFKA: &str = include_str!("../../../samples/metadata-records.hex");

    fn of_kafka() -> Vec<Vec<u8>> {
        let byte = |line: &str, at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
        KAFKA.lines().map(|line| (0..line.len()).step_by(2).map(|at| byte(line, at)).collect()).collect()
    }

    fn segment(epochs: &[(i32, i64)]) -> RemoteSegment {
        let Ok(Some(Record::Segment(first))) = Record::decode(&of_kafka()[0]) else {
            panic!("not a segment")
        };
        let epochs = epochs.iter().map(|&(epoch, first)| (LeaderEpoch(epoch), Offset(first))).collect();
        RemoteSegment { epochs, ..first }
    }

    #[test]
    fn kafkas_records_are_read_and_written_byte_for_byte() {
        let records: Vec<_> =
            of_kafka().iter().map(|bytes| Record::decode(bytes).unwrap().unwrap()).collect();
        assert_eq!(records.iter().map(Record::encode).collect::<Vec<_>>(), of_kafka());
        let (Record::Segment(first), Record::Segment(last)) = (&records[0], &records[4]) else { panic!() };
        assert_eq!(format!("{} {}", first.partition, first.id), "orders-0 AhiI2WqcQiK4VZqq6lpchQ");
        assert_eq!((first.start, first.end, first.size_bytes), (Offset(0), Offset(32), 3615));
        assert_eq!(first.epochs, [(LeaderEpoch(0), Offset(0)), (LeaderEpoch(2), Offset(22))]);
        assert_eq!((first.has_no_aborted, last.has_no_aborted), (false, true));
        let finished =
            Record::update(first, SegmentState::CopyFinished, NodeId(1), Millis(1_798_239_446_115));
        assert_eq!(records[1], finished);
    }

    #[test]
    fn records_go_to_the_partitions_that_kafka_chose() {
        for (id, index, expected) in [
            ("Q5mb4zvbT3yXPPyurmXowA", 0, 17),
            ("u8TXSkccT1WAFKjHZgsvqw", 0, 30),
            ("wd0fFGg7QRC3dqxOcrrKOA", 0, 26),
            ("wd0fFGg7QRC3dqxOcrrKOA", 3, 40),
        ] {
            let id = TopicId(uuid_from_text(id).unwrap());
            assert_eq!(metadata_partition(id, PartitionIndex(index), 50), PartitionIndex(expected));
        }
    }

    #[test]
    fn our_additions_only_add_tags() {
        let plain = segment(&[(0, 0)]);
        let origin = Origin {
            prefix: "a/".into(),
            topic: "b".into(),
            topic_id: TopicId::METADATA,
            log_start: Offset(3),
            is_own: true,
        };
        let with_origin = RemoteSegment { origin: Some(origin), ..plain.clone() };
        let bytes = Record::Segment(plain.clone()).encode();
        for record in [Record::Segment(with_origin), Record::Abandon(plain)] {
            assert!(record.encode().starts_with(&bytes[..bytes.len() - 1]));
            assert_eq!(Record::decode(&record.encode()), Ok(Some(record)));
        }
    }

    #[test]
    fn other_types_are_skipped_and_impossible_segments_refused() {
        assert_eq!(Record::decode(&[1, 2, 0, 9, 9]), Ok(None));
        assert!(Record::decode(b"hello").is_err() && Record::decode(&[1, 0, 1]).is_err());
        let mut escaping = segment(&[(0, 0)]);
        escaping.partition.topic = "../other".into();
        for wrong in [escaping, segment(&[]), segment(&[(0, 5), (1, 0)])] {
            assert!(Record::decode(&Record::Segment(wrong).encode()).is_err());
        }
    }
}
