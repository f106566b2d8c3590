//! DescribeGroups (`GroupMetadataManager.describeGroups`): classic groups, simple ones (that only commit) included.

use bytes::Bytes;
use chronik_types::ErrorCode;
use chronik_types::Name;

use crate::group::GroupShard;
use crate::group::replies::{DescribedGroup, DescribedMember, GroupError, GroupReply};
use crate::group::shard::{ClassicGroup, ClassicState};

impl<T> GroupShard<T> {
    pub(in crate::group) fn describe_group(&mut self, name: &Name, token: T) {
        let described = self.describe(name);
        self.reply(token, GroupReply::DescribeGroup(described));
    }

    fn describe(&self, name: &Name) -> Result<DescribedGroup, GroupError> {
        let not_found = |why: &str| {
            Err(GroupError::with_message(ErrorCode::GroupIdNotFound, format!("Group {name} {why}.")))
        };
        if self.state().consumer(name).is_some() {
            return not_found("is not a classic group");
        }
        match self.classic.get(name) {
            Some(group) => Ok(described(group)),
            None if self.state().offsets(name).is_some() => Ok(DescribedGroup {
                state: ClassicState::Empty.name(),
                protocol_type: "".into(),
                protocol: "".into(),
                members: Vec::new(),
            }),
            None => not_found("not found"),
        }
    }
}

fn described<T>(group: &ClassicGroup<T>) -> DescribedGroup {
    let is_stable = group.state == ClassicState::Stable;
    let members = group.members.iter().map(|(id, member)| DescribedMember {
        member_id: id.clone(),
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        metadata: if is_stable { member.metadata(group.protocol.as_ref()) } else { Bytes::new() },
        assignment: member.assignment.clone(),
    });
    DescribedGroup {
        state: group.state.name(),
        protocol_type: group.protocol_type.clone().unwrap_or_else(|| "".into()),
        protocol: group.protocol.clone().filter(|_| is_stable).unwrap_or_else(|| "".into()),
        members: members.collect(),
    }
}
