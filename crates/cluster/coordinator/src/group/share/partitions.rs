//! The partitions for which the share coordinator has, or may have, a group's state.
//!
//! A partition is recorded as initializing before its state is written, and a topic as deleting before its state is
//! deleted. So even after an interruption, the group knows of all state that exists, and every initialized partition
//! has its state.

use chronik_types::{Name, PartitionIndex, SortedMap, SortedSet, TopicId};

use super::ShareGroup;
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
    /// The topics that did not exist while members subscribed to them, until they are initialized. Every record of such
    /// a topic was written after the members joined, so the group reads it from the beginning.
    pub(in crate::group) awaited: SortedSet<Name>,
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
            awaited: value.awaited.iter().cloned().collect(),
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
            awaited: self.awaited.iter().cloned().collect(),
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
            self.awaited.remove(name);
            self.initializing.remove(&topic);
        }
    }

    pub(in crate::group) fn begin_deleting(&mut self, topic: &TopicView) {
        self.initializing.remove(&topic.id);
        self.initialized.remove(&topic.id);
        self.awaited.remove(&topic.name);
        self.deleting.insert(topic.id, topic.name.clone());
    }

    pub(super) fn end_deleting(&mut self, topic: TopicId) {
        self.deleting.remove(&topic);
    }

    /// Drops the deleted topics, for which `keep` is false. Those that `group` subscribes to become awaited.
    pub(in crate::group) fn retain(&mut self, group: &ShareGroup, keep: impl Fn(TopicId) -> bool) {
        let gone = self.initializing.iter().chain(&self.initialized).filter(|(id, _)| !keep(**id));
        let gone: SortedSet<&Name> = gone.map(|(_, (name, _))| name).collect();
        self.awaited.extend(group.subscribed.names().filter(|name| gone.contains(name)).cloned());
        self.initializing.retain(|topic, _| keep(*topic));
        self.initialized.retain(|topic, _| keep(*topic));
        self.deleting.retain(|topic, _| keep(*topic));
    }
}
