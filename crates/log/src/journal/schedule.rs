//! When the journal is emptied although nobody waits for that.

use std::time::Duration;

/// The journal is emptied this often, unless that is postponed.
const FLUSH_INTERVAL: Duration = Duration::from_secs(10);
/// It is also emptied when this many files of new logs are not synced.
const CREATED_UNSYNCED_MAX: usize = 8192;
/// The appends count as paused if there are more write buffers than this for each entry of the last tick.
const PAUSED_BUFFERS_PER_ENTRY: usize = 1000;

/// What a tick finds.
#[derive(Clone, Copy, Default)]
pub(super) struct Observed {
    /// The time since the last flush or rotation.
    pub(super) age: Duration,
    /// The number of write buffers.
    pub(super) buffers: usize,
    /// The number of entries since the last tick.
    pub(super) added: usize,
    /// The entries were resumed. A node that has just started takes no appends, which is not a pause.
    pub(super) is_resumed: bool,
    /// There are write buffers, and no room for more.
    pub(super) is_short_of_room: bool,
    /// The number of files that were closed without a sync.
    pub(super) created_unsynced: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reason {
    Age,
    Pause,
    NoRoom,
    NewFiles,
}

/// Returns why the journal should be emptied now, if it should.
pub(super) fn flush_due(observed: &Observed) -> Option<Reason> {
    let reasons = [
        (observed.age >= FLUSH_INTERVAL, Reason::Age),
        (has_paused(observed.buffers, observed.added) && !observed.is_resumed, Reason::Pause),
        (observed.is_short_of_room, Reason::NoRoom),
        (observed.created_unsynced >= CREATED_UNSYNCED_MAX, Reason::NewFiles),
    ];
    reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
}

/// Whether so few entries were `added` in a tick that flushing the write buffers delays hardly anybody.
pub(super) fn has_paused(buffers: usize, added: usize) -> bool {
    buffers > added * PAUSED_BUFFERS_PER_ENTRY
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_enough_by_itself() {
        let idle = Observed::default();
        let busy = Observed { age: Duration::from_secs(9), buffers: 2000, added: 2, ..idle };
        let table = [
            (idle, None),
            (busy, None),
            (Observed { age: FLUSH_INTERVAL, ..idle }, Some(Reason::Age)),
            (Observed { added: 1, ..busy }, Some(Reason::Pause)),
            (Observed { added: 0, is_resumed: true, ..busy }, None),
            (Observed { is_short_of_room: true, is_resumed: true, ..busy }, Some(Reason::NoRoom)),
            (Observed { created_unsynced: 8191, ..busy }, None),
            (Observed { created_unsynced: 8192, ..busy }, Some(Reason::NewFiles)),
        ];
        for (row, (observed, reason)) in table.into_iter().enumerate() {
            assert_eq!(flush_due(&observed), reason, "row {row}");
        }
    }
}
