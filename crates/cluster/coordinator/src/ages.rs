//! The age of stored state. Its date may come from a clock that was ahead, so a date that is in the future counts from
//! when this coordinator first saw it.

use chronik_types::{Millis, Name, SortedMap};

use crate::view::EventContext;

/// Tells ages during the periodic checks for what has expired.
#[derive(Default)]
pub(crate) struct Ages {
    /// When each owner's date was first seen to be in the future, on the monotonic clock, and whether the running check
    /// has asked for it.
    first_seen: SortedMap<(Name, Millis), (Millis, bool)>,
}

impl Ages {
    /// Returns the age of state of `owner` that is dated `date`.
    pub(crate) fn age_ms(&mut self, at: &EventContext<'_>, owner: &Name, date: Millis) -> i64 {
        let by_date = at.expiry_time.0.saturating_sub(date.0);
        let key = (owner.clone(), date);
        let seen = match self.first_seen.get(&key) {
            Some(&(seen, _)) => seen,
            None if by_date < 0 => at.clock,
            None => return by_date,
        };
        self.first_seen.insert(key, (seen, true));
        by_date.max(at.clock.0 - seen.0)
    }

    /// Ends a check, and forgets the dates that it has not asked for.
    pub(crate) fn end_check(&mut self) {
        self.first_seen.retain(|_, (_, was_asked)| std::mem::take(was_asked));
    }
}
