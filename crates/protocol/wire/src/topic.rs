//! How a request names a topic: by name, or by id (KIP-516) in the newer versions of Produce and Fetch.

use chronik_types::Name;
use chronik_types::TopicId;
use chronik_types::codec::{DecodeError, Reader, Value, Writer};

/// A topic as the wire names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TopicKey {
    /// Produce up to version 12, Fetch up to version 12.
    Name(Name),
    /// Produce and Fetch from version 13.
    Id(TopicId),
}

impl TopicKey {
    /// Builds the key from a message that has both fields: the id if its version names topics `by_id`, otherwise the
    /// name.
    pub fn of(by_id: bool, name: &Name, id: TopicId) -> Self {
        if by_id { TopicKey::Id(id) } else { TopicKey::Name(name.clone()) }
    }

    #[inline]
    pub(crate) fn read(from: &mut Reader, by_id: bool) -> Result<Self, DecodeError> {
        if by_id {
            TopicId::read(from, "topic id").map(TopicKey::Id)
        } else {
            from.string("topic name").map(TopicKey::Name)
        }
    }

    pub(crate) fn write(&self, to: &mut Writer) {
        match self {
            TopicKey::Name(name) => name.write(to),
            TopicKey::Id(id) => id.write(to),
        }
    }

    /// Returns the topic name, or `None` if the key is an id.
    pub fn name(&self) -> Option<&str> {
        match self {
            TopicKey::Name(name) => Some(name),
            TopicKey::Id(_) => None,
        }
    }

    /// Returns the topic id, or `None` if the key is a name.
    pub fn id(&self) -> Option<TopicId> {
        match self {
            TopicKey::Name(_) => None,
            TopicKey::Id(id) => Some(*id),
        }
    }
}
