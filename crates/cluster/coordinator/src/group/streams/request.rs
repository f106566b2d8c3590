//! Validates the fields of a StreamsGroupHeartbeat, and converts them to what the group keeps.

use chronik_types::{Name, SortedMap};
use chronik_wire::messages::streams_group_heartbeat_request::TaskOffset;

use super::layout::Layout;
use super::live::TaskOffsets;
use super::records::with_roles;
use super::{StreamsMember, TaskKey};
use crate::group::api::{GroupError, StreamsHeartbeat};
use crate::group::modern::{JOIN_EPOCH, Partitions, STATIC_LEAVE_EPOCH};
use crate::group::records::{ClientTag, Endpoint, StreamsMemberValue};

/// The maximum number of task offsets kept per member. They are only hints for the assignor, so the rest is dropped.
const TASK_OFFSETS_MAX: usize = 10_000;
/// The most client tags of a member. Kafka Streams itself allows five rack tags.
const CLIENT_TAGS_MAX: usize = 1000;

pub(super) fn invalid<T>(message: impl Into<Name>) -> Result<T, GroupError> {
    Err(GroupError::invalid(message))
}

/// Checks which fields are present (`throwIfStreamsGroupHeartbeatRequestIsInvalid`).
pub(super) fn check(request: &StreamsHeartbeat) -> Result<(), GroupError> {
    GroupError::check_filled(&[
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ])?;
    if request.client_tags.as_ref().is_some_and(|tags| tags.len() > CLIENT_TAGS_MAX) {
        return invalid(format!("ClientTags can't have more than {CLIENT_TAGS_MAX} entries."));
    }
    let lists = [
        ("Active", &request.active_tasks),
        ("Standby", &request.standby_tasks),
        ("Warmup", &request.warmup_tasks),
    ];
    match request.member_epoch {
        JOIN_EPOCH if request.rebalance_timeout_ms == -1 => invalid("A join needs RebalanceTimeoutMs."),
        JOIN_EPOCH => match lists.iter().find(|(_, tasks)| !tasks.as_ref().is_some_and(Vec::is_empty)) {
            Some((role, _)) => invalid(format!("A join needs an empty list of {role}Tasks.")),
            None if request.topology.is_none() => invalid("A join needs a Topology."),
            None => Ok(()),
        },
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => invalid("MemberEpoch -2 needs an InstanceId."),
        epoch @ ..STATIC_LEAVE_EPOCH => invalid(format!("MemberEpoch {epoch} is below -2.")),
        _ if lists.iter().any(|(_, tasks)| tasks.is_some() != request.active_tasks.is_some()) => {
            invalid("Send all three lists of tasks, or none.")
        }
        _ if request.topology.is_some() => invalid("Only a join may carry a Topology."),
        _ => Ok(()),
    }
}

/// Returns the tasks that the member reports owning, sorted; `None` if they have not changed.
pub(super) fn owned_tasks(request: &StreamsHeartbeat) -> Option<Partitions<TaskKey>> {
    let lists = [
        request.active_tasks.as_deref()?,
        request.standby_tasks.as_deref()?,
        request.warmup_tasks.as_deref()?,
    ];
    let mut owned = Partitions::new();
    for (role, tasks) in with_roles(lists).filter(|(_, tasks)| !tasks.partitions.is_empty()) {
        owned.entry((role, tasks.subtopology_id.clone())).or_default().extend(&tasks.partitions);
    }
    for partitions in owned.values_mut() {
        partitions.sort_unstable();
    }
    Some(owned)
}

/// Refuses reported tasks that the topology does not have. A task beyond the task count is accepted if it was assigned
/// to the member, which can happen when a source topic is replaced by a smaller one.
pub(super) fn check_tasks(
    owned: &Partitions<TaskKey>,
    member: &StreamsMember,
    layout: &Layout,
) -> Result<(), GroupError> {
    for (key @ (_, id), partitions) in owned {
        let Some(count) = layout.tasks.get(id).map(|tasks| tasks.count) else {
            return invalid(format!("The topology has no subtopology {id}."));
        };
        let mut beyond = partitions.iter().filter(|partition| !(0..count as i32).contains(&partition.0));
        if let Some(partition) = beyond.find(|partition| member.since(key, **partition).is_none()) {
            return invalid(format!("Subtopology {id} has no task {partition}: its task count is {count}."));
        }
    }
    Ok(())
}

/// Converts reported offsets, and drops those of unknown subtopologies.
pub(super) fn task_offsets(reported: &[TaskOffset], layout: &Layout) -> Result<TaskOffsets, GroupError> {
    let mut offsets = TaskOffsets::new();
    let known =
        reported.iter().filter_map(|task| Some((layout.tasks.get_key_value(&task.subtopology_id)?.0, task)));
    for (id, TaskOffset { partition, offset, .. }) in known.take(TASK_OFFSETS_MAX) {
        if offsets.insert((id.clone(), *partition), offset.0).is_some() {
            return invalid(format!("The offset of task {id}_{partition} is listed twice."));
        }
    }
    Ok(offsets)
}

/// Merges the request into the member's metadata. Fields that the request omits keep their values, except that a join
/// without an endpoint clears the endpoint.
pub(super) fn updated_metadata(
    before: &StreamsMemberValue,
    request: &StreamsHeartbeat,
) -> StreamsMemberValue {
    let tags = request.client_tags.as_ref().map(|tags| {
        let tags: SortedMap<&Name, &Name> = tags.iter().map(|tag| (&tag.key, &tag.value)).collect();
        tags.into_iter().map(|(key, value)| ClientTag { key: key.clone(), value: value.clone() }).collect()
    });
    let endpoint = request.user_endpoint.as_ref().map(|at| Endpoint { host: at.host.clone(), port: at.port });
    let timeout_ms = request.rebalance_timeout_ms;
    StreamsMemberValue {
        instance_id: request.instance_id.clone().or_else(|| before.instance_id.clone()),
        rack_id: request.rack_id.clone().or_else(|| before.rack_id.clone()),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        rebalance_timeout_ms: if timeout_ms == -1 { before.rebalance_timeout_ms } else { timeout_ms },
        topology_epoch: request.topology.as_ref().map_or(before.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.clone().unwrap_or_else(|| before.process_id.clone()),
        user_endpoint: if request.member_epoch == JOIN_EPOCH {
            endpoint
        } else {
            endpoint.or_else(|| before.user_endpoint.clone())
        },
        client_tags: tags.unwrap_or_else(|| before.client_tags.clone()),
    }
}

/// Whether a change of a member's metadata needs a new assignment.
pub(super) fn affects_assignment(before: &StreamsMemberValue, after: &StreamsMemberValue) -> bool {
    before.topology_epoch != after.topology_epoch
        || before.rack_id != after.rack_id
        || before.process_id != after.process_id
        || before.client_tags != after.client_tags
}
