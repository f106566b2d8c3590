//! OffsetDelete (`OffsetMetadataManager.deleteOffsets`): only for topics without subscribers in the group.
//!
//! A tombstone also deletes what open transactions have written for its partition.

use std::collections::BTreeSet;

use chronik_types::Name;
use chronik_types::{ErrorCode, PartitionIndex, TopicId};
use chronik_wire::messages::OffsetDeleteRequest;

use crate::group::GroupShard;
use crate::group::kind::{Existing, Subscriptions};
use crate::group::records::{Change, OffsetKey, OffsetValue};
use crate::group::shard::ClassicState;

impl<T> GroupShard<T> {
    pub(in crate::group) fn offset_delete(
        &mut self,
        request: &OffsetDeleteRequest,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let name = &request.group_id;
        self.check_offset_delete(name)?;
        let mut errors = Vec::new();
        let mut deleted = BTreeSet::new();
        let pending = self.pending_partitions(name);
        let partitions = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |each| (&topic.name, &each.partition_index)));
        let is_subscribed = self.subscriptions(name);
        for (topic, partition) in partitions {
            if is_subscribed(topic) {
                errors.push(ErrorCode::GroupSubscribedToTopic);
                continue;
            }
            errors.push(ErrorCode::None);
            let committed = self.state().offsets(name).and_then(|offsets| offsets.get(topic, *partition));
            if committed.is_some() || pending.contains(&(topic.clone(), *partition)) {
                deleted.insert((topic, *partition));
            }
        }
        drop(is_subscribed);
        self.write_many(
            deleted.into_iter().map(|(topic, partition)| tombstone(name, topic, partition)).collect(),
        );
        Ok(errors)
    }

    fn check_offset_delete(&self, name: &Name) -> Result<(), ErrorCode> {
        if name.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        match self.existing(name) {
            Existing::Modern(group) if group.kind().commits_offsets() => Ok(()),
            Existing::Classic(group)
                if group.state == ClassicState::Empty || group.has_consumer_protocol() =>
            {
                Ok(())
            }
            Existing::Classic(_) => Err(ErrorCode::NonEmptyGroup),
            Existing::Simple | Existing::Missing if self.has_offsets(name) => Ok(()),
            _ => Err(ErrorCode::GroupIdNotFound),
        }
    }

    pub(super) fn subscriptions(&self, name: &Name) -> Subscriptions<'_> {
        if let Some(group) = self.state().modern(name) {
            return group.subscriptions();
        }
        let group = self.classic.get(name).filter(|group| group.state != ClassicState::Empty);
        Box::new(move |topic| group.is_some_and(|group| group.is_subscribed_to(topic)))
    }

    /// Deletes all groups' offsets for deleted topics. Offsets of a newer topic with the same name are kept.
    pub fn topics_deleted(&mut self, topics: &[(TopicId, Name)]) {
        self.forget_share_topics(topics);
        // Offsets written by older brokers have no topic id.
        let is_in =
            |id: &TopicId, value: &OffsetValue| value.topic_id == *id || value.topic_id == TopicId::ZERO;
        let mut changes = Vec::new();
        for (id, topic) in topics {
            for (group, offsets) in self.state().groups_with_offsets() {
                let of = offsets.of_topic(topic).filter(|(_, value)| is_in(id, value));
                changes.extend(of.map(|(partition, _)| tombstone(group, topic, partition)));
            }
            let pending =
                self.pending_offsets().filter(|(key, value)| key.topic == *topic && is_in(id, value));
            changes.extend(pending.map(|(key, _)| Change::Offset(key.clone(), None)));
        }
        self.write_many(changes);
    }
}

pub(super) fn tombstone(group: &Name, topic: &Name, partition: PartitionIndex) -> Change {
    Change::Offset(OffsetKey { group: group.clone(), topic: topic.clone(), partition }, None)
}
