//! The subscription and assignment formats of classic consumers (`ConsumerProtocolSubscription`,
//! `ConsumerProtocolAssignment`). Each is a version followed by non-flexible fields, and later versions only append
//! fields.

use bytes::Bytes;
use chronik_types::Name;
use chronik_types::PartitionIndex;
use chronik_types::codec::{Reader, Schema};

/// The part of a consumer's metadata that a broker uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// The version of the encoding.
    pub version: i16,
    /// The topics.
    pub topics: Vec<Name>,
    /// The partitions that the consumer owns, for cooperative rebalancing (v1).
    pub owned: Vec<(Name, Vec<PartitionIndex>)>,
    /// Its rack (v3).
    pub rack: Option<Name>,
}

mod embedded {
    include!(concat!(env!("OUT_DIR"), "/consumer_protocol.rs"));
}
use self::embedded::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition};

/// Topics, each with some of its partitions.
pub type ByTopic = Vec<(Name, Vec<PartitionIndex>)>;

/// Returns the version of a message and its fields up to `version_max`. Fields of later versions are ignored.
fn decode<T: Schema>(bytes: &[u8], version_max: i16) -> Option<(i16, T)> {
    let mut from = Reader::of_record(Bytes::copy_from_slice(bytes));
    let version = from.i16("version").ok()?;
    Some((version, T::read_at(&mut from, version.min(version_max)).ok()?))
}

/// Converts to pairs of topic and partitions. Null arrays count as empty.
fn by_topic(topics: Option<Vec<TopicPartition>>) -> ByTopic {
    topics.into_iter().flatten().map(|topic| (topic.topic, topic.partitions.unwrap_or_default())).collect()
}

fn embed(topics: &[(Name, Vec<PartitionIndex>)]) -> Option<Vec<TopicPartition>> {
    let topics = topics.iter().cloned();
    Some(topics.map(|(topic, partitions)| TopicPartition { topic, partitions: Some(partitions) }).collect())
}

/// Decodes a consumer's metadata. Returns `None` if it is invalid.
pub fn read(metadata: &[u8]) -> Option<Subscription> {
    let (version, it): (_, ConsumerProtocolSubscription) =
        decode(metadata, ConsumerProtocolSubscription::VERSION_MAX)?;
    Some(Subscription {
        version,
        topics: it.topics.unwrap_or_default(),
        owned: by_topic(it.owned_partitions),
        rack: it.rack_id,
    })
}

/// Decodes only the topics of a consumer's metadata, as Kafka's `ClassicGroup.computeSubscribedTopics` does: some
/// clients claim a version whose fields they do not write.
pub fn topics(metadata: &[u8]) -> Option<Vec<Name>> {
    decode::<ConsumerProtocolSubscription>(metadata, 0).map(|(_, it)| it.topics.unwrap_or_default())
}

/// Decodes the partitions of a consumer's assignment. Returns `None` if it is invalid.
pub fn read_assignment(assignment: &[u8]) -> Option<Vec<(Name, Vec<PartitionIndex>)>> {
    read_assignment_with_user_data(assignment).map(|(topics, _)| topics)
}

/// Decodes a consumer's assignment into its partitions and the assignor's user data.
pub fn read_assignment_with_user_data(assignment: &[u8]) -> Option<(ByTopic, Bytes)> {
    let (_, it): (_, ConsumerProtocolAssignment) =
        decode(assignment, ConsumerProtocolAssignment::VERSION_MAX)?;
    Some((by_topic(it.assigned_partitions), it.user_data.unwrap_or_default()))
}

/// Encodes an assignment without user data, in the version of the consumer's subscription.
pub fn write_assignment(version: i16, topics: &[(Name, Vec<PartitionIndex>)]) -> Bytes {
    let assignment = ConsumerProtocolAssignment { assigned_partitions: embed(topics), user_data: None };
    assignment.encode_versioned(version.clamp(0, ConsumerProtocolAssignment::VERSION_MAX))
}

/// Encodes a consumer's metadata at version 3, as a consumer would.
pub fn write(subscription: &Subscription) -> Bytes {
    let Subscription { topics, owned, rack, .. } = subscription.clone();
    ConsumerProtocolSubscription {
        topics: Some(topics),
        owned_partitions: embed(&owned),
        rack_id: rack,
        ..Default::default()
    }
    .encode_versioned(3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let owned = vec![(Name::from("a"), vec![PartitionIndex(1), PartitionIndex(2)])];
        let topics = vec!["a".into(), "b".into()];
        let subscription = Subscription { version: 3, topics, owned: owned.clone(), rack: Some("r".into()) };
        assert_eq!(read(&write(&subscription)), Some(subscription));
        assert_eq!(read_assignment(&write_assignment(1, &owned)), Some(owned));
    }

    #[test]
    fn topics_are_read_where_later_fields_are_missing() {
        // A version 1 subscription that lacks its owned partitions field.
        let short = b"\0\x01\0\0\0\x01\0\x01a\xff\xff\xff\xff";
        assert_eq!((read(short), topics(short)), (None, Some(vec!["a".into()])));
    }

    #[test]
    fn invalid_bytes_are_none_and_allocate_nothing() {
        for bytes in [&b""[..], b"\0\0\x7f\xff\xff\xff", b"\xff\xff\0\0\0\0", b"\0\0\0\0\0\x01\0\x05ab"] {
            assert_eq!(read(bytes), None);
        }
    }
}
