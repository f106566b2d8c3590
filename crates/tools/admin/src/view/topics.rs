//! The views of topics and of their partitions.

use super::{Cell, View};
use crate::{Partition, Topic};

/// Looks up a number that is not part of the metadata.
pub type Lookup<'a, T> = &'a dyn Fn(&T) -> Option<i64>;

pub fn list<'a>(
    topics: &'a [Topic],
    records: Lookup<'a, Topic>,
    bytes: Lookup<'a, Topic>,
) -> View<'a, Topic> {
    View::of(topics)
        .field("name", "Topic", Cell::Topic, |topic| &topic.name)
        .field("partitions", "Partitions", Cell::Count, |topic| topic.partitions.len())
        .field("replicationFactor", "Replicas", Cell::Count, Topic::replication_factor)
        .field("records", "Records", Cell::Count, records)
        .field("bytes", "Size", Cell::Bytes, bytes)
        .field("id", "Id", Cell::Code, |topic| topic.id.to_string())
        .json("internal", |topic| topic.is_internal)
}

/// Returns the view of a topic's partitions. `start` and `end` look up a partition's offsets.
pub fn partitions<'a>(
    topic: &'a Topic,
    start: Lookup<'a, Partition>,
    end: Lookup<'a, Partition>,
) -> View<'a, Partition> {
    View::of(&topic.partitions)
        .field("partition", "Partition", Cell::Id, |partition| partition.index)
        .field("leader", "Leader", Cell::Broker, |partition| partition.leader.map(|leader| leader.0))
        .field("leaderEpoch", "Epoch", Cell::Id, |partition| partition.leader_epoch)
        .field("replicas", "Replicas", Cell::Nodes, |partition| &partition.replicas)
        .field("isr", "ISR", Cell::Nodes, |partition| &partition.isr)
        .field("firstOffset", "First offset", Cell::Count, start)
        .field("endOffset", "End offset", Cell::Count, end)
        .json("offline", |partition| &partition.offline)
        .json("error", |partition| (!partition.error.is_none()).then(|| partition.error.name()))
}

impl Topic {
    /// Returns the lowest replica count of any partition, because a reassignment temporarily adds replicas.
    pub fn replication_factor(&self) -> usize {
        self.partitions.iter().map(crate::Partition::replication_factor).min().unwrap_or(0)
    }
}
