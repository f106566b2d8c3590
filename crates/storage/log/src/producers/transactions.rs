//! The transactions that hold back the last stable offset.
//!
//! The last stable offset cannot pass the first offset of an open transaction. The same holds for a completed
//! transaction until its marker is below the high watermark, since a new leader may not have the marker.

use chronik_types::{Offset, ProducerId, SortedMap};

/// The transactions that hold back the last stable offset. The content is `None` while there are none, so that most
/// logs need no memory for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Transactions(Option<Box<Unstable>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Unstable {
    /// The producers of the open transactions, by first offset.
    open: SortedMap<Offset, ProducerId>,
    /// The marker offsets of the completed transactions, by first offset.
    completed: SortedMap<Offset, Offset>,
}

impl Transactions {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn begin(&mut self, producer_id: ProducerId, first_offset: Offset) {
        self.0.get_or_insert_default().open.insert(first_offset, producer_id);
    }

    /// Completes a transaction. Returns the last stable offset as of the marker, for the transaction index: the first
    /// offset of the earliest transaction that another producer has open, or else the offset after the marker.
    pub(super) fn complete(&mut self, producer_id: ProducerId, first: Offset, marker: Offset) -> Offset {
        let unstable = self.0.get_or_insert_default();
        unstable.open.remove(&first);
        unstable.completed.insert(first, marker);
        let other = unstable.open.iter().find(|&(_, &id)| id != producer_id);
        other.map_or(marker.next(), |(&first, _)| first)
    }

    pub(super) fn last_stable_offset(
        &mut self,
        high_watermark: Offset,
        keep: impl Fn(Offset, Offset) -> bool,
    ) -> Offset {
        let Some(unstable) = &mut self.0 else { return high_watermark };
        let pending = unstable.completed.iter().find(|&(_, &marker)| marker >= high_watermark);
        let passed = pending.map_or(high_watermark, |(&first, _)| first.min(high_watermark));
        unstable.completed.extract_if(..passed, |&first, &mut marker| !keep(first, marker)).for_each(drop);
        let stable = unstable.open.keys().next().map_or(passed, |&first| first.min(passed));
        self.free_if_empty();
        stable
    }

    pub(super) fn start_raised(&mut self, start: Offset) {
        if let Some(unstable) = &mut self.0 {
            unstable.completed.retain(|_, marker| *marker >= start);
        }
        self.free_if_empty();
    }

    fn free_if_empty(&mut self) {
        self.0.take_if(|unstable| unstable.open.is_empty() && unstable.completed.is_empty());
    }
}
