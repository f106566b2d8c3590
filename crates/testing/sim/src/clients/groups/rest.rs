//! Checks that the coordinator describes a settled group as stable.

use chronik_types::SortedSet;
use chronik_wire::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, StreamsGroupDescribeRequest,
};

use super::{Group, Protocol};
use crate::client::Session;
use crate::clients::Clients;

impl Clients {
    /// Waits until the coordinator describes the group as stable, with the expected number of members.
    pub async fn await_stable(&self, group: &Group) {
        loop {
            self.does("describe the group");
            if let Some((mut session, _)) = self.find_group_coordinator(&group.name).await {
                let members = match group.protocol {
                    Protocol::Classic => classic(group, &mut session).await,
                    Protocol::Consumer => consumer(group, &mut session).await,
                    Protocol::Streams => streams(group, &mut session).await,
                };
                let slots = group.lock().slots.len();
                if group.is_converged() && members.is_some_and(|members| members.len() == slots) {
                    return;
                }
            }
            self.pause().await;
        }
    }
}

/// Returns the member ids of a classic group, or `None` unless it is stable.
async fn classic(group: &Group, session: &mut Session) -> Option<SortedSet<String>> {
    let request = DescribeGroupsRequest { groups: vec![group.id()], ..Default::default() };
    let response = session.call(5, &request).await.ok()?;
    let found = response.groups.first().filter(|found| &*found.group_state == "Stable")?;
    Some(found.members.iter().map(|member| member.member_id.to_string()).collect())
}

async fn consumer(group: &Group, session: &mut Session) -> Option<SortedSet<String>> {
    let request = ConsumerGroupDescribeRequest { group_ids: vec![group.id()], ..Default::default() };
    let response = session.call(1, &request).await.ok()?;
    let found = response.groups.first().filter(|found| &*found.group_state == "Stable")?;
    let owned = found.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    let count: usize = owned.map(|topic| topic.partitions.len()).sum();
    (count == group.partitions as usize)
        .then(|| found.members.iter().map(|member| member.member_id.to_string()).collect())
}

async fn streams(group: &Group, session: &mut Session) -> Option<SortedSet<String>> {
    let request = StreamsGroupDescribeRequest { group_ids: vec![group.id()], ..Default::default() };
    let response = session.call(1, &request).await.ok()?;
    let found = response.groups.first().filter(|found| &*found.group_state == "Stable")?;
    Some(found.members.iter().map(|member| member.member_id.to_string()).collect())
}
