//! The incompatibilities that a comparison has found so far.
//!
//! Two large schemas can differ in more places than anybody reads. Only the first few of each kind are put into words
//! and kept. The limit is per kind, so that no kind is missing from the result.

use chronik_types::SortedMap;

use crate::Incompatibility;

const KEPT_OF_A_KIND: usize = 10;

#[derive(Default)]
pub(crate) struct Findings {
    kept: Vec<Incompatibility>,
    counts: SortedMap<&'static str, usize>,
}

impl Findings {
    /// Adds a finding of this kind. `describe` builds the other fields, and is called only if the finding is kept.
    pub(crate) fn add(&mut self, kind: &'static str, describe: impl FnOnce() -> Incompatibility) {
        let count = self.counts.entry(kind).or_default();
        *count += 1;
        if *count <= KEPT_OF_A_KIND {
            self.kept.push(Incompatibility { kind, ..describe() });
        }
    }

    /// Returns how many were added, kept or not.
    pub(crate) fn count(&self) -> usize {
        self.counts.values().sum()
    }

    pub(crate) fn into_vec(mut self) -> Vec<Incompatibility> {
        self.kept.dedup();
        self.kept
    }
}
