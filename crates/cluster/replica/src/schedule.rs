//! Which partitions each kind of periodic work must visit, so that its cost follows what has changed and not the number
//! of partitions (docs/design/scale.md).
//!
//! For each kind of [`Work`], a partition can be *marked*, because it has changed, and can have a *deadline*, at which
//! there is something to do even without a change. Partitions are known here by their slots in
//! [`crate::partitions::Partitions`]. Slots are grouped in blocks: a mark takes one bit, and deadlines take eight bytes
//! for each slot of a block that has any. An extra visit is harmless, so a slot's marks and deadlines are not cleared
//! when another partition reuses it.

use chronik_types::Millis;

/// A kind of periodic work on partitions. Each has one consumer, since taking a partition removes its mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Advancing the recovery point ([`chronik_log::Log::needs_checkpoint`]).
    Checkpoint,
    /// Writing the high watermark checkpoint.
    HighWatermark,
    /// Writing the other checkpoint files.
    CheckpointEntry,
    /// Removing lagging followers from the ISR, and retrying expansions.
    Isr,
    /// Syncing by `flush.ms`, after a roll, or when file descriptors run short.
    Flush,
    /// Deleting old segments.
    Retention,
    /// Saving the log start offset in the object store.
    SavedStart,
    /// Forgetting silent producers.
    Producers,
    /// Measuring how long open transactions hold back the last stable offset.
    Transactions,
    /// Choosing logs to compact.
    Compaction,
    /// Noting that the replica of a compacted partition is in sync.
    InSync,
    /// Writing the summaries of bare logs ([`chronik_log::Log::needs_summary`]).
    Summary,
    /// Uploading segments, and expiring remote ones. Changes mark only the partitions that are or were tiered.
    Tiering,
    /// Reporting sizes and traffic to the controller.
    Load,
    /// Updating the gauges that sum over partitions.
    Metrics,
}

const KINDS: usize = Work::Metrics as usize + 1;

/// A set of kinds of [`Work`], one bit each.
pub(crate) type Kinds = u16;

impl Work {
    pub(crate) const fn bit(self) -> Kinds {
        1 << self as u16
    }
}

/// When a partition that has just been visited needs its next visit. A change marks it in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Not before the partition changes.
    Idle,
    /// In the next round.
    Again,
    /// In the first round at or after this time. It is compared with each round's own reading of the wall clock, so a
    /// clock that jumps loses no deadline.
    At(Millis),
}

impl From<Option<Millis>> for Next {
    fn from(deadline: Option<Millis>) -> Next {
        deadline.map_or(Next::Idle, Next::At)
    }
}

const BLOCK: u32 = u64::BITS;

/// The marks and deadlines of 64 consecutive slots.
#[derive(Default)]
struct Block {
    marked: u64,
    deadlines: Option<Box<Deadlines>>,
}

struct Deadlines {
    /// The slots that have a deadline.
    set: u64,
    /// A lower bound on the earliest deadline.
    earliest: Millis,
    at: [Millis; BLOCK as usize],
}

impl Block {
    /// Returns the first slot at or after `from` that is marked or has an expired deadline, and clears both.
    fn pop(&mut self, from: u32, now: Millis) -> Option<u32> {
        let due = self.deadlines.as_mut().map_or(0, |deadlines| deadlines.due(now));
        let waiting = (self.marked | due) & (u64::MAX << from);
        let at = Some(waiting.trailing_zeros()).filter(|at| *at < BLOCK)?;
        self.marked &= !(1 << at);
        self.deadlines.take_if(|deadlines| {
            deadlines.set &= !(due & (1 << at));
            deadlines.set == 0
        });
        Some(at)
    }
}

impl Deadlines {
    /// Returns the slots whose deadlines have expired.
    fn due(&mut self, now: Millis) -> u64 {
        if self.earliest > now {
            return 0;
        }
        let mut due = 0;
        self.earliest = Millis(i64::MAX);
        for (slot, &at) in self.at.iter().enumerate().filter(|(slot, _)| self.set & (1 << slot) != 0) {
            self.earliest = self.earliest.min(at);
            if at <= now {
                due |= 1 << slot;
            }
        }
        due
    }
}

