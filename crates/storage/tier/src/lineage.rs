//! A replica's history of leader epochs, which decides which remote segments belong to its log.
//!
//! A record is identified by its offset together with its leader epoch. The offset alone is not enough: after an
//! unclean election, the segments of two leaders hold different records at the same offsets.
//!
//! Offsets before the first entry of an epoch list have [`LeaderEpoch::NONE`]: their records are in the old message
//! formats, or the list was lost. `NONE` is treated as matching every epoch.

use std::ops::Range;

use chronik_log::Log;
use chronik_types::{LeaderEpoch, Offset};

use crate::records::RemoteSegment;

/// The offsets of a log, remote ones included, and their leader epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// The epochs, ascending, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
}

impl Lineage {
    pub fn of(log: &Log) -> Lineage {
        Lineage { epochs: log.epochs().to_vec(), start: log.start_offset(), end: log.end_offset() }
    }

    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        self.run_at(offset).0
    }

    /// Whether all of the segment's records from the log start offset on belong to this log, with matching epochs.
    pub fn is_valid(&self, segment: &RemoteSegment) -> bool {
        let known_from = self.epochs.first().map_or(self.end, |(_, first)| self.start.max(*first));
        let agrees = |(epoch, run): (LeaderEpoch, Range<Offset>)| {
            let (own, end) = self.run_at(run.start.max(known_from));
            epoch == LeaderEpoch::NONE || run.end <= known_from || own == epoch && run.end <= end
        };
        segment.end > self.start && segment.end <= self.end && runs_of(segment).all(agrees)
    }

    /// Returns the epoch of an offset, and where that epoch ends.
    pub(crate) fn run_at(&self, offset: Offset) -> (LeaderEpoch, Offset) {
        let at = self.epochs.partition_point(|(_, first)| *first <= offset);
        let epoch = at.checked_sub(1).map_or(LeaderEpoch::NONE, |at| self.epochs[at].0);
        (epoch, self.epochs.get(at).map_or(self.end, |(_, first)| self.end.min(*first)))
    }

    /// Returns each epoch that has offsets in the log, with its range of offsets.
    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = (LeaderEpoch, Range<Offset>)> {
        runs(&self.epochs, self.start..self.end)
    }
}

/// Returns each epoch that has offsets in a segment, with its range of offsets.
pub(crate) fn runs_of(segment: &RemoteSegment) -> impl Iterator<Item = (LeaderEpoch, Range<Offset>)> {
    runs(&segment.epochs, segment.start..segment.end)
}

fn runs(
    epochs: &[(LeaderEpoch, Offset)],
    within: Range<Offset>,
) -> impl DoubleEndedIterator<Item = (LeaderEpoch, Range<Offset>)> {
    let run = move |at: usize| {
        let (epoch, first) = at.checked_sub(1).map_or((LeaderEpoch::NONE, within.start), |at| epochs[at]);
        (epoch, first.max(within.start)..epochs.get(at).map_or(within.end, |(_, next)| within.end.min(*next)))
    };
    (0..=epochs.len()).map(run).filter(|(_, offsets)| !offsets.is_empty())
}
