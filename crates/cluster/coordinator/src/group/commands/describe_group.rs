//! DescribeGroups (`GroupMetadataManager.describeGroups`): describes classic groups, and groups that only have offsets.

use bytes::Bytes;
use chronik_types::Name;
use chronik_wire::messages::describe_groups_response::DescribedGroup;
use chronik_wire::messages::describe_groups_response::DescribedGroupMember;

use crate::group::GroupShard;
use crate::group::api::GroupError;
use crate::group::kind::Existing;
use crate::group::shard::{ClassicGroup, ClassicState};

impl<T> GroupShard<T> {
    pub(in crate::group) fn describe_group(&self, name: &Name) -> Result<DescribedGroup, GroupError> {
        if self.suspended.contains(name)
            && let Some(stored) = self.state().classic(name)
        {
            return Ok(described(&ClassicGroup::<T>::restore(stored)));
        }
        match self.existing(name) {
            Existing::Classic(group) => Ok(described(group)),
            Existing::Simple => {
                Ok(DescribedGroup { group_state: ClassicState::Empty.name().into(), ..Default::default() })
            }
            other => Err(other.is_not("classic", name)),
        }
    }
}

fn described<T>(group: &ClassicGroup<T>) -> DescribedGroup {
    let is_stable = group.state == ClassicState::Stable;
    let members = group.members.iter().map(|(id, member)| DescribedGroupMember {
        member_id: id.clone(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        member_metadata: if is_stable { member.metadata(group.protocol.as_ref()) } else { Bytes::new() },
        member_assignment: member.assignment.clone(),
    });
    DescribedGroup {
        group_state: group.state.name().into(),
        protocol_type: group.protocol_type.clone().unwrap_or_else(|| "".into()),
        protocol_data: match &group.protocol {
            Some(protocol) if is_stable => protocol.clone(),
            _ => "".into(),
        },
        members: members.collect(),
        ..Default::default()
    }
}
