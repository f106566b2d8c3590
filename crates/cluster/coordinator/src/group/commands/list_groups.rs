//! ListGroups (`GroupMetadataManager.listGroups`): lists this shard's groups, filtered by state and type, ignoring
//! case.

use chronik_types::Name;
use chronik_wire::messages::ListGroupsRequest;
use chronik_wire::messages::list_groups_response::ListedGroup;

use crate::group::GroupShard;
use crate::group::kind::Existing;
use crate::group::shard::ClassicState;

impl<T> GroupShard<T> {
    pub(in crate::group) fn list_groups(&self, request: &ListGroupsRequest) -> Vec<ListedGroup> {
        let is_asked = |filter: &[Name], value: &str| {
            // Kafka knows the state `NotReady` as `not_ready`.
            filter.is_empty() || filter.iter().any(|one| one.replace('_', "").eq_ignore_ascii_case(value))
        };
        let mut groups = self.all_groups();
        groups.retain(|group| {
            is_asked(&request.states_filter, &group.group_state)
                && is_asked(&request.types_filter, &group.group_type)
        });
        groups
    }

    /// Lists every group of the shard.
    pub fn all_groups(&self) -> Vec<ListedGroup> {
        let listed = |group_id: Name| {
            let (protocol_type, state, kind) = match self.existing(&group_id) {
                Existing::Missing | Existing::Simple => (None, ClassicState::Empty.name(), "classic"),
                Existing::Classic(group) => (group.protocol_type.clone(), group.state.name(), "classic"),
                Existing::Modern(group) => {
                    (Some(group.kind().name().into()), group.state_name(), group.kind().name())
                }
            };
            let protocol_type = protocol_type.unwrap_or_else(|| "".into());
            ListedGroup { group_id, protocol_type, group_state: state.into(), group_type: kind.into() }
        };
        self.group_ids().into_iter().map(listed).collect()
    }
}
