//! The durable state of a share partition (KIP-932), as its leader and the share coordinator exchange it.

use std::fmt;

use crate::{Millis, Name, Offset, PartitionIndex, TopicId, uuid_from_text};

/// Identifies a share partition: one share group's view of one partition. Displayed as the key by which its
/// coordinator is found, `group:topic id:partition`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SharePartitionKey {
    pub group: Name,
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

impl SharePartitionKey {
    /// Parses a coordinator key. The group id may contain colons, but must not be blank.
    pub fn parse(text: &str) -> Option<SharePartitionKey> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic) = rest.rsplit_once(':').filter(|(group, _)| !group.trim().is_empty())?;
        let topic = TopicId(uuid_from_text(topic)?);
        let partition = PartitionIndex(partition.parse().ok()?);
        Some(SharePartitionKey { group: group.into(), topic, partition })
    }
}

impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic, self.partition)
    }
}

/// The delivery state of a record. The discriminants are Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum DeliveryState {
    /// The record can be delivered.
    Available = 0,
    /// A member holds the record's lock.
    Acquired = 1,
    /// A member has accepted the record.
    Acknowledged = 2,
    /// The record is not delivered again, and its dead letter is being written (KIP-1191).
    Archiving = 3,
    /// The record is not delivered again.
    Archived = 4,
}

impl DeliveryState {
    /// Returns the state with this number.
    pub fn from_code(code: i8) -> Option<DeliveryState> {
        use DeliveryState::{Acknowledged, Acquired, Archived, Archiving, Available};
        [Available, Acquired, Acknowledged, Archiving, Archived].get(usize::try_from(code).ok()?).copied()
    }
}

/// Consecutive offsets that have the same delivery state and count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    pub state: DeliveryState,
    pub delivery_count: i16,
    /// The time before which available records are not delivered again; `Millis::NONE` if they have no such pause.
    /// Kafka has no such field.
    pub retry_at: Millis,
}

/// The prefix of the headers that a broker adds to a dead letter. A record's own headers with this prefix are not
/// copied, so that a producer cannot forge them.
pub const LETTER_HEADER_PREFIX: &str = "__dlq.errors.";

/// The header of a dead letter that has no copy of its record, although the group asks for one. Its value is the
/// reason: `too_large`, `unreadable` or `refused`. Kafka has no such header.
pub const COPY_OMITTED_HEADER: &str = "__dlq.errors.copy.omitted";

/// The header of a dead letter that has no copy of its record. Its value is the record's fingerprint, or `none` if the
/// record could not be read. A redrive uses it to check that the offset still holds the same record. Kafka has no such
/// header.
pub const FINGERPRINT_HEADER: &str = "__dlq.errors.fingerprint";

/// The header of a dead letter whose key the broker has generated, because the dead-letter topic is compacted and the
/// letter would otherwise have no key. Such a letter has an empty value instead of a null one. Kafka has no such
/// header.
pub const GENERATED_KEY_HEADER: &str = "__dlq.errors.key.generated";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_coordinator_key_is_parsed_from_its_end() {
        let text = "a:b:AAAAAAAAAAAAAAAAAAAAAQ:7";
        let key = SharePartitionKey::parse(text).unwrap();
        assert_eq!((&*key.group, key.topic, key.partition), ("a:b", TopicId::METADATA, PartitionIndex(7)));
        assert_eq!(key.to_string(), text);
        for wrong in ["", "g", "g:t:1", " :AAAAAAAAAAAAAAAAAAAAAQ:1", "g:AAAAAAAAAAAAAAAAAAAAAQ:x"] {
            assert_eq!(SharePartitionKey::parse(wrong), None, "{wrong}");
        }
    }
}
