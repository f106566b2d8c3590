//! A draft is a working copy of a group. It collects the changes of one request, which are then written as one batch.
//!
//! The group is copied only on the first change, so a steady-state heartbeat copies nothing. The copy shares the
//! members and their targets with the original.

use std::borrow::Cow;

use chronik_types::Name;

use super::{AssignmentJob, Group, Member, Policy, Record};
use crate::group::kind::ModernKind;
use crate::group::records::{Change, GroupKey};
use crate::group::state::GroupState;

/// A group with changes that are already applied to it, but not written yet.
pub(in crate::group) struct Draft<'a, P: Policy> {
    pub(in crate::group) name: Name,
    group: Cow<'a, Group<P>>,
    pub(in crate::group) changes: Vec<Change>,
    /// The assignment to start if the changes are written.
    pub(super) job: Option<AssignmentJob>,
}

impl<'a, P: Policy> Draft<'a, P> {
    pub(in crate::group) fn new(state: &'a GroupState, name: &Name) -> Self {
        let group = P::groups(state).get(name).map_or_else(Cow::default, Cow::Borrowed);
        Draft { name: name.clone(), group, changes: Vec::new(), job: None }
    }

    /// Starts a draft that removes members.
    pub(in crate::group) fn without(state: &'a GroupState, name: &Name, ids: &[Name]) -> Self {
        let mut draft = Draft::new(state, name);
        for id in ids {
            debug_assert!(draft.group.members.contains_key(id), "only a member leaves");
            draft.remove(id);
        }
        draft
    }

    /// The group with the changes so far; an empty one if it does not exist.
    pub(in crate::group) fn group(&self) -> &Group<P> {
        &self.group
    }

    pub(in crate::group) fn member(&self, id: &Name) -> Option<Member<P>> {
        self.group.member(id).cloned()
    }

    /// Adds a change. It may belong to another kind of group, like the tombstone of a classic group being replaced.
    pub(in crate::group) fn push(&mut self, change: Change) {
        if ModernKind::of(&change) == Some(P::KIND) {
            self.group.to_mut().apply(&change);
        }
        self.changes.push(change);
    }

    pub(in crate::group) fn set(&mut self, record: Record<P>) {
        self.push(P::change(&self.name, record));
    }

    pub(in crate::group) fn key(&self) -> GroupKey {
        GroupKey { group: self.name.clone() }
    }

    /// Writes the member's metadata, unless it is unchanged.
    pub(in crate::group) fn set_metadata(&mut self, id: &Name, metadata: P::Metadata) {
        if self.group.members.get(id).is_none_or(|member| member.metadata != metadata) {
            self.set(Record::Member(id.clone(), Some(metadata)));
        }
    }

    pub(in crate::group) fn set_current(&mut self, id: &Name, member: &Member<P>) {
        self.set(Record::Current(id.clone(), Some(member.current())));
    }

    /// Removes a member, with its current and target assignment.
    pub(in crate::group) fn remove(&mut self, id: &Name) {
        self.set(Record::Current(id.clone(), None));
        self.set(Record::Target(id.clone(), None));
        self.set(Record::Member(id.clone(), None));
    }
}
