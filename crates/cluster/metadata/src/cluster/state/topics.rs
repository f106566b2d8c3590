//! Topics.

use chronik_types::{PartitionIndex, TopicId};

use super::{Partition, Partitions};
use crate::records::Name;

/// A topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Name,
    /// Its partitions, by index.
    pub partitions: Partitions,
}

impl Topic {
    /// Whether clients see the topic marked as internal. `__remote_log_metadata` and the registry's topic are not
    /// marked.
    pub fn is_internal(&self) -> bool {
        crate::cluster::is_internal_topic(&self.name)
    }

    /// One of its partitions.
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(index)
    }
}
