//! Converts between the common records of a group and a consumer group's encoding of them.

use chronik_types::{Name, PartitionIndex, SortedMap, TopicId};

use super::Consumer;
use crate::group::modern::{Current, Epochs, GroupEpoch, MemberState, Record};
use crate::group::records::{
    AssignedTopic, Change, CurrentValue, EpochValue, GroupKey, MemberKey, TargetValue,
};

pub(super) fn change(group: &Name, record: Record<Consumer>) -> Change {
    let key = || GroupKey { group: group.clone() };
    let of = |member| MemberKey { group: group.clone(), member };
    match record {
        Record::Epoch(value) => Change::Epoch(
            key(),
            value.map(|value| EpochValue { epoch: value.epoch, metadata_hash: value.metadata_hash }),
        ),
        Record::Member(id, value) => Change::Member(of(id), value),
        Record::TargetEpoch(value) => Change::TargetEpoch(key(), value),
        Record::Target(id, value) => Change::Target(of(id), value.map(TargetValue::new)),
        Record::Current(id, value) => Change::Current(of(id), value.as_ref().map(current_value)),
    }
}

pub(super) fn record(change: &Change) -> Option<Record<Consumer>> {
    let epoch =
        |value: &EpochValue| GroupEpoch { epoch: value.epoch, metadata_hash: value.metadata_hash, extra: () };
    Some(match change {
        Change::Epoch(_, value) => Record::Epoch(value.as_ref().map(epoch)),
        Change::Member(key, value) => Record::Member(key.member.clone(), value.clone()),
        Change::TargetEpoch(_, value) => Record::TargetEpoch(value.clone()),
        Change::Target(key, value) => {
            Record::Target(key.member.clone(), value.as_ref().map(TargetValue::partitions))
        }
        Change::Current(key, value) => Record::Current(key.member.clone(), value.as_ref().map(current)),
        _ => return None,
    })
}

fn current(value: &CurrentValue) -> Current<TopicId> {
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from_code(value.state),
        assigned: with_epochs(&value.assigned, value.member_epoch),
        pending_revocation: with_epochs(&value.pending_revocation, value.member_epoch),
    }
}

fn current_value(current: &Current<TopicId>) -> CurrentValue {
    CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.code(),
        assigned: assigned_topics(&current.assigned),
        pending_revocation: assigned_topics(&current.pending_revocation),
    }
}

fn with_epochs(topics: &[AssignedTopic], otherwise: i32) -> Epochs<TopicId> {
    let partitions = |topic: &AssignedTopic| {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        let epoch = |at: usize| epochs.get(at).copied().unwrap_or(otherwise);
        topic.partitions.iter().enumerate().map(|(at, partition)| (*partition, epoch(at))).collect()
    };
    topics.iter().map(|topic| (topic.topic_id, partitions(topic))).collect()
}

fn assigned_topics(topics: &Epochs<TopicId>) -> Vec<AssignedTopic> {
    let topic = |(topic_id, partitions): (&TopicId, &SortedMap<PartitionIndex, i32>)| AssignedTopic {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
    };
    topics.iter().map(topic).collect()
}
