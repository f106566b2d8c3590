//! How far a table has read its topic. It is kept in the table's properties, and changes only together with its rows.

use chronik_iceberg::metadata::Properties;
use chronik_types::{LeaderEpoch, Offset, PartitionIndex};
use serde::de::DeserializeOwned;
use serde_json::json;

const NEXT_OFFSETS: &str = "chronik.next-offsets";
const EPOCHS: &str = "chronik.leader-epochs";
const BAD: &str = "chronik.bad-records";
const MISSED: &str = "chronik.missed-offsets";
const DIVERGED: &str = "chronik.diverged-offsets";
const GAPS: &str = "chronik.gaps";
/// How many of the last gaps are described.
const GAPS_MAX: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// By partition. Empty until the first commit.
    pub(crate) positions: Vec<Position>,
    pub(crate) bad_records: u64,
    pub(crate) missed_offsets: u64,
    pub(crate) diverged_offsets: u64,
    gaps: Vec<String>,
}

/// Where a partition is read next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// [`Offset::NONE`] stands for the log's start, wherever that is.
    pub(crate) next: Offset,
    /// The leader epoch of the last batch, by which the leader tells whether its log still has that batch.
    pub(crate) epoch: LeaderEpoch,
    /// Where that epoch began to be read.
    pub(crate) epoch_start: Offset,
}

impl Position {
    pub(crate) fn at(next: Offset) -> Position {
        Position { next, epoch: LeaderEpoch::NONE, epoch_start: next }
    }
}

impl Progress {
    /// Returns `None` if the properties are malformed.
    pub(crate) fn of(properties: &Properties) -> Option<Progress> {
        fn read<T: DeserializeOwned + Default>(properties: &Properties, key: &str) -> Option<T> {
            properties.get(key).map_or_else(|| Some(T::default()), |text| serde_json::from_str(text).ok())
        }
        let next: Vec<i64> = read(properties, NEXT_OFFSETS)?;
        let epochs: Vec<(i32, i64)> =
            read(properties, EPOCHS).filter(|epochs: &Vec<_>| epochs.len() == next.len())?;
        let position = |(next, (epoch, start))| Position {
            next: Offset(next),
            epoch: LeaderEpoch(epoch),
            epoch_start: Offset(start),
        };
        Some(Progress {
            positions: next.into_iter().zip(epochs).map(position).collect(),
            bad_records: read(properties, BAD)?,
            missed_offsets: read(properties, MISSED)?,
            diverged_offsets: read(properties, DIVERGED)?,
            gaps: read(properties, GAPS)?,
        })
    }

    pub(crate) fn properties(&self) -> Properties {
        let epochs: Vec<_> = self.positions.iter().map(|one| (one.epoch.0, one.epoch_start.0)).collect();
        let all = [
            (NEXT_OFFSETS, json!(self.next_offsets())),
            (EPOCHS, json!(epochs)),
            (BAD, json!(self.bad_records)),
            (MISSED, json!(self.missed_offsets)),
            (DIVERGED, json!(self.diverged_offsets)),
            (GAPS, json!(self.gaps)),
        ];
        all.into_iter().map(|(key, value)| (key.to_owned(), value.to_string())).collect()
    }

    pub(crate) fn next_offsets(&self) -> Vec<i64> {
        self.positions.iter().map(|position| position.next.0).collect()
    }

    /// Gives a topic's new partitions their positions. The table needs all of one that is added after its first commit.
    pub(crate) fn extend(&mut self, partitions: usize) {
        let start = if self.positions.is_empty() { Offset::NONE } else { Offset::ZERO };
        self.positions.resize(partitions.max(self.positions.len()), Position::at(start));
    }

    /// Continues a partition at `to`, and records the offsets that this skips or reads again.
    pub(crate) fn jump(&mut self, index: PartitionIndex, to: Offset) {
        let from = std::mem::replace(&mut self.positions[index.0 as usize], Position::at(to)).next;
        if from == Offset::NONE || from == to {
            return;
        }
        let (count, what) = if from < to {
            (&mut self.missed_offsets, "were deleted before the table had them")
        } else {
            (&mut self.diverged_offsets, "were lost by the topic; their rows stay")
        };
        *count += from.0.abs_diff(to.0);
        self.gaps.push(format!(
            "partition {index}: the offsets {} to {} {what}",
            from.min(to),
            from.max(to).0 - 1
        ));
        self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
    }

    /// Returns the descriptions of the gaps that `before` lacks.
    pub(crate) fn gaps_since<'a>(&'a self, before: &'a Progress) -> impl Iterator<Item = &'a String> {
        self.gaps.iter().filter(|gap| !before.gaps.contains(gap))
    }
}
