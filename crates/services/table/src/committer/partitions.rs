//! Decides which partitions a round reads, and in which order.

use std::collections::VecDeque;

use chronik_types::{LeaderEpoch, Offset, PartitionIndex, SortedMap};

use crate::progress::Progress;

/// What a committer remembers of its topic's partitions between rounds.
#[derive(Default)]
pub struct Partitions {
    /// The leader epoch in which each log was last seen to contain the table's position.
    validated: SortedMap<PartitionIndex, LeaderEpoch>,
    /// The partition with which the next round begins.
    first: PartitionIndex,
}

impl Partitions {
    /// Returns the partitions to read, each with its end. `epochs` and `ends` are the leader epochs and the last stable
    /// offsets, by index. A partition without new records is read after a change of leader, to detect a truncation.
    pub fn due(
        &self,
        progress: &Progress,
        epochs: &[LeaderEpoch],
        ends: &[Option<Offset>],
    ) -> VecDeque<(PartitionIndex, Offset)> {
        assert_eq!(epochs.len(), ends.len(), "each partition has an epoch and an end");
        let due = ends.iter().enumerate().filter_map(|(at, end)| {
            let index = PartitionIndex(at as i32);
            let is_validated = self.validated.get(&index) == Some(&epochs[at]);
            end.filter(|end| *end != progress.positions[at].next || !is_validated).map(|end| (index, end))
        });
        let mut due: VecDeque<_> = due.collect();
        due.rotate_left(due.partition_point(|(index, _)| *index < self.first));
        due
    }

    /// Records a committed round. It has read `finished` to their ends, and stopped in the first of `unfinished`.
    pub fn end_round(
        &mut self,
        epochs: &[LeaderEpoch],
        finished: &[PartitionIndex],
        unfinished: &[PartitionIndex],
    ) {
        self.validated.extend(finished.iter().map(|index| (*index, epochs[index.0 as usize])));
        // The partition that has used up this round comes last in the next.
        self.first = match unfinished {
            [] => self.first,
            [only] => PartitionIndex(only.0 + 1),
            [_, next, ..] => *next,
        };
    }
}
