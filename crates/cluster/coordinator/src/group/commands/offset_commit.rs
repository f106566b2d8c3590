//! OffsetCommit (`OffsetMetadataManager.commitOffset`): from a member in its generation or epoch, or from any client
//! while the group is empty. Committing keeps a classic member's session alive.
//!
//! In a transaction (TxnOffsetCommit), clients need not identify themselves, and may commit during a rebalance. Before
//! v6, a stale epoch or an epoch for an unknown group gets ILLEGAL_GENERATION. The offsets take effect only with the
//! transaction's commit marker.
//!
//! A commit is written as one batch. A non-transactional commit of more than [`ATOMIC_MAX`] partitions may be split
//! into several batches, so that a member can commit however many partitions it has.

use chronik_types::ErrorCode;
use chronik_wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use super::too_long::TEXT_BYTES_MAX;
use crate::group::api::OffsetCommit;
use crate::group::kind::Existing;
use crate::group::limits::keys_fit;
use crate::group::modern::{Group, Member, Policy};
use crate::group::records::{Change, OffsetKey, OffsetValue};
use crate::group::shard::{BATCH_OVERHEAD, ClassicGroup, ClassicState};
use crate::group::{GroupShard, Offsets};
use crate::view::EventContext;

/// The maximum size of an offset record, excluding its strings.
const OFFSET_OVERHEAD: usize = 96;
/// A commit of up to this many partitions is always one batch, and is refused if it does not fit. A larger one may be
/// split into several batches.
const ATOMIC_MAX: usize = 1000;

impl<T> GroupShard<T> {
    pub(in crate::group) fn offset_commit(
        &mut self,
        at: &EventContext<'_>,
        request: &OffsetCommit,
    ) -> Vec<ErrorCode> {
        let count = partitions(request).count();
        let (errors, changes) = match self.check_commit(request) {
            Err(error) => (vec![error; count], Vec::new()),
            Ok(()) if !keys_fit(&request.group_id, || self.count_after(request)) => {
                (vec![ErrorCode::InvalidCommitOffsetSize; count], Vec::new())
            }
            Ok(()) => self.commit(at, request, count),
        };
        let group = self.classic.get(&request.group_id);
        if group.is_some_and(|group| keeps_session(group) && group.members.contains_key(&request.member_id))
            && errors.iter().any(|error| error.is_none())
        {
            self.renew_session(at, &request.group_id, &request.member_id);
        }
        let sizes = || {
            let texts =
                partitions(request).map(|(topic, partition)| topic.name.len() + metadata(partition).len());
            texts.map(|bytes| bytes + request.group_id.len() + OFFSET_OVERHEAD)
        };
        // Skip the exact size check if the upper bound is within the limit.
        if sizes().sum::<usize>() + BATCH_OVERHEAD > self.options.batch_bytes_max && !self.fits(&changes) {
            let is_divisible = request.producer.is_none() && count > ATOMIC_MAX;
            if is_divisible && sizes().all(|bytes| bytes + BATCH_OVERHEAD <= self.options.batch_bytes_max) {
                self.write_many(changes);
                return errors;
            }
            return vec![ErrorCode::InvalidCommitOffsetSize; count];
        }
        assert_eq!(
            changes.len(),
            errors.iter().filter(|error| error.is_none()).count(),
            "an offset is acknowledged if and only if it is written"
        );
        match request.producer {
            Some(producer) => self.ledger().write_pending(producer, &changes, None),
            None => self.write(&changes),
        }
        errors
    }

    /// Returns the number of partitions for which the group would have offsets after this commit.
    fn count_after(&self, request: &OffsetCommit) -> usize {
        let offsets = self.state().offsets(&request.group_id);
        let is_known = |(topic, partition): &(&OffsetCommitRequestTopic, &OffsetCommitRequestPartition)| {
            offsets.is_some_and(|offsets| offsets.get(&topic.name, partition.partition_index).is_some())
        };
        let new = partitions(request).filter(|one| !is_known(one)).count();
        // If the request adds no partition, count only the request's own, so that a group that is over the limit can
        // still commit.
        partitions(request).count().max(if new == 0 { 0 } else { offsets.map_or(0, Offsets::len) + new })
    }

    fn commit(
        &self,
        at: &EventContext<'_>,
        request: &OffsetCommit,
        count: usize,
    ) -> (Vec<ErrorCode>, Vec<Change>) {
        let mut errors = Vec::with_capacity(count);
        let mut changes = Vec::with_capacity(count);
        let expiry = if request.retention_time_ms < 0 {
            -1
        } else {
            at.date.0.saturating_add(request.retention_time_ms)
        };
        for (topic, partition) in partitions(request) {
            if is_too_long(metadata(partition), self.options.offset_metadata_max_bytes) {
                errors.push(ErrorCode::OffsetMetadataTooLarge);
                continue;
            }
            errors.push(ErrorCode::None);
            let key = OffsetKey {
                group: request.group_id.clone(),
                topic: topic.name.clone(),
                partition: partition.partition_index,
            };
            let value = OffsetValue {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.clone().unwrap_or_else(|| "".into()),
                commit_timestamp: at.date.0,
                expire_timestamp: expiry,
                topic_id: topic.topic_id,
                is_copied: false,
            };
            changes.push(Change::Offset(key, Some(value)));
        }
        (errors, changes)
    }

