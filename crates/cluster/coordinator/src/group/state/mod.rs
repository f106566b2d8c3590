//! The state built from one partition of `__consumer_offsets`: committed offsets and groups of all kinds.
//! It changes only in [`CoordinatorState::apply`].
//!
//! After compaction or disk damage, any record may appear without its predecessors. So applying never fails: a value
//! creates the group or member that it refers to, and a tombstone for something missing is a no-op.

mod apply;
mod offsets;

use bytes::Bytes;
use chronik_types::codec::DecodeError;
use chronik_types::{Name, PartitionIndex, SortedMap, TopicId};

use crate::Encoded;
use crate::group::consumer::ConsumerGroup;
use crate::group::records::{Change, GroupValue, OffsetKey, OffsetValue};
use crate::group::share::ShareGroup;
use crate::group::streams::StreamsGroup;
use crate::machine::CoordinatorState;

pub use offsets::Offsets;

/// While a deleted topic can be undeleted, its offsets are stored under this prefix and the topic's id, because another
/// topic may take its name.
const KEPT_PREFIX: &str = "__chronik_deleted.";

/// Returns the name under which the offsets of a deleted topic are stored while it can be undeleted.
pub(super) fn kept_name(id: TopicId) -> Name {
    format!("{KEPT_PREFIX}{id}").into()
}

/// The durable state of a coordinator's shard.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupState {
    /// The committed offsets of each group that has any.
    pub(super) offsets: SortedMap<Name, Offsets>,
    /// The offsets of deleted topics that can be undeleted. Their groups do not see them until an undelete restores
    /// them.
    pub(super) kept: SortedMap<OffsetKey, OffsetValue>,
    /// The latest record of each classic group.
    pub(super) classic: SortedMap<Name, GroupValue>,
    /// The consumer groups.
    pub(super) consumer: SortedMap<Name, ConsumerGroup>,
    /// The share groups.
    pub(super) share: SortedMap<Name, ShareGroup>,
    /// The streams groups.
    pub(super) streams: SortedMap<Name, StreamsGroup>,
}

impl GroupState {
    /// The committed offsets of a group.
    pub fn offsets(&self, group: &str) -> Option<&Offsets> {
        self.offsets.get(group)
    }

    /// Every group that has committed offsets.
    pub fn groups_with_offsets(&self) -> impl ExactSizeIterator<Item = (&Name, &Offsets)> {
        self.offsets.iter()
    }

    /// Returns all groups' committed offsets for the topic with this id and name, even if it has been deleted.
    pub fn offsets_in(
        &self,
        id: TopicId,
        name: &str,
    ) -> impl Iterator<Item = (&Name, PartitionIndex, &OffsetValue)> {
        let kept = self.kept.iter().map(|(key, value)| (&key.group, key.partition, value));
        // A coordinator that has missed the deletion still has the offsets under the topic's name.
        let named = self.offsets.iter().flat_map(move |(group, offsets)| {
            offsets.of_topic(name).map(move |(partition, value)| (group, partition, value))
        });
        kept.chain(named).filter(move |(.., value)| value.topic_id == id)
    }

    /// The initialized partitions of every share group.
    pub fn share_partitions(&self) -> impl Iterator<Item = (&Name, TopicId, PartitionIndex)> {
        self.share.iter().flat_map(|(name, group)| {
            let known = &group.own.partitions;
            let of_topic = move |topic| known.initialized(topic).map(move |index| (name, topic, index));
            known.topics().into_iter().flat_map(of_topic)
        })
    }

    /// Returns the latest record of a classic group.
    pub fn classic(&self, group: &str) -> Option<&GroupValue> {
        self.classic.get(group)
    }

    /// A consumer group.
    pub(super) fn consumer(&self, group: &str) -> Option<&ConsumerGroup> {
        self.consumer.get(group)
    }
}

impl CoordinatorState for GroupState {
    type Change = Change;
    type Key = OffsetKey;

    fn apply(&mut self, change: &Change) {
        self.apply_change(change);
    }

    fn inverse(&self, change: &Change) -> Change {
        self.restoring(change)
    }

    fn pending_key(change: &Change) -> Option<&OffsetKey> {
        let Change::Offset(key, _) = change else { return None };
        Some(key)
    }

    fn discards(change: &Change) -> Option<&OffsetKey> {
        if change.is_tombstone() { Self::pending_key(change) } else { None }
    }

    fn encode(change: &Change) -> Encoded {
        change.encode()
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Change>, DecodeError> {
        Change::decode(key, value)
    }
}
