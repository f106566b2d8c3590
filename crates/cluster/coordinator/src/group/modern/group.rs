//! The state of a group and its members, as built from their records.

use std::sync::Arc;

use chronik_types::{Name, PartitionIndex, SortedMap, SortedSet};

use super::{Policy, TopicCounts};

/// Sorted partitions by topic, or tasks by role and subtopology.
pub(in crate::group) type Partitions<K> = SortedMap<K, Vec<PartitionIndex>>;

/// Like [`Partitions`], with an epoch for each partition.
pub(in crate::group) type Epochs<K> = SortedMap<K, SortedMap<PartitionIndex, i32>>;

/// A member's progress in reconciling with its target assignment (`MemberState`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::group) enum MemberState {
    /// The member has its full assignment for its epoch.
    #[default]
    Stable,
    /// The member must revoke partitions and has not confirmed that yet.
    UnrevokedPartitions,
    /// The member is waiting for partitions that other members have not released.
    UnreleasedPartitions,
    /// Written by a newer broker.
    Unknown,
}

impl MemberState {
    /// Decodes the state from the number that the records of consumer and share groups store.
    pub(in crate::group) fn from_code(code: i8) -> MemberState {
        match code {
            0 => MemberState::Stable,
            1 => MemberState::UnrevokedPartitions,
            2 => MemberState::UnreleasedPartitions,
            _ => MemberState::Unknown,
        }
    }

    /// The inverse of [`MemberState::from_code`].
    pub(in crate::group) fn code(self) -> i8 {
        match self {
            MemberState::Stable => 0,
            MemberState::UnrevokedPartitions => 1,
            MemberState::UnreleasedPartitions => 2,
            MemberState::Unknown => 127,
        }
    }
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::group) struct Member<P: Policy> {
    /// The member's subscription and client details.
    pub(in crate::group) metadata: P::Metadata,
    /// The member epoch; -2 for a static member that has left temporarily.
    pub(in crate::group) epoch: i32,
    pub(in crate::group) previous_epoch: i32,
    pub(in crate::group) state: MemberState,
    /// The assigned partitions, each with the epoch in which it was assigned.
    pub(in crate::group) assigned: Epochs<P::Key>,
    /// The partitions that the member must revoke.
    pub(in crate::group) pending_revocation: Epochs<P::Key>,
}

/// A member's current assignment record: all of a [`Member`] but its metadata.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::group) struct Current<K> {
    pub(in crate::group) epoch: i32,
    pub(in crate::group) previous_epoch: i32,
    pub(in crate::group) state: MemberState,
    pub(in crate::group) assigned: Epochs<K>,
    pub(in crate::group) pending_revocation: Epochs<K>,
}

/// A member that has no epoch yet.
impl<P: Policy> Default for Member<P> {
    fn default() -> Self {
        Member {
            metadata: P::Metadata::default(),
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: Epochs::new(),
            pending_revocation: Epochs::new(),
        }
    }
}

impl<P: Policy> Member<P> {
    /// Whether the member uses the classic protocol.
    pub(in crate::group) fn is_classic(&self) -> bool {
        P::classic_session_ms(&self.metadata).is_some()
    }

    /// Returns the epoch in which a partition was assigned to the member, if it is still assigned or pending
    /// revocation.
    pub(in crate::group) fn since(&self, key: &P::Key, partition: PartitionIndex) -> Option<i32> {
        let of = |partitions: &Epochs<P::Key>| partitions.get(key)?.get(&partition).copied();
        of(&self.assigned).or_else(|| of(&self.pending_revocation))
    }

    /// The assigned partitions without their epochs.
    pub(in crate::group) fn partitions(&self) -> Partitions<P::Key> {
        self.assigned.iter().map(|(key, of)| (key.clone(), of.keys().copied().collect())).collect()
    }

    pub(in crate::group) fn current(&self) -> Current<P::Key> {
        Current {
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            state: self.state,
            assigned: self.assigned.clone(),
            pending_revocation: self.pending_revocation.clone(),
        }
    }

    pub(super) fn set_current(&mut self, current: Current<P::Key>) {
        let Current { epoch, previous_epoch, state, assigned, pending_revocation } = current;
        let metadata = std::mem::take(&mut self.metadata);
        *self = Member { metadata, epoch, previous_epoch, state, assigned, pending_revocation };
    }
}