    fn check_commit(&self, request: &OffsetCommit) -> Result<(), ErrorCode> {
        match self.existing(&request.group_id) {
            Existing::Modern(group) => group.check_commit(request),
            Existing::Classic(group) => match check_classic(group, request) {
                Err(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)
                    if chronik_types::planted!(TakeStaleCommits) =>
                {
                    Ok(())
                }
                Err(ErrorCode::FencedInstanceId) if chronik_types::planted!(TakeFencedCommits) => Ok(()),
                checked => checked,
            },
            _ if request.generation_id_or_member_epoch < 0 => Ok(()),
            _ if request.producer.is_some() && !knows_epochs(request) => Err(ErrorCode::IllegalGeneration),
            Existing::Simple => Err(ErrorCode::UnknownMemberId),
            Existing::Missing if knows_epochs(request) => Err(ErrorCode::GroupIdNotFound),
            Existing::Missing => Err(ErrorCode::IllegalGeneration),
        }
    }
}

/// Whether `text` is longer than `max` UTF-16 code units, which is how Kafka measures it, or too long for a record. A
/// string never has more code units than UTF-8 bytes, so a short one need not be encoded.
fn is_too_long(text: &str, max: usize) -> bool {
    text.len() > TEXT_BYTES_MAX || (text.len() > max && text.encode_utf16().nth(max).is_some())
}

/// Whether the client knows `STALE_MEMBER_EPOCH` and `GROUP_ID_NOT_FOUND` (KIP-848; in transactions KIP-1319).
fn knows_epochs(request: &OffsetCommit) -> bool {
    request.version >= if request.producer.is_some() { 6 } else { 9 }
}

fn partitions(
    request: &OffsetCommit,
) -> impl Iterator<Item = (&OffsetCommitRequestTopic, &OffsetCommitRequestPartition)> {
    request.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

fn metadata(partition: &OffsetCommitRequestPartition) -> &str {
    partition.committed_metadata.as_deref().unwrap_or_default()
}

fn keeps_session<T>(group: &ClassicGroup<T>) -> bool {
    matches!(group.state, ClassicState::Stable | ClassicState::PreparingRebalance)
}

/// Checks that the sender may commit offsets for a classic group (`ClassicGroup.validateOffsetCommit`).
fn check_classic<T>(group: &ClassicGroup<T>, request: &OffsetCommit) -> Result<(), ErrorCode> {
    let is_empty = group.state == ClassicState::Empty;
    if request.generation_id_or_member_epoch < 0 && is_empty {
        return Ok(());
    }
    let is_member = request.generation_id_or_member_epoch >= 0
        || !request.member_id.is_empty()
        || request.group_instance_id.is_some();
    if is_member {
        group.check_member(&request.member_id, request.group_instance_id.as_ref())?;
        if request.generation_id_or_member_epoch != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
    } else if !is_empty && request.producer.is_none() {
        return Err(ErrorCode::UnknownMemberId);
    }
    if group.state == ClassicState::CompletingRebalance && request.producer.is_none() {
        return Err(ErrorCode::RebalanceInProgress);
    }
    Ok(())
}

/// Checks that the sender may commit offsets for a consumer or streams group (`ConsumerGroup.validateOffsetCommit`).
pub(in crate::group) fn check_member_commit<P: Policy>(
    group: &Group<P>,
    request: &OffsetCommit,
) -> Result<(), ErrorCode> {
    if !P::KIND.commits_offsets() {
        return Err(ErrorCode::GroupIdNotFound);
    }
    let epoch = request.generation_id_or_member_epoch;
    if epoch < 0 && group.members.is_empty() {
        return Ok(());
    }
    let is_anonymous = epoch < 0 && request.member_id.is_empty() && request.group_instance_id.is_none();
    if request.producer.is_some() && is_anonymous {
        return Ok(());
    }
    let member = group.member(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
    if !member.is_classic() && request.version < 9 && request.producer.is_none() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    // A commit with an older epoch is valid if the member has owned all the partitions in it since that epoch
    // (KIP-1251).
    let had = |(topic, partition): (&OffsetCommitRequestTopic, &OffsetCommitRequestPartition)| {
        let since = P::owned_since(group, member, topic, partition.partition_index);
        since.is_some_and(|since| epoch >= since)
    };
    let is_good = epoch == member.epoch || (epoch < member.epoch && partitions(request).all(had));
    match stale(member) {
        _ if is_good => Ok(()),
        _ if !knows_epochs(request) => Err(ErrorCode::IllegalGeneration),
        code => Err(code),
    }
}

/// Returns the error for a wrong epoch in the member's protocol.
pub(super) fn stale<P: Policy>(member: &Member<P>) -> ErrorCode {
    if member.is_classic() { ErrorCode::IllegalGeneration } else { ErrorCode::StaleMemberEpoch }
}
