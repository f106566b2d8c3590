//! The committed offsets of one group.

use chronik_types::PartitionIndex;
use chronik_types::{Name, SortedMap};

use crate::group::records::OffsetValue;

/// Committed offsets by topic and partition. `GroupState` has no entry for a group without offsets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offsets(SortedMap<Name, SortedMap<PartitionIndex, OffsetValue>>);

impl Offsets {
    /// What was committed for a partition.
    pub fn get(&self, topic: &str, partition: PartitionIndex) -> Option<&OffsetValue> {
        self.0.get(topic)?.get(&partition)
    }

    /// Iterates over all offsets, by topic and partition.
    pub fn iter(&self) -> impl Iterator<Item = (&Name, PartitionIndex, &OffsetValue)> {
        self.0
            .iter()
            .flat_map(|(topic, of)| of.iter().map(move |(partition, value)| (topic, *partition, value)))
    }

    /// Iterates over the topics that have offsets.
    pub fn topics(&self) -> impl Iterator<Item = &Name> {
        self.0.keys()
    }

    /// Iterates over the offsets of one topic.
    pub fn of_topic(&self, topic: &str) -> impl Iterator<Item = (PartitionIndex, &OffsetValue)> {
        self.0.get(topic).into_iter().flatten().map(|(partition, value)| (*partition, value))
    }

    /// Returns the number of offsets.
    pub fn len(&self) -> usize {
        self.0.values().map(SortedMap::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn set(&mut self, topic: &Name, partition: PartitionIndex, value: OffsetValue) {
        if let Some(of) = self.0.get_mut(topic) {
            of.insert(partition, value);
        } else {
            self.0.insert(topic.clone(), SortedMap::from([(partition, value)]));
        }
    }

    pub(super) fn remove(&mut self, topic: &str, partition: PartitionIndex) {
        let Some(of) = self.0.get_mut(topic) else { return };
        of.remove(&partition);
        if of.is_empty() {
            self.0.remove(topic);
        }
    }
}
