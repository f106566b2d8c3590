//! A slow, unavailable or faulty store never delays producers. If nothing else fails, every partition keeps committing.

use std::time::Duration;

use chronik_types::{Offset, SortedMap};

use super::{History, Key};
use crate::invariants::Violation;

/// The longest time without a commit. It exceeds the producers' pauses, and is shorter than the store's time-out.
pub const GAP_MAX: Duration = Duration::from_secs(1);

/// A snapshot of each partition's committed end offset.
pub struct Committed(SortedMap<Key, Offset>);

impl Committed {
    /// Takes the snapshot.
    pub fn of(history: &History) -> Committed {
        Committed(history.lock().logs.iter().map(|(key, log)| (*key, log.end)).collect())
    }

    /// Checks that every partition has advanced. Call this [`GAP_MAX`] after the snapshot.
    ///
    /// # Errors
    /// A partition has committed nothing since the snapshot.
    pub fn check(&self, history: &History) -> Result<(), Violation> {
        let known = history.lock();
        let Some((key, _)) = self.0.iter().find(|(key, end)| known.logs[key].end == **end) else {
            return Ok(());
        };
        Err(Violation::new(
            "producers go on",
            format!("{} took nothing for {GAP_MAX:?}", known.logs[key].name),
        ))
    }
}
