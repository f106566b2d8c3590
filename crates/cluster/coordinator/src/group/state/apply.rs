//! How a record changes the state, how it is undone, and how the state is converted back into records.

use chronik_types::{Name, SortedMap};

use super::{GroupState, KEPT_PREFIX};
use crate::group::kind::{ModernKind, with_policy};
use crate::group::modern::Policy;
use crate::group::records::{Change, GroupKey, OffsetKey};

impl GroupState {
    /// Applies one change.
    pub(super) fn apply_change(&mut self, change: &Change) {
        match change {
            Change::Offset(key, value) if key.topic.starts_with(KEPT_PREFIX) => {
                match value {
                    Some(value) => self.kept.insert(key.clone(), value.clone()),
                    None => self.kept.remove(key),
                };
            }
            Change::Offset(key, Some(value)) => {
                let offsets = entry(&mut self.offsets, &key.group);
                offsets.set(&key.topic, key.partition, value.clone());
            }
            Change::Offset(key, None) => {
                let Some(offsets) = self.offsets.get_mut(&key.group) else { return };
                offsets.remove(&key.topic, key.partition);
                if offsets.is_empty() {
                    self.offsets.remove(&key.group);
                }
            }
            Change::Group(key, Some(value)) => {
                self.classic.insert(key.group.clone(), value.clone());
            }
            Change::Group(key, None) => {
                self.classic.remove(&key.group);
            }
            _ => with_policy!(ModernKind::of(change).expect(HAS_KIND), P => self.apply_modern::<P>(change)),
        }
    }

    /// Applies a change to a non-classic group. Creates the group if needed, and removes it with its last record.
    fn apply_modern<P: Policy>(&mut self, change: &Change) {
        let groups = P::groups_mut(self);
        let group = entry(groups, change.group());
        group.apply(change);
        if group.is_gone() {
            groups.remove(change.group());
        }
    }

    /// The change that restores what `change` is about to overwrite.
    pub(super) fn restoring(&self, change: &Change) -> Change {
        match change {
            Change::Offset(key, _) => {
                let offsets = self.offsets.get(&key.group);
                let value = offsets.and_then(|offsets| offsets.get(&key.topic, key.partition));
                Change::Offset(key.clone(), value.or_else(|| self.kept.get(key)).cloned())
            }
            Change::Group(key, _) => Change::Group(key.clone(), self.classic.get(&key.group).cloned()),
            _ => with_policy!(ModernKind::of(change).expect(HAS_KIND), P => {
                let group = P::groups(self).get(change.group());
                group.map_or_else(|| change.tombstone(), |group| group.restoring(change))
            }),
        }
    }

    /// Returns the changes that rebuild this state from scratch. They equal the log after full compaction.
    pub fn snapshot(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for (group, value) in &self.classic {
            changes.push(Change::Group(GroupKey { group: group.clone() }, Some(value.clone())));
        }
        for (name, group) in self.modern_groups() {
            changes.extend(group.snapshot(name));
        }
        for (group, offsets) in &self.offsets {
            for (topic, partition, value) in offsets.iter() {
                let key = OffsetKey { group: group.clone(), topic: topic.clone(), partition };
                changes.push(Change::Offset(key, Some(value.clone())));
            }
        }
        changes.extend(self.kept.iter().map(|(key, value)| Change::Offset(key.clone(), Some(value.clone()))));
        changes
    }
}

const HAS_KIND: &str = "every other record belongs to a kind of modern group";

fn entry<'a, V: Default>(map: &'a mut SortedMap<Name, V>, key: &Name) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert(key.clone(), V::default());
    }
    map.get_mut(key).expect("it was inserted")
}
