//! Hands out [permits](chronik_types::permit), and takes note of each for the metrics and for the node's history of
//! deletions. Taking note does no I/O, so no deletion waits for it.

use chronik_types::SortedMap;
use chronik_types::permit::{Deletion, Permit, Reason, Trust};
use parking_lot::Mutex;

use crate::page::{Family, Page};

/// The most deletions that wait for [`Deletions::take`]. Further ones are only counted.
const NOTED_MAX: usize = 50_000;

/// The deletions of a node.
#[derive(Default)]
pub struct Deletions(Mutex<Noted>);

#[derive(Default)]
struct Noted {
    counts: SortedMap<Reason, u64>,
    losses: Vec<Deletion>,
}

impl Deletions {
    /// As [`Permit::decide`], for a deletion that is carried out if it is permitted.
    pub fn permit(&self, trust: Trust, deletion: Deletion) -> Option<Permit> {
        Permit::decide(trust, deletion).inspect(|permit| self.note(permit))
    }

    /// As [`Permit::require`].
    pub fn require(&self, deletion: Deletion) -> Permit {
        let permit = Permit::require(deletion);
        self.note(&permit);
        permit
    }

    /// Takes note of a permit that a state machine has obtained.
    pub fn note(&self, permit: &Permit) {
        let deletion = permit.deletion();
        let mut noted = self.0.lock();
        *noted.counts.entry(deletion.reason).or_default() += 1;
        if deletion.reason.is_loss() && noted.losses.len() < NOTED_MAX {
            noted.losses.push(deletion.clone());
        }
    }

    /// Returns the deletions since the last call that users can miss.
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