/// A consumer, share or streams group.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::group) struct Group<P: Policy> {
    /// The group epoch, bumped by every change that needs a new assignment.
    pub(in crate::group) epoch: i32,
    /// A hash of the cluster metadata that the assignment depends on; 0 if unknown.
    pub(in crate::group) metadata_hash: i64,
    /// The fields of the epoch record that are specific to this kind of group.
    pub(in crate::group) extra: P::Extra,
    /// The epoch of the target assignment.
    pub(in crate::group) target_epoch: i32,
    /// The wall-clock time at which the target assignment was computed; 0 if unknown. In a share group that follows a
    /// mirror, this holds a `SetBy` mark instead.
    pub(in crate::group) target_timestamp: i64,
    /// The target assignment of each member.
    pub(in crate::group) target: SortedMap<Name, Arc<Partitions<P::Key>>>,
    pub(in crate::group) members: SortedMap<Name, Arc<Member<P>>>,
    /// The state that only this kind of group has.
    pub(in crate::group) own: P,
    /// Whether the group's epoch record exists.
    pub(super) is_written: bool,
    /// For each exclusive partition that is assigned or pending revocation, the epoch of its owner. Derived from
    /// `members`.
    owners: Epochs<P::Key>,
    /// The topics that members subscribe to by name. Derived from `members`.
    pub(in crate::group) subscribed: TopicCounts,
    /// The instance id and the member id of each static member. Derived from `members`.
    statics: SortedSet<(Name, Name)>,
}

impl<P: Policy> Default for Group<P> {
    fn default() -> Self {
        Group {
            epoch: 0,
            metadata_hash: 0,
            extra: P::Extra::default(),
            target_epoch: 0,
            target_timestamp: 0,
            target: SortedMap::new(),
            members: SortedMap::new(),
            own: P::default(),
            is_written: false,
            owners: Epochs::new(),
            subscribed: TopicCounts::default(),
            statics: SortedSet::new(),
        }
    }
}

impl<P: Policy> Group<P> {
    /// Returns the epoch of the member to which an exclusive partition is assigned, or which has yet to revoke it.
    pub(in crate::group) fn owner_epoch(&self, key: &P::Key, partition: PartitionIndex) -> Option<i32> {
        self.owners.get(key)?.get(&partition).copied()
    }

    pub(in crate::group) fn member(&self, id: &str) -> Option<&Member<P>> {
        self.members.get(id).map(|member| &**member)
    }

    pub(in crate::group) fn target_of(&self, id: &str) -> Option<&Partitions<P::Key>> {
        self.target.get(id).map(|target| &**target)
    }

    /// The member with this instance id.
    pub(in crate::group) fn static_member(&self, instance: &Name) -> Option<(&Name, &Member<P>)> {
        let (found, id) = self.statics.range((instance.clone(), Name::default())..).next()?;
        (found == instance).then(|| (id, &*self.members[id]))
    }

    /// Estimates the work that a change of the group takes, as its number of members, topics and owned partitions.
    pub(in crate::group) fn size(&self) -> usize {
        self.members.len()
            + self.subscribed.names().len()
            + self.owners.values().map(SortedMap::len).sum::<usize>()
    }

    /// Replaces a member's metadata, or with `None` removes the member.
    pub(super) fn set_metadata(&mut self, id: Name, metadata: Option<P::Metadata>) {
        let former = self.members.remove(&id);
        let before = former.as_ref().map(|member| &member.metadata);
        let names = |metadata| Option::map_or(metadata, &[][..], P::subscribed_names);
        self.subscribed.replace(names(before), names(metadata.as_ref()));
        if let Some(instance) = before.and_then(P::instance_id) {
            self.statics.remove(&(instance.clone(), id.clone()));
        }
        let Some(metadata) = metadata else { return };
        self.statics.extend(P::instance_id(&metadata).map(|instance| (instance.clone(), id.clone())));
        let mut member = Member { metadata, ..Member::default() };
        former.inspect(|former| member.set_current(former.current()));
        self.members.insert(id, Arc::new(member));
    }

    /// Whether the target assignment is current and every member has reconciled with it.
    pub(in crate::group) fn is_settled(&self) -> bool {
        let is_settled = |member: &Arc<Member<P>>| {
            member.state == MemberState::Stable && member.epoch == self.target_epoch
        };
        self.epoch <= self.target_epoch && self.members.values().all(is_settled)
    }

    /// `Empty`, `Assigning`, `Reconciling` or `Stable`.
    pub(in crate::group) fn reconciliation_state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.is_settled() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Whether all of the group's records have been deleted.
    pub(in crate::group) fn is_gone(&self) -> bool {
        !self.is_written
            && self.members.is_empty()
            && self.target.is_empty()
            && self.target_epoch == 0
            && self.own == P::default()
    }

    pub(super) fn claim(&mut self, member: &Name) {
        let Some(member) = self.members.get(member) else { return };
        let held = member.assigned.iter().chain(&member.pending_revocation);
        for (key, partitions) in held.filter(|(key, _)| P::is_exclusive(key)) {
            let owners = self.owners.entry(key.clone()).or_default();
            owners.extend(partitions.keys().map(|partition| (*partition, member.epoch)));
        }
    }

    pub(super) fn release(&mut self, member: &Name) {
        let Some(member) = self.members.get(member) else { return };
        for (key, partitions) in member.assigned.iter().chain(&member.pending_revocation) {
            let Some(owners) = self.owners.get_mut(key) else { continue };
            // Remove only this member's claims: the new owner's record may have been applied before the old owner's.
            for partition in partitions.keys() {
                if owners.get(partition) == Some(&member.epoch) {
                    owners.remove(partition);
                }
            }
            if owners.is_empty() {
                self.owners.remove(key);
            }
        }
    }
}
