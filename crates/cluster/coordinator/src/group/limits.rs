//! The limits on what one request can make a group shard do and store.
//!
//! [`screen`] runs before the shard's lock is taken. It refuses only requests that no real client sends: those with
//! more entries than [`View::entries_max`], or with more bytes than could ever be written.

use bytes::Bytes;
use chronik_types::{ErrorCode, Name};
use chronik_wire::messages::streams_group_heartbeat_request::{Subtopology, TaskIds};

use super::api::{GroupError, GroupReply, GroupRequest, JoinGroup, OffsetCommit};
use super::shard::{CONSUMER, join_error};
use super::subscription;
use crate::view::View;

/// The maximum number of protocols that a classic member may offer. Clients offer up to five.
const PROTOCOLS_MAX: usize = 20;
/// The size limits for the protocol metadata of one classic member and of a whole group, as multiples of the maximum
/// batch size. They can exceed one batch because only the selected protocol's metadata is stored.
const MEMBER_BATCHES_MAX: usize = 4;
pub(super) const GROUP_BATCHES_MAX: usize = 16;
/// The maximum size of the metadata in one offset commit. If the maximum batch size is larger, that applies instead.
const COMMIT_METADATA_BYTES_MAX: usize = 16 << 20;
/// The number of records per member: its metadata, its target assignment and its current assignment.
pub(super) const MEMBER_RECORDS: usize = 3;
/// A group's id is repeated in the key of each of its records. If the id is longer than this, all its copies together
/// may take at most [`KEY_BYTES_MAX`].
const SHORT_ID_BYTES: usize = 256;
const KEY_BYTES_MAX: usize = 4 << 20;

/// Whether the id of a group or a member is short enough to be repeated in the keys of `records` records.
pub(super) fn keys_fit(id: &str, records: impl FnOnce() -> usize) -> bool {
    id.len() <= SHORT_ID_BYTES || id.len().saturating_mul(records()) <= KEY_BYTES_MAX
}

/// The error for a share group that [`keys_fit`] refuses.
pub(super) fn id_too_long() -> GroupError {
    GroupError::invalid(format!(
        "The GroupId is too long for so many partitions. Use at most {SHORT_ID_BYTES} bytes."
    ))
}

/// Refuses a request that is too large. Also copies the bytes that the shard will keep, so that they do not keep the
/// request's whole buffer alive.
pub(super) fn screen(
    request: &mut GroupRequest,
    view: &dyn View,
    batch_bytes_max: usize,
) -> Result<(), GroupReply> {
    let entries = entries(request);
    let max = view.entries_max();
    if entries > max {
        let message = format!("The request lists {entries} topics and partitions. This cluster takes {max}.");
        let error = GroupError::invalid(message);
        return Err(match request {
            GroupRequest::ConsumerHeartbeat(_) => GroupReply::ConsumerHeartbeat(Err(error)),
            GroupRequest::ShareHeartbeat(_) => GroupReply::ShareHeartbeat(Err(error)),
            GroupRequest::StreamsHeartbeat(_) => GroupReply::StreamsHeartbeat(Err(error)),
            GroupRequest::AlterShareOffsets(_) => GroupReply::AlterShareOffsets(Err(error)),
            GroupRequest::DeleteShareOffsets(_) => GroupReply::DeleteShareOffsets(Err(error)),
            GroupRequest::OffsetCommit(_) => GroupReply::Refused(ErrorCode::InvalidCommitOffsetSize),
            _ => GroupReply::Refused(error.code),
        });
    }
    match request {
        GroupRequest::JoinGroup(request) if is_too_large(request, max, batch_bytes_max) => {
            return Err(GroupReply::JoinGroup(join_error(
                ErrorCode::InvalidRequest,
                request.member_id.clone(),
            )));
        }
        GroupRequest::OffsetCommit(request)
            if metadata_bytes(request) > COMMIT_METADATA_BYTES_MAX.max(batch_bytes_max) =>
        {
            return Err(GroupReply::Refused(ErrorCode::InvalidCommitOffsetSize));
        }
        GroupRequest::JoinGroup(request) => {
            request.body.protocols.iter_mut().for_each(|protocol| detach(&mut protocol.metadata));
        }
        GroupRequest::SyncGroup(request) => {
            request.assignments.iter_mut().for_each(|member| detach(&mut member.assignment));
        }
        GroupRequest::ConsumerHeartbeat(request) => sort(&mut request.body.subscribed_topic_names),
        GroupRequest::ShareHeartbeat(request) => sort(&mut request.body.subscribed_topic_names),
        _ => {}
    }
    Ok(())
}

