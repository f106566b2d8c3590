//! Deletions of users' data, past and pending (docs/design/deleting.md).

use chronik_types::permit::{self, Deletion};
use chronik_types::{Millis, Name, Offset, PartitionIndex, TopicId};

crate::field::messages! {
    /// What a deletion takes from its topic.
    #[derive(PartialOrd, Ord)]
    pub enum Extent {
        Everything = 0,
        /// The records from `start` up to `end`.
        Offsets { partition: PartitionIndex, start: Offset, end: Offset } = 1,
        /// Rows of the topic's table.
        Rows(count: u64) = 2,
        /// The position of a group.
        Group(name: Name) = 3,
    }

    /// One deletion.
    #[derive(PartialOrd, Ord)]
    pub struct Entry {
        /// Empty if only the id is known.
        pub topic: Name,
        /// Zero if only the name is known.
        pub topic_id: TopicId,
        /// The label of `chronik_deletions_total`.
        pub reason: Name,
        pub extent: Extent,
    }

    /// What a broker would delete if its metadata were confirmed.
    #[derive(Default)]
    pub struct Pending {
        pub deletions: Vec<Entry>,
        /// A sentence for each deleter that cannot tell yet.
        pub unknown: Vec<String>,
    }
}

/// Deletions with their times, oldest first.
pub type History = Vec<(Millis, Entry)>;

impl From<Deletion> for Entry {
    fn from(Deletion { reason, topic, topic_id, extent }: Deletion) -> Entry {
        let extent = match extent {
            permit::Extent::Everything => Extent::Everything,
            permit::Extent::Offsets(partition, offsets) => {
                Extent::Offsets { partition, start: offsets.start, end: offsets.end }
            }
            permit::Extent::Rows(count) => Extent::Rows(count),
            permit::Extent::Group(name) => Extent::Group(name),
        };
        Entry { topic, topic_id, reason: reason.name().into(), extent }
    }
}

impl Pending {
    /// Adds the answer of another part.
    pub fn append(&mut self, other: Pending) {
        self.deletions.extend(other.deletions);
        self.unknown.extend(other.unknown);
    }

    /// Adds deletions.
    pub fn add(&mut self, deletions: impl IntoIterator<Item = Deletion>) {
        self.deletions.extend(deletions.into_iter().map(Entry::from));
    }
}
