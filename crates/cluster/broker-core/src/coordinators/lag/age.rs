//! Tracks, from one metrics scrape to the next, the age of the first record that a group has yet to process in a
//! partition. Performs no I/O.
//!
//! A group that has passed the end offset of the previous scrape is keeping up, and the age is interpolated between the
//! two scrapes. For any other group the record is read, and its timestamp is cached while the group does not move. The
//! offsets alone do not show whether such a group lags, because the last offsets of a partition may be transaction
//! markers, which no consumer has to commit.

use chronik_types::{Millis, Offset};

/// The longest time between two scrapes over which an age is interpolated.
const INTERPOLATED_MS_MAX: i64 = 65_000;
/// A record is read again after this time, since retention may have deleted it.
const KEPT_MS_MAX: i64 = 600_000;

/// The lag state of one group in one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Age {
    position: Offset,
    end: Offset,
    scraped_at: Millis,
    basis: Basis,
    /// When a read was last attempted.
    pub(super) tried_at: Millis,
}

#[derive(Clone, Copy, Debug)]
enum Basis {
    Unknown,
    /// The group keeps up, and its next record arrived at about this time.
    Estimate(Millis),
    /// The timestamp of the first record at or after `position`.
    Record {
        position: Offset,
        timestamp: Millis,
    },
    /// The offsets from `position` up to `next` hold nothing that a consumer gets.
    NoRecord {
        position: Offset,
        next: Offset,
    },
}

/// The outcome of a read.
#[derive(Clone, Copy, Debug)]
pub(super) enum Found {
    Record(Millis),
    /// There is no committed record between the start of the read and this offset.
    NothingBelow(Offset),
    Failure,
}

impl Age {
    /// Returns the state of a partition in which the group is at `position` and the high watermark at `end`.
    pub(super) fn scraped(previous: Option<Age>, position: Offset, end: Offset, now: Millis) -> Age {
        let basis = match previous {
            _ if position >= end => Basis::Estimate(now),
            Some(last) if position >= last.end && now.0 - last.scraped_at.0 <= INTERPOLATED_MS_MAX => {
                let behind = (now.0 - last.scraped_at.0).saturating_mul(end.0 - position.0);
                Basis::Estimate(Millis(now.0 - behind / (end.0 - last.end.0)))
            }
            None | Some(Age { basis: Basis::Estimate(_), .. }) => Basis::Unknown,
            Some(last) => last.basis,
        };
        let tried_at = previous.map_or(Millis::NONE, |last| last.tried_at);
        Age { position, end, scraped_at: now, basis, tried_at }
    }

    /// Returns the offset from which the partition should be read, or `None` if no read is needed.
    pub(super) fn wants_read(&self) -> Option<Offset> {
        match self.basis {
            Basis::Estimate(_) => None,
            Basis::Record { position, .. } if position == self.position => {
                (self.scraped_at.0 - self.tried_at.0 > KEPT_MS_MAX).then_some(position)
            }
            Basis::NoRecord { position, next } if position == self.position => {
                (next < self.end).then_some(next)
            }
            _ => Some(self.position),
        }
    }

    /// Records the outcome of the read that [`Age::wants_read`] asked for.
    pub(super) fn read(&mut self, found: Found) {
        let position = self.position;
        self.tried_at = self.scraped_at;
        self.basis = match (found, self.basis) {
            (Found::Record(timestamp), _) => Basis::Record { position, timestamp },
            (Found::NothingBelow(next), _) => Basis::NoRecord { position, next },
            (Found::Failure, kept @ Basis::Record { position: read, .. }) if read == position => kept,
            (Found::Failure, _) => Basis::Unknown,
        };
    }

    /// Returns the age in seconds, if it is known. While a new read is pending, it is the age of the record read last.
    pub(super) fn seconds(&self) -> Option<i64> {
        match self.basis {
            Basis::Unknown => None,
            Basis::NoRecord { .. } | Basis::Record { timestamp: Millis(..0), .. } => Some(0),
            Basis::Estimate(timestamp) | Basis::Record { timestamp, .. } => {
                Some((self.scraped_at.0 - timestamp.0).max(0) / 1000)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scrape(previous: Option<Age>, position: i64, end: i64, second: i64) -> Age {
        Age::scraped(previous, Offset(position), Offset(end), Millis(second * 1000))
    }

    #[test]
    fn a_group_that_keeps_up_costs_no_read() {
        let first = scrape(None, 100, 100, 1000);
        assert_eq!((first.wants_read(), first.seconds()), (None, Some(0)));
        let second = scrape(Some(first), 300, 400, 1030);
        assert_eq!((second.wants_read(), second.seconds()), (None, Some(10)));
        let after_a_pause = scrape(Some(second), 400, 401, 5000);
        assert_eq!((after_a_pause.wants_read(), after_a_pause.seconds()), (Some(Offset(400)), None));
    }

    #[test]
    fn the_record_of_a_group_that_stands_still_is_read_rarely() {
        let mut first = scrape(None, 5, 9, 1000);
        first.read(Found::Record(Millis(900_000)));
        let second = scrape(Some(first), 5, 12, 1030);
        assert_eq!((second.wants_read(), second.seconds()), (None, Some(130)));
        let mut late = scrape(Some(second), 5, 12, 1700);
        assert_eq!(late.wants_read(), Some(Offset(5)));
        late.read(Found::Failure);
        assert_eq!(late.seconds(), Some(800));
        assert_eq!(scrape(Some(late), 6, 12, 1730).wants_read(), Some(Offset(6)));
    }

    #[test]
    fn a_marker_at_the_end_has_no_age() {
        let mut first = scrape(None, 5, 6, 1000);
        first.read(Found::NothingBelow(Offset(6)));
        let second = scrape(Some(first), 5, 6, 9000);
        assert_eq!((second.wants_read(), second.seconds()), (None, Some(0)));
        assert_eq!(scrape(Some(second), 5, 8, 9030).wants_read(), Some(Offset(6)));
    }
}