/// The marks and deadlines of a node's partitions.
#[derive(Default)]
pub(crate) struct Schedule {
    blocks: [Vec<Block>; KINDS],
}

impl Schedule {
    pub(crate) fn mark(&mut self, kinds: Kinds, slot: u32) {
        for kind in (0..KINDS).filter(|kind| kinds & (1 << kind) != 0) {
            self.block(kind, slot).marked |= 1 << (slot % BLOCK);
        }
    }

    fn block(&mut self, kind: usize, slot: u32) -> &mut Block {
        let blocks = &mut self.blocks[kind];
        let number = (slot / BLOCK) as usize;
        if number >= blocks.len() {
            blocks.resize_with(number + 1, Block::default);
        }
        &mut blocks[number]
    }

    pub(crate) fn has_marked(&self, work: Work) -> bool {
        self.blocks[work as usize].iter().any(|block| block.marked != 0)
    }

    /// Sets a deadline, unless the slot has an earlier one: of two visits that overlap, the one that saw the older
    /// state may finish last.
    pub(crate) fn set_deadline(&mut self, work: Work, slot: u32, at: Millis) {
        let block = self.block(work as usize, slot);
        let empty = || Box::new(Deadlines { set: 0, earliest: at, at: [at; BLOCK as usize] });
        let deadlines = block.deadlines.get_or_insert_with(empty);
        let index = (slot % BLOCK) as usize;
        if deadlines.set & (1 << index) == 0 || at < deadlines.at[index] {
            deadlines.at[index] = at;
        }
        deadlines.set |= 1 << index;
        deadlines.earliest = deadlines.earliest.min(at);
    }

    /// Returns the first slot from `from` on that is marked or due at `now`, and clears its mark and expired deadline.
    pub(crate) fn pop(&mut self, work: Work, from: u32, now: Millis) -> Option<u32> {
        let blocks = self.blocks[work as usize].get_mut((from / BLOCK) as usize..)?;
        (from / BLOCK..).zip(blocks).find_map(|(number, block)| {
            Some(number * BLOCK + block.pop(from.saturating_sub(number * BLOCK), now)?)
        })
    }
}

#[cfg(test)]
mod tests {

    use chronik_types::{SortedMap, SortedSet};
    use proptest::prelude::*;

    use super::*;

    fn round(schedule: &mut Schedule, work: Work, now: i64) -> Vec<u32> {
        let first = schedule.pop(work, 0, Millis(now));
        std::iter::successors(first, |slot| schedule.pop(work, slot + 1, Millis(now))).collect()
    }

    proptest! {
            /// The times of the rounds are in random order, as with a clock that jumps.
            #[test]
            fn a_round_gets_exactly_what_is_marked_or_due(
                steps in prop::collection::vec((0..8u8, 0..200u32, 0..100i64), 0..300),
            ) {
                let mut schedule = Schedule::default();
    let mut marked = SortedSet::new();
    let mut deadlines = SortedMap::new();
                for (what, slot, time) in steps {
                    match what {
                        0 => {
                            marked.extend(deadlines.extract_if(.., |_, at| *at <= time).map(|(slot, _)| slot));
                            let expected = Vec::from_iter(std::mem::take(&mut marked));
                            prop_assert_eq!(round(&mut schedule, Work::Flush, time), expected);
                        }
                        1 | 2 => {
                            schedule.mark(Work::Flush.bit(), slot);
                            marked.insert(slot);
                        }
                        _ => {
                            schedule.set_deadline(Work::Flush, slot, Millis(time));
                            deadlines.entry(slot).and_modify(|at| *at = time.min(*at)).or_insert(time);
                        }
                    }
                    prop_assert_eq!(schedule.has_marked(Work::Flush), !marked.is_empty());
                }
                round(&mut schedule, Work::Flush, i64::MAX);
                let mut blocks = schedule.blocks.iter().flatten();
                prop_assert!(blocks.all(|block| block.deadlines.is_none()), "no deadlines stay behind");
            }
        }
}
