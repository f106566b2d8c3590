//! Decides the background work of a journal. [`next_step`] chooses each step, and the device's
//! [scheduler](crate::disk::scheduler) decides when its writes are issued.

use std::time::Duration;

use crate::disk::{STEP_LOGS_MAX, step_logs};

/// The journal switches to its other file after this time, if the current one has entries. If the previous file is not
/// yet emptied this long after the switch, its logs are synced without further pacing.
pub(super) const AGE_MAX: Duration = Duration::from_secs(10);
/// Both files are replaced by new ones this long after a log has removed records. The delay limits how often that
/// happens, since a new file has to grow again, which costs writes.
pub(super) const RENEWAL_DELAY: Duration = Duration::from_secs(20);
/// The journal switches files when this percentage of the current one is used. The rest takes the entries that arrive
/// before the switch.
const FULL_PERCENT: usize = 75;

/// The part of a journal's state that [`next_step`] depends on.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Observed {
    /// The used percentage of the current file, rounded up.
    pub(super) used_percent: usize,
    /// The used percentage of the previous file.
    pub(super) previous_percent: usize,
    /// The time since the last switch of files, or since a switch was due and the journal was found empty.
    pub(super) age: Duration,
    /// How many logs the previous file covers. `None` once they are all synced and that file is empty.
    pub(super) covered: Option<usize>,
    /// The number of the previous file's logs that remain to be synced.
    pub(super) unsynced: usize,
    /// Whether room is needed now: the journal refuses entries, the write buffers are full, or the disk needs the
    /// journal's space.
    pub(super) lacks_room: bool,
    /// There are write buffers, and no log has appended for a tick.
    pub(super) has_paused: bool,
    /// See [`crate::disk::policy::Policy::takes_long_steps`].
    pub(super) takes_long_steps: bool,
    /// Some logs have many bytes in the current file.
    pub(super) has_large_logs: bool,
    /// Whether [`RENEWAL_DELAY`] has passed since a log removed records.
    pub(super) is_renewal_due: bool,
    /// Some logs have batches in write buffers, but their files have not been created yet.
    pub(super) has_uncreated: bool,
}

/// A bounded piece of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Create the files of some new logs.
    Create,
    /// Make the other file the current one.
    Switch,
    /// Flush and sync this many more logs of the previous file.
    Sync(usize),
    /// Flush the large logs of the current file, and pass them to the device.
    WriteBack,
}

/// Returns what to do next, or `None` if nothing is due.
pub(super) fn next_step(seen: &Observed) -> Option<Step> {
    let is_urgent = seen.lacks_room || seen.used_percent >= FULL_PERCENT;
    if !is_urgent && seen.has_uncreated {
        return Some(Step::Create);
    }
    let is_due = seen.used_percent > 0 && (seen.age >= AGE_MAX || seen.has_paused);
    // Pace the syncs so that the previous file is emptied shortly before the current file is as full as the previous
    // one was. Faster syncs would saturate a device that has enough capacity on average.
    let goal = (seen.previous_percent.min(FULL_PERCENT) * 7 / 8).max(1);
    let behind =
        |covered| seen.unsynced.saturating_sub(covered * goal.saturating_sub(seen.used_percent) / goal);
    match seen.covered {
        Some(_) if seen.takes_long_steps => Some(Step::Sync(STEP_LOGS_MAX)),
        Some(covered) if is_urgent || seen.age >= AGE_MAX || seen.has_paused => {
            Some(Step::Sync(step_logs(covered)))
        }
        Some(covered) if behind(covered) > 0 || seen.used_percent == 0 || seen.unsynced == 0 => {
            Some(Step::Sync(behind(covered).clamp(step_logs(covered) / 8, step_logs(covered))))
        }
        None if is_urgent || is_due || seen.is_renewal_due => Some(Step::Switch),
        _ => seen.has_large_logs.then_some(Step::WriteBack),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_step() {
        let sync = |logs| Some(Step::Sync(logs));
        let idle = Observed::default();
        let used = Observed { used_percent: 1, age: Duration::from_secs(9), ..idle };
        let syncing = Observed { covered: Some(100), unsynced: 100, previous_percent: 75, ..used };
        let table = [
            (idle, None),
            (Observed { age: AGE_MAX, has_paused: true, ..idle }, None),
            (Observed { lacks_room: true, ..idle }, Some(Step::Switch)),
            (used, None),
            (Observed { used_percent: 74, ..used }, None),
            (Observed { used_percent: 75, ..used }, Some(Step::Switch)),
            (Observed { age: AGE_MAX, ..used }, Some(Step::Switch)),
            (Observed { has_paused: true, ..used }, Some(Step::Switch)),
            (Observed { has_large_logs: true, ..used }, Some(Step::WriteBack)),
            (Observed { has_large_logs: true, used_percent: 75, ..used }, Some(Step::Switch)),
            (syncing, sync(4)),
            (Observed { previous_percent: 12, ..syncing }, sync(10)),
            (Observed { takes_long_steps: true, ..syncing }, sync(2048)),
            (Observed { unsynced: 50, ..syncing }, None),
            (Observed { unsynced: 50, used_percent: 39, ..syncing }, sync(10)),
            (Observed { unsynced: 50, age: AGE_MAX, ..syncing }, sync(32)),
            (Observed { covered: Some(0), unsynced: 0, ..syncing }, sync(4)),
            (Observed { covered: Some(30_000), has_paused: true, ..syncing }, sync(2048)),
            (Observed { has_uncreated: true, ..syncing }, Some(Step::Create)),
            (Observed { has_uncreated: true, lacks_room: true, ..syncing }, sync(32)),
        ];
        for (seen, step) in table {
            assert_eq!(next_step(&seen), step, "{seen:?}");
        }
    }
}
