//! What a journal does in the background, and how fast. [`next_step`] decides all of it.
//!
//! Syncing the logs that a full file covers competes with the syncs that producers wait for. So it is done as slowly as
//! the other file's room allows, in steps that are short enough to be reconsidered in between.

use std::time::Duration;

use crate::disk::ONE_BY_ONE_MAX;

/// A file with entries is replaced after this time.
pub(super) const AGE_MAX: Duration = Duration::from_secs(10);
/// From this [`Observed::age`] on, work is not postponed.
pub(super) const POSTPONED_AGE_MAX: Duration = Duration::from_secs(30);
/// The current file is replaced when so many percent of it are used. The rest takes the entries until then.
const FULL_PERCENT: usize = 75;

/// The state of a journal, as far as [`next_step`] depends on it.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Observed {
    /// How many percent of the current file are used, rounded up.
    pub(super) used_percent: usize,
    /// The time since a file was last emptied, or found empty when it was due.
    pub(super) age: Duration,
    /// How many logs the previous file covers. `None` once they are all synced and that file is empty.
    pub(super) covered: Option<usize>,
    /// Appends cannot go on as they are: the journal refuses entries, there is no room for write buffers, or the disk
    /// needs the journal's space.
    pub(super) lacks_room: bool,
    /// The node has more logs than it can keep open.
    pub(super) is_crowded: bool,
    /// There are write buffers, and no log has appended for a tick.
    pub(super) has_paused: bool,
    /// Work that clients wait for, such as a failover, needs the disk and the processors.
    pub(super) is_postponed: bool,
    /// Some logs have batches and no files.
    pub(super) has_uncreated: bool,
}

/// A bounded piece of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Create the files of some new logs.
    Create,
    /// Let the other file take the entries.
    Switch,
    /// Flush and sync the next `logs` of the previous file, on several threads if `is_parallel`.
    Sync { logs: usize, is_parallel: bool },
}

/// Returns what to do next, or `None` if nothing is due.
pub(super) fn next_step(seen: &Observed) -> Option<Step> {
    let is_urgent = seen.lacks_room || seen.used_percent >= FULL_PERCENT;
    if !is_urgent && seen.has_uncreated {
        return Some(Step::Create);
    }
    if !is_urgent && seen.is_postponed {
        return None;
    }
    let Some(covered) = seen.covered else {
        let is_due = seen.used_percent > 0 && (seen.age >= AGE_MAX || seen.has_paused);
        return (is_urgent || is_due).then_some(Step::Switch);
    };
    let is_parallel = is_urgent || seen.has_paused || seen.used_percent >= FULL_PERCENT / 4;
    let is_gentle = !is_parallel && !seen.is_crowded && covered <= ONE_BY_ONE_MAX;
    Some(Step::Sync { logs: if is_gentle { 1 } else { ONE_BY_ONE_MAX }, is_parallel })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_step() {
        let sync = |logs, is_parallel| Some(Step::Sync { logs, is_parallel });
        let idle = Observed::default();
        let used = Observed { used_percent: 1, age: Duration::from_secs(9), ..idle };
        let syncing = Observed { covered: Some(100), ..used };
        let postponed = Observed { is_postponed: true, has_paused: true, ..syncing };
        let table = [
            (idle, None),
            (Observed { age: AGE_MAX, has_paused: true, ..idle }, None),
            (Observed { lacks_room: true, ..idle }, Some(Step::Switch)),
            (used, None),
            (Observed { used_percent: 74, ..used }, None),
            (Observed { used_percent: 75, ..used }, Some(Step::Switch)),
            (Observed { age: AGE_MAX, ..used }, Some(Step::Switch)),
            (Observed { has_paused: true, ..used }, Some(Step::Switch)),
            (Observed { age: AGE_MAX, is_postponed: true, ..used }, None),
            (syncing, sync(1, false)),
            (Observed { covered: Some(0), ..syncing }, sync(1, false)),
            (Observed { covered: Some(3000), ..syncing }, sync(2048, false)),
            (Observed { is_crowded: true, ..syncing }, sync(2048, false)),
            (Observed { used_percent: 20, ..syncing }, sync(2048, true)),
            (Observed { has_paused: true, ..syncing }, sync(2048, true)),
            (postponed, None),
            (Observed { used_percent: 74, ..postponed }, None),
            (Observed { used_percent: 75, ..postponed }, sync(2048, true)),
            (Observed { has_uncreated: true, ..postponed }, Some(Step::Create)),
            (Observed { has_uncreated: true, lacks_room: true, ..postponed }, sync(2048, true)),
        ];
        for (seen, step) in table {
            assert_eq!(next_step(&seen), step, "{seen:?}");
        }
    }
}
