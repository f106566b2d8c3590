//! Tracks the time lag of a mirrored partition. The copy is *complete as of* time T if every record that the source had
//! committed at T is now committed locally.
//!
//! Times are those at which fetches were sent, so a slow response cannot make the lag look smaller than it is.

use chronik_types::{Millis, Offset};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lag {
    /// The latest time as of which the copy is known to be complete.
    reached: Option<Millis>,
    /// Two of the source's high watermarks, with their times: the oldest not yet reached locally, and the newest.
    pending: Option<[(Offset, Millis); 2]>,
}

impl Lag {
    /// The source's high watermark, when it was last seen.
    pub(super) fn source_end(&self) -> Option<Offset> {
        self.pending.map(|[_, (end, _)]| end)
    }

    /// Returns the time as of which the copy is complete, given the local high watermark `committed`. `unchanged` is
    /// the last time at which the source confirmed that its high watermark had not moved.
    pub(super) fn as_of(&self, committed: Offset, unchanged: Option<Millis>) -> Option<Millis> {
        match self.pending {
            Some([_, (end, at)]) if end <= committed => Some(at).max(unchanged),
            Some([(end, at), _]) if end <= committed => Some(at),
            _ => None,
        }
        .max(self.reached)
    }

    /// Remembers what [`Lag::as_of`] returns.
    pub(super) fn settle(&mut self, committed: Offset, unchanged: Option<Millis>) {
        self.reached = self.as_of(committed, unchanged);
    }

    /// Records the source's high watermark, from the response to a fetch that was sent at the time `sent`.
    pub(super) fn note(&mut self, source_end: Offset, sent: Millis, committed: Offset) {
        let newest = (source_end, sent);
        let oldest = self.pending.into_iter().flatten().find(|(end, _)| *end > committed);
        self.pending = Some([oldest.unwrap_or(newest), newest]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_never_catches_up_is_as_old_as_what_it_has_passed() {
        let mut lag = Lag::default();
        for round in 1..=5 {
            let committed = Offset(10 * (round - 1));
            lag.settle(committed, None);
            lag.note(Offset(10 * round + 5), Millis(round), committed);
        }
        assert_eq!(lag.as_of(Offset(40), None), Some(Millis(3)));
        assert_eq!(lag.as_of(Offset(45), Some(Millis(9))), Some(Millis(4)));
        assert_eq!(lag.as_of(Offset(55), Some(Millis(9))), Some(Millis(9)));
    }
}