/// Counts the list entries of the request that the shard would have to iterate over.
fn entries(request: &GroupRequest) -> usize {
    fn nested<T>(topics: &[T], partitions: impl Fn(&T) -> usize) -> usize {
        topics.len() + topics.iter().map(partitions).sum::<usize>()
    }
    fn list<T>(list: Option<&Vec<T>>) -> &[T] {
        list.map_or(&[], Vec::as_slice)
    }
    match request {
        GroupRequest::SyncGroup(request) => request.assignments.len(),
        GroupRequest::LeaveGroup(request) => request.members.len(),
        GroupRequest::ListGroups(request) => request.states_filter.len() + request.types_filter.len(),
        GroupRequest::OffsetCommit(request) => nested(&request.topics, |topic| topic.partitions.len()),
        GroupRequest::OffsetDelete(request) => nested(&request.topics, |topic| topic.partitions.len()),
        GroupRequest::OffsetFetch(request) => {
            nested(list(request.group.topics.as_ref()), |topic| topic.partition_indexes.len())
        }
        GroupRequest::ConsumerHeartbeat(request) => {
            let owned = nested(list(request.topic_partitions.as_ref()), |topic| topic.partitions.len());
            owned.max(list(request.subscribed_topic_names.as_ref()).len())
        }
        GroupRequest::ShareHeartbeat(request) => list(request.subscribed_topic_names.as_ref()).len(),
        GroupRequest::AlterShareOffsets(request) => nested(&request.topics, |topic| topic.partitions.len()),
        GroupRequest::DeleteShareOffsets(request) => request.topics.len(),
        GroupRequest::StreamsHeartbeat(request) => {
            let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
            let tasks = tasks.map(|tasks| nested(list(tasks.as_ref()), |ids: &TaskIds| ids.partitions.len()));
            let offsets =
                [&request.task_offsets, &request.task_end_offsets].map(|of| list(of.as_ref()).len());
            let subtopologies = request.topology.as_ref().map(|topology| &topology.subtopologies);
            let topology = [names_in, settings_in].map(|count| nested(list(subtopologies), count));
            tasks.into_iter().chain(offsets).chain(topology).max().unwrap_or(0)
        }
        _ => 0,
    }
}

/// Counts the topics of a subtopology, and its references to them.
fn names_in(of: &Subtopology) -> usize {
    let copartitioned = of.copartition_groups.iter().map(|group| {
        let indexes = [&group.source_topics, &group.source_topic_regex, &group.repartition_source_topics];
        indexes.map(Vec::len).iter().sum::<usize>().max(1)
    });
    let named = [&of.source_topics, &of.source_topic_regex, &of.repartition_sink_topics].map(Vec::len);
    let internal = [&of.state_changelog_topics, &of.repartition_source_topics].map(Vec::len);
    copartitioned.chain(named).chain(internal).sum()
}

/// Counts the settings of a subtopology's internal topics.
fn settings_in(of: &Subtopology) -> usize {
    let internal = of.state_changelog_topics.iter().chain(&of.repartition_source_topics);
    internal.map(|topic| topic.topic_configs.len()).sum()
}

fn is_too_large(request: &JoinGroup, topics_max: usize, batch_bytes_max: usize) -> bool {
    let all = || request.protocols.iter().map(|protocol| &protocol.metadata);
    let has_too_many = |metadata: &Bytes| {
        metadata.len() > topics_max
            && subscription::topics(metadata).is_some_and(|topics| topics.len() > topics_max)
    };
    request.protocols.len() > PROTOCOLS_MAX
        || all().map(Bytes::len).sum::<usize>() > batch_bytes_max.saturating_mul(MEMBER_BATCHES_MAX)
        || (*request.protocol_type == *CONSUMER && all().any(has_too_many))
}

fn metadata_bytes(request: &OffsetCommit) -> usize {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| partition.committed_metadata.as_deref()).map(str::len).sum()
}

fn detach(bytes: &mut Bytes) {
    *bytes = Bytes::copy_from_slice(bytes);
}

/// Sorts a subscription's topics before the lock is taken, so that sorting them again under the lock takes only one
/// pass.
fn sort(names: &mut Option<Vec<Name>>) {
    if let Some(names) = names {
        names.sort_unstable();
    }
}
