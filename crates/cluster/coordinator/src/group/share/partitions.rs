//! The partitions for which the share coordinator has, or may have, a group's state.
//!
//! A partition is recorded as initializing before its state is written, and a topic as deleting before its state is
//! deleted. So even after an interruption, the group knows of all state that exists, and every initialized partition
//! has its state.

use chronik_types::{Name, PartitionIndex, SortedMap, SortedSet, TopicId};

use crate::group::records::{Change, DeletingTopic, GroupKey, SharePartitionsValue, ShareTopic};
use crate::view::TopicView;

/// Topics with their names and some of their partitions.
type Topics = SortedMap<TopicId, (Name, SortedSet<PartitionIndex>)>;

/// The content of the group's `ShareGroupStatePartitionMetadata` record.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct SharePartitions {
    initializing: Topics,
    initialized: Topics,
    deleting: SortedMap<TopicId, Name>,
}

impl SharePartitions {
    pub(super) fn from_value(value: &SharePartitionsValue) -> SharePartitions {
        let topic = |topic: &ShareTopic| {
            (topic.topic_id, (topic.topic_name.clone(), topic.partitions.iter().copied().collect()))
        };
        SharePartitions {
            initializing: value.initializing.iter().map(topic).collect(),
            initialized: value.initialized.iter().map(topic).collect(),
            deleting: value.deleting.iter().map(|topic| (topic.topic_id, topic.topic_name.clone())).collect(),
        }
    }

    pub(in crate::group) fn change(&self, key: GroupKey) -> Change {
        let topics = |topics: &Topics| {
            let topics = topics.iter().map(|(id, (name, partitions))| ShareTopic {
                topic_id: *id,
                topic_name: name.clone(),
                partitions: partitions.iter().copied().collect(),
            });
            topics.collect()
        };
        let deleting =
            self.deleting.iter().map(|(id, name)| DeletingTopic { topic_id: *id, topic_name: name.clone() });
        let value = SharePartitionsValue {
            initializing: topics(&self.initializing),
            initialized: topics(&self.initialized),
            deleting: deleting.collect(),
        };
        Change::SharePartitions(key, Some(value))
    }

    /// The topics that may have state.
    pub(in crate::group) fn topics(&self) -> SortedSet<TopicId> {
        self.initializing.keys().chain(self.initialized.keys()).chain(self.deleting.keys()).copied().collect()
    }

    /// The number of partitions that have state, or are about to.
    pub(super) fn len(&self) -> usize {
        self.initializing
            .values()
            .chain(self.initialized.values())
            .map(|(_, partitions)| partitions.len())
            .sum()
    }

    /// The initialized partitions of a topic, sorted.
    pub(in crate::group) fn initialized(&self, topic: TopicId) -> impl Iterator<Item = PartitionIndex> {
        self.initialized.get(&topic).into_iter().flat_map(|(_, partitions)| partitions).copied()
    }

    /// Whether the group still has state for a deleted topic that had the same name and a different id.
    pub(in crate::group) fn had_other(&self, topic: &TopicView) -> bool {
        self.initialized.iter().any(|(id, (name, _))| *name == topic.name && *id != topic.id)
    }

    pub(in crate::group) fn is_initialized(&self, topic: TopicId, index: PartitionIndex) -> bool {
        self.initialized.get(&topic).is_some_and(|(_, partitions)| partitions.contains(&index))
    }

    pub(in crate::group) fn begin_initializing(&mut self, topic: &TopicView, index: PartitionIndex) {
        self.deleting.remove(&topic.id);
        if !self.is_initialized(topic.id, index) {
            self.initializing
                .entry(topic.id)
                .or_insert_with(|| (topic.name.clone(), SortedSet::new()))
                .1
                .insert(index);
        }
    }

    pub(super) fn end_initializing(&mut self, topic: TopicId, index: PartitionIndex) {
        let Some((name, partitions)) = self.initializing.get_mut(&topic) else { return };
        partitions.remove(&index);
        self.initialized.entry(topic).or_insert_with(|| (name.clone(), SortedSet::new())).1.insert(index);
        if partitions.is_empty() {
            self.initializing.remove(&topic);
        }
    }

    pub(in crate::group) fn begin_deleting(&mut self, topic: &TopicView) {
        self.initializing.remove(&topic.id);
        self.initialized.remove(&topic.id);
        self.deleting.insert(topic.id, topic.name.clone());
    }

    pub(super) fn end_deleting(&mut self, topic: TopicId) {
        self.deleting.remove(&topic);
    }

    pub(in crate::group) fn retain(&mut self, keep: impl Fn(TopicId) -> bool) {
        self.initializing.retain(|topic, _| keep(*topic));
        self.initialized.retain(|topic, _| keep(*topic));
        self.deleting.retain(|topic, _| keep(*topic));
    }
}
