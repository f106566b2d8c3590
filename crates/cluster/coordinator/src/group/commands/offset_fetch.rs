//! OffsetFetch (`OffsetMetadataManager.fetchOffsets`): returns a group's committed offsets. An unknown group has none.
//! An offset that was committed for a topic of the same name but another id is treated as missing.

use chronik_types::{ErrorCode, Offset, PartitionIndex, TopicId};
use chronik_types::{Name, SortedSet};
use chronik_wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use chronik_wire::messages::offset_fetch_response::{
    OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};

use super::offset_commit::stale;
use crate::group::GroupShard;
use crate::group::api::OffsetFetch;
use crate::group::modern::{Group, Policy};
use crate::group::records::OffsetValue;
use crate::view::EventContext;

impl<T> GroupShard<T> {
    pub(in crate::group) fn offset_fetch(
        &self,
        at: &EventContext<'_>,
        request: &OffsetFetch,
    ) -> Result<Vec<OffsetFetchResponseTopics>, ErrorCode> {
        // Members of classic groups need not identify themselves.
        let modern = self.state().modern(&request.group.group_id);
        modern.map_or(Ok(()), |group| group.check_fetch(&request.group)).map(|()| self.fetch(at, request))
    }

    fn fetch(&self, at: &EventContext<'_>, request: &OffsetFetch) -> Vec<OffsetFetchResponseTopics> {
        let group = &request.group.group_id;
        let offsets = self.state().offsets(group);
        let pending = if request.require_stable { self.pending_partitions(group) } else { SortedSet::new() };
        let answer = |topic: &Name, index, value: Option<&OffsetValue>| {
            // A transaction is about to commit another offset, and the client wants to wait for it (KIP-447).
            if pending.contains(&(topic.clone(), index)) {
                return no_offset(index, ErrorCode::UnstableOffsetCommit);
            }
            value.map_or_else(|| no_offset(index, ErrorCode::None), |value| committed(index, value))
        };
        let Some(topics) = &request.group.topics else {
            let mut all: Vec<OffsetFetchResponseTopics> = Vec::new();
            for (name, index, value) in offsets.into_iter().flat_map(|offsets| offsets.iter()) {
                let topic_id = at.view.topic(name).map_or(TopicId::ZERO, |topic| topic.id);
                if is_for_other_topic(value, topic_id) {
                    continue;
                }
                let partition = answer(name, index, Some(value));
                match all.last_mut().filter(|last| last.name == *name) {
                    Some(last) => last.partitions.push(partition),
                    None => all.push(OffsetFetchResponseTopics {
                        name: name.clone(),
                        topic_id,
                        partitions: vec![partition],
                    }),
                }
            }
            return all;
        };
        let answers = topics.iter().map(|OffsetFetchRequestTopics { name, topic_id, partition_indexes }| {
            let partitions = partition_indexes.iter().map(|&index| {
                let value = offsets.and_then(|offsets| offsets.get(name, index));
                answer(name, index, value.filter(|value| !is_for_other_topic(value, *topic_id)))
            });
            OffsetFetchResponseTopics {
                name: name.clone(),
                topic_id: *topic_id,
                partitions: partitions.collect(),
            }
        });
        answers.collect()
    }
}

/// Checks the member id and epoch of an OffsetFetch for a group that is not a classic one
/// (`ConsumerGroup.validateOffsetFetch`).
pub(in crate::group) fn check_member_fetch<P: Policy>(
    group: &Group<P>,
    request: &OffsetFetchRequestGroup,
) -> Result<(), ErrorCode> {
    // Kafka answers as for an unknown group, which has no offsets.
    if !P::KIND.commits_offsets() {
        return Ok(());
    }
    let Some(id) = &request.member_id else {
        return if request.member_epoch < 0 { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
    };
    let member = group.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
    if member.epoch == request.member_epoch { Ok(()) } else { Err(stale(member)) }
}

/// Whether the offset was committed for a topic with another id. False if either id is unknown.
fn is_for_other_topic(value: &OffsetValue, topic: TopicId) -> bool {
    value.topic_id != TopicId::ZERO && topic != TopicId::ZERO && value.topic_id != topic
}

fn committed(partition_index: PartitionIndex, value: &OffsetValue) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: value.offset,
        committed_leader_epoch: value.leader_epoch,
        metadata: Some(value.metadata.clone()),
        error_code: ErrorCode::None,
    }
}

/// Returns the OffsetFetch answer for a partition that has no committed offset or has an error.
pub fn no_offset(partition_index: PartitionIndex, error_code: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: Offset::NONE,
        error_code,
        ..Default::default()
    }
}
