//! The five records that every kind of group has, independent of their encoding: how they are applied, undone, and
//! rebuilt from the state.

use std::sync::Arc;

use chronik_types::Name;

use super::{Current, Group, Member, Partitions, Policy};
use crate::group::records::{Change, TargetEpochValue};

/// A record of a group; `None` is a tombstone. A `Name` is a member id.
pub(in crate::group) enum Record<P: Policy> {
    Epoch(Option<GroupEpoch<P::Extra>>),
    Member(Name, Option<P::Metadata>),
    TargetEpoch(Option<TargetEpochValue>),
    Target(Name, Option<Partitions<P::Key>>),
    Current(Name, Option<Current<P::Key>>),
}

/// The value of a group's epoch record.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct GroupEpoch<E> {
    pub(in crate::group) epoch: i32,
    pub(in crate::group) metadata_hash: i64,
    pub(in crate::group) extra: E,
}

impl<P: Policy> Group<P> {
    /// Applies a record of this group.
    pub(in crate::group) fn apply(&mut self, change: &Change) {
        let Some(record) = P::record(change) else { return self.own.apply(change) };
        match record {
            Record::Epoch(value) => {
                self.is_written = value.is_some();
                GroupEpoch { epoch: self.epoch, metadata_hash: self.metadata_hash, extra: self.extra } =
                    value.unwrap_or_default();
            }
            Record::Member(id, metadata) => {
                if metadata.is_none() {
                    self.release(&id);
                }
                self.set_metadata(id, metadata);
            }
            Record::TargetEpoch(value) => {
                let value = value.unwrap_or_default();
                (self.target_epoch, self.target_timestamp) =
                    (value.assignment_epoch, value.assignment_timestamp);
            }
            Record::Target(id, Some(target)) => _ = self.target.insert(id, Arc::new(target)),
            Record::Target(id, None) => _ = self.target.remove(&id),
            Record::Current(id, None) if !self.members.contains_key(&id) => {}
            Record::Current(id, value) => {
                self.release(&id);
                let current = value.unwrap_or_else(|| Member::<P>::default().current());
                Arc::make_mut(self.members.entry(id.clone()).or_default()).set_current(current);
                self.claim(&id);
            }
        }
    }

    /// The change that restores what `change` is about to overwrite.
    pub(in crate::group) fn restoring(&self, change: &Change) -> Change {
        let name = change.group();
        let Some(record) = P::record(change) else {
            return self.own.overwritten(change).unwrap_or_else(|| change.tombstone());
        };
        let restoring = match record {
            Record::Epoch(_) => Record::Epoch(self.epoch_value()),
            Record::Member(id, _) => {
                Record::Member(id.clone(), self.members.get(&id).map(|member| member.metadata.clone()))
            }
            Record::TargetEpoch(_) => Record::TargetEpoch(self.target_epoch_value()),
            Record::Target(id, _) => Record::Target(id.clone(), self.target_of(&id).cloned()),
            Record::Current(id, _) => Record::Current(id.clone(), self.member(&id).and_then(current_value)),
        };
        P::change(name, restoring)
    }

    /// Returns the group's records as they would be after log compaction.
    pub(in crate::group) fn snapshot(&self, name: &Name) -> Vec<Change> {
        let members = self.members.iter();
        let mut records: Vec<Record<P>> = members
            .clone()
            .map(|(id, member)| Record::Member(id.clone(), Some(member.metadata.clone())))
            .collect();
        records.push(Record::Epoch(self.epoch_value()));
        records.extend(
            self.target
                .iter()
                .map(|(id, target)| Record::Target(id.clone(), Some(Partitions::clone(target)))),
        );
        records.push(Record::TargetEpoch(self.target_epoch_value()));
        records.extend(members.map(|(id, member)| Record::Current(id.clone(), current_value(member))));
        let changes = records.into_iter().map(|record| P::change(name, record));
        changes.filter(|change| !change.is_tombstone()).chain(self.own.snapshot(name)).collect()
    }

    /// Returns the tombstones that delete the group, in the order that Kafka's replay demands.
    pub(in crate::group) fn tombstones(&self, name: &Name) -> Vec<Change> {
        let mut records: Vec<Record<P>> =
            self.members.keys().map(|id| Record::Current(id.clone(), None)).collect();
        records.extend(self.target.keys().map(|id| Record::Target(id.clone(), None)));
        records.push(Record::TargetEpoch(None));
        records.extend(self.members.keys().map(|id| Record::Member(id.clone(), None)));
        let mut changes: Vec<Change> = records.into_iter().map(|record| P::change(name, record)).collect();
        changes.extend(self.own.snapshot(name).iter().map(Change::tombstone));
        changes.push(P::change(name, Record::Epoch(None)));
        changes
    }

    /// The group's epoch record, if it exists.
    pub(in crate::group) fn epoch_value(&self) -> Option<GroupEpoch<P::Extra>> {
        let value =
            GroupEpoch { epoch: self.epoch, metadata_hash: self.metadata_hash, extra: self.extra.clone() };
        self.is_written.then_some(value)
    }

    fn target_epoch_value(&self) -> Option<TargetEpochValue> {
        let value = TargetEpochValue {
            assignment_epoch: self.target_epoch,
            assignment_timestamp: self.target_timestamp,
        };
        (value != TargetEpochValue::default()).then_some(value)
    }
}

fn current_value<P: Policy>(member: &Member<P>) -> Option<Current<P::Key>> {
    Some(member.current()).filter(|current| *current != Member::<P>::default().current())
}
