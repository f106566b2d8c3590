//! The records of `__consumer_offsets`, in Kafka's encoding.
//!
//! A key starts with its record type, and a value with its version. A null value (tombstone) deletes the key.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use chronik_types::codec::{DecodeError, Reader, Schema};
use chronik_types::{Name, PartitionIndex, SortedMap, TopicId};

use crate::internal::encoded::{Encoded, encode_key};

include!(concat!(env!("OUT_DIR"), "/groups.rs"));

mod streams {
    include!(concat!(env!("OUT_DIR"), "/streams_groups.rs"));
}
pub use streams::*;

macro_rules! changes {
    ($($(#[$doc:meta])* $variant:ident($key:ident, $value:ty) = $kind:literal;)*) => {
        /// One record of the group coordinator: a key and its new value, or `None` for a tombstone.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Change {
            $($(#[$doc])* $variant($key, Option<$value>),)*
        }

        /// The type, the name and the newest value version of every kind of record that can be read.
        pub const RECORD_TYPES: &[(i16, &str, i16)] =
            &[(LEGACY_OFFSET, "LegacyOffset", 0), $(($kind, stringify!($variant), <$value>::VERSION_MAX),)*];

        impl Change {
            /// The record that carries this change, in the version that Kafka writes.
            pub fn encode(&self) -> Encoded {
                self.encode_as(self.version())
            }

            /// Returns the id of the group that the record belongs to.
            pub fn group(&self) -> &Name {
                match self {
                    $(Change::$variant(key, _) => &key.group,)*
                }
            }

            /// Kafka's number for the type of record.
            pub fn record_type(&self) -> i16 {
                match self {
                    $(Change::$variant(..) => $kind,)*
                }
            }

            pub fn is_tombstone(&self) -> bool {
                matches!(self, $(Change::$variant(_, None))|*)
            }

            /// The tombstone of the record's key.
            pub fn tombstone(&self) -> Change {
                match self {
                    $(Change::$variant(key, _) => Change::$variant(key.clone(), None),)*
                }
            }

            fn encode_as(&self, version: i16) -> Encoded {
                match self {
                    $(Change::$variant(key, value) => Encoded {
                        key: encode_key($kind, key),
                        value: value.as_ref().map(|value| value.encode_versioned(version)),
                    },)*
                }
            }

            /// Reads a record; `None` for an unknown kind, which Kafka skips with a warning.
            ///
            /// # Errors
            /// The key or value is malformed, or the value's version is too new.
            pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Change>, DecodeError> {
                let mut from = Reader::of_record(key.clone());
                let kind = from.i16("record type")?;
                match if kind == LEGACY_OFFSET { OFFSET } else { kind } {
                    $($kind => {
                        let key = $key::read_at(&mut from, 0)?;
                        let value = value.cloned().map(<$value>::decode_versioned).transpose()?;
                        Ok(Some(Change::$variant(key, value)))
                    })*
                    _ => Ok(None),
                }
            }
        }
    };
}

/// The record type of offset commits.
const OFFSET: i16 = 1;
/// The record type that brokers before 0.9 used for offset commits.
const LEGACY_OFFSET: i16 = 0;

changes! {
    /// A committed offset.
    Offset(OffsetKey, OffsetValue) = 1;
    /// A classic group's generation.
    Group(GroupKey, GroupValue) = 2;
    /// A consumer group's epoch.
    Epoch(GroupKey, EpochValue) = 3;
    /// The topics of a consumer group, as older brokers kept them.
    PartitionMetadata(GroupKey, PartitionMetadataValue) = 4;
    /// A member of a consumer group.
    Member(MemberKey, MemberValue) = 5;
    /// The epoch of a consumer group's target assignment.
    TargetEpoch(GroupKey, TargetEpochValue) = 6;
    /// A member's target assignment.
    Target(MemberKey, TargetValue) = 7;
    /// A member's current assignment.
    Current(MemberKey, CurrentValue) = 8;
    /// A member of a share group.
    ShareMember(MemberKey, ShareMemberValue) = 10;
    /// A share group's epoch.
    ShareEpoch(GroupKey, ShareEpochValue) = 11;
    /// The epoch of a share group's target assignment.
    ShareTargetEpoch(GroupKey, TargetEpochValue) = 12;
    /// The target assignment of a share group's member.
    ShareTarget(MemberKey, TargetValue) = 13;
    /// The current assignment of a share group's member.
    ShareCurrent(MemberKey, ShareCurrentValue) = 14;
    /// The partitions for which a share group has state.
    SharePartitions(GroupKey, SharePartitionsValue) = 15;
    /// The topics that a regex matches.
    Pattern(PatternKey, PatternValue) = 16;
    /// A streams group's epoch.
    StreamsEpoch(GroupKey, StreamsEpochValue) = 17;
    /// A member of a streams group.
    StreamsMember(MemberKey, StreamsMemberValue) = 19;
    /// The epoch of a streams group's target assignment.
    StreamsTargetEpoch(GroupKey, TargetEpochValue) = 20;
    /// A member's target tasks.
    StreamsTarget(MemberKey, StreamsTargetValue) = 21;
    /// A member's current tasks.
    StreamsCurrent(MemberKey, StreamsCurrentValue) = 22;
    /// A streams group's topology.
    StreamsTopology(GroupKey, TopologyValue) = 23;
}

impl Change {
    /// The version that the value is written in: what Kafka writes.
    fn version(&self) -> i16 {
        match self {
            Change::Offset(_, Some(value)) if value.expire_timestamp >= 0 => 1,
            Change::Offset(..) => 4,
            Change::Group(..) => 3,
            _ => 0,
        }
    }
}

impl TargetValue {
    pub fn new(target: SortedMap<TopicId, Vec<PartitionIndex>>) -> TargetValue {
        let topics = target.into_iter().map(|(topic_id, partitions)| TargetTopic { topic_id, partitions });
        TargetValue { topics: topics.collect() }
    }

    pub fn partitions(&self) -> SortedMap<TopicId, Vec<PartitionIndex>> {
        self.topics.iter().map(|topic| (topic.topic_id, topic.partitions.clone())).collect()
    }
}

impl Subtopology {
    /// The topics that the subtopology reads.
    pub fn inputs(&self) -> impl Iterator<Item = &Name> {
        self.source_topics.iter().chain(self.repartition_source_topics.iter().map(|topic| &topic.name))
    }

    /// The topics of a copartition group. Indexes that are out of range are skipped.
    pub fn copartitioned<'a>(&'a self, group: &'a CopartitionGroup) -> impl Iterator<Item = &'a Name> {
        let at = |index: &i16| usize::try_from(*index).ok();
        let sources = group.source_topics.iter().filter_map(move |index| self.source_topics.get(at(index)?));
        let repartition = group.repartition_source_topics.iter();
        sources.chain(
            repartition.filter_map(move |index| Some(&self.repartition_source_topics.get(at(index)?)?.name)),
        )
    }
}
