//! ShareGroupDescribe (77), and the partitions that DescribeShareGroupOffsets (90) reports. Topics that are gone are
//! left out.

use chronik_types::{ErrorCode, Name, PartitionIndex};
use chronik_wire::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};

use crate::group::GroupShard;
use crate::group::api::GroupError;
use crate::group::modern::Policy;
use crate::group::share::{Share, ShareMember};
use crate::view::{EventContext, TopicView};

impl<T> GroupShard<T> {
    pub(in crate::group) fn describe_share_group(
        &self,
        at: &EventContext<'_>,
        name: &Name,
    ) -> Result<DescribedGroup, GroupError> {
        if name.is_empty() {
            return Err(ErrorCode::InvalidGroupId.into());
        }
        self.group::<Share>(name).map(|group| DescribedGroup {
            group_state: Share::state_name(group).into(),
            group_epoch: group.epoch,
            assignment_epoch: group.target_epoch,
            assignor_name: "simple".into(),
            members: group.members.iter().map(|(id, member)| described(at, id, member)).collect(),
            ..Default::default()
        })
    }

    /// Returns the group's initialized partitions. As in Kafka, an unknown group has none.
    pub(in crate::group) fn list_share_partitions(
        &self,
        at: &EventContext<'_>,
        name: &Name,
    ) -> Vec<(TopicView, Vec<PartitionIndex>)> {
        let Some(known) = self.state().share.get(name).map(|group| &group.own.partitions) else {
            return Vec::new();
        };
        let existing = known.topics().into_iter().filter_map(|id| at.view.topic_by_id(id));
        // After a recovery from older metadata, a topic may have fewer partitions than the group has initialized.
        let topics = existing.map(|topic| {
            let partitions: Vec<_> = known.initialized(topic.id).filter(|index| topic.has(*index)).collect();
            (topic, partitions)
        });
        topics.filter(|(_, partitions)| !partitions.is_empty()).collect()
    }
}

fn described(at: &EventContext<'_>, id: &Name, member: &ShareMember) -> Member {
    let topics = member.partitions().into_iter().filter_map(|(topic_id, partitions)| {
        Some(TopicPartitions { topic_id, topic_name: at.view.topic_by_id(topic_id)?.name, partitions })
    });
    let metadata = &member.metadata;
    Member {
        member_id: id.clone(),
        rack_id: metadata.rack_id.clone(),
        member_epoch: member.epoch,
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        subscribed_topic_names: metadata.subscribed_topic_names.clone(),
        assignment: Assignment { topic_partitions: topics.collect() },
    }
}
