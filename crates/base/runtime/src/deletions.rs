//! Issues [permits](chronik_types::permit) to delete data, and records each for the metrics and for the node's history
//! of deletions. Recording does no I/O, so it delays no deletion.
//!
//! Refused deletions that would lose users' data are remembered too, up to a limit. After a recovery of the quorum, the
//! operator's review can thus list the deletions that are waiting for confirmation.

use chronik_types::lock::Mutex;
use chronik_types::permit::{Deletion, Extent, Permit, Reason, Trust};
use chronik_types::{Name, PartitionIndex, SortedMap, TopicId};

use crate::page::{Family, Page};

/// The maximum number of deletions buffered for [`Deletions::take`]. Further deletions are only counted.
const NOTED_MAX: usize = 50_000;

/// The maximum number of refusals that are remembered.
const REFUSED_MAX: usize = 50_000;

/// Identifies a refusal by its reason, its topic, and its partition or group.
type Key = (Reason, TopicId, Name, Option<PartitionIndex>, Option<Name>);

/// The deletions of a node.
#[derive(Default)]
pub struct Deletions(Mutex<Noted>);

#[derive(Default)]
struct Noted {
    counts: SortedMap<Reason, u64>,
    losses: Vec<Deletion>,
    refused: SortedMap<Key, Deletion>,
    /// Whether a refusal was not remembered, because there were already [`REFUSED_MAX`].
    has_overflowed: bool,
}

impl Deletions {
    /// Calls [`Permit::decide`] and records the result. The caller must carry out the deletion if it is permitted.
    pub fn permit(&self, trust: Trust, deletion: Deletion) -> Option<Permit> {
        let permit = Permit::decide(trust, deletion.clone());
        match &permit {
            Some(permit) => self.note(permit),
            None if deletion.reason.is_loss() => self.note_refusal(deletion),
            None => {}
        }
        permit
    }

    /// Calls [`Permit::require`] and records the deletion.
    pub fn require(&self, deletion: Deletion) -> Permit {
        let permit = Permit::require(deletion);
        self.note(&permit);
        permit
    }

    fn note(&self, permit: &Permit) {
        let deletion = permit.deletion();
        let mut noted = self.0.lock();
        *noted.counts.entry(deletion.reason).or_default() += 1;
        noted.refused.remove(&key(deletion));
        if deletion.reason.is_loss() && noted.losses.len() < NOTED_MAX {
            noted.losses.push(deletion.clone());
        }
    }

    fn note_refusal(&self, mut deletion: Deletion) {
        let key = key(&deletion);
        let noted = &mut *self.0.lock();
        match (noted.refused.get(&key).map(|former| &former.extent), &mut deletion.extent) {
            (Some(Extent::Offsets(_, former)), Extent::Offsets(_, offsets)) => {
                *offsets = offsets.start.min(former.start)..offsets.end.max(former.end);
            }
            (Some(Extent::Rows(former)), Extent::Rows(rows)) => *rows = (*rows).max(*former),
            (None, _) if noted.refused.len() >= REFUSED_MAX => {
                noted.has_overflowed = true;
                return;
            }
            _ => {}
        }
        noted.refused.insert(key, deletion);
    }

    /// Returns the refused deletions that would lose users' data, and whether that list is complete.
    pub fn refused(&self) -> (Vec<Deletion>, bool) {
        let noted = self.0.lock();
        (noted.refused.values().cloned().collect(), !noted.has_overflowed)
    }

    /// Forgets the refusals of deletions that are no longer intended.
    pub fn forget_refused(&self, is_outdated: impl Fn(&Deletion) -> bool) {
        self.0.lock().refused.retain(|_, deletion| !is_outdated(deletion));
    }

    /// Removes and returns the deletions of users' data that were permitted since the last call.
    pub fn take(&self) -> Vec<Deletion> {
        std::mem::take(&mut self.0.lock().losses)
    }

    pub(crate) fn write(&self, page: &mut Page) {
        let help = "Deletions of records, objects, rows and the positions of groups";
        let mut family = Family::new(page, "chronik_deletions_total", help);
        for (reason, count) in &self.0.lock().counts {
            family.sample(&[("reason", &reason.name())], *count);
        }
    }
}

fn key(deletion: &Deletion) -> Key {
    let (partition, group) = match &deletion.extent {
        Extent::Offsets(partition, _) => (Some(*partition), None),
        Extent::Group(group) => (None, Some(group.clone())),
        Extent::Everything | Extent::Rows(_) => (None, None),
    };
    (deletion.reason, deletion.topic_id, deletion.topic.clone(), partition, group)
}

#[cfg(test)]
mod tests {
    use chronik_types::Offset;

    use super::*;

    #[test]
    fn refusals_are_merged_and_remembered_until_they_are_permitted() {
        let of = |reason, index, start, end| Deletion {
            extent: Extent::Offsets(PartitionIndex(index), Offset(start)..Offset(end)),
            ..Deletion::of_topic(reason, &"t".into(), TopicId::ZERO)
        };
        let trim = |index, start, end| of(Reason::MirrorStart, index, start, end);
        let deletions = Deletions::default();
        for deletion in [trim(0, 0, 5), trim(0, 3, 9), trim(1, 0, 2), of(Reason::Obsolete, 0, 0, 1)] {
            assert!(deletions.permit(Trust::default(), deletion).is_none());
        }
        assert_eq!(deletions.refused(), (vec![trim(0, 0, 9), trim(1, 0, 2)], true));
        assert!(deletions.permit(Trust::FULL, trim(0, 0, 9)).is_some());
        assert_eq!(deletions.refused(), (vec![trim(1, 0, 2)], true));
    }
}
