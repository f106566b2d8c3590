//! The record oracle: remembers what producers and consumers were told, and checks later reads against it.
//!
//! - An acknowledged acks=all batch is in the log, at the offset that was acknowledged.
//! - No record appears twice, and each producer's records are in the order they were sent, without gaps.
//! - A record that a consumer saw stays at its offset: nothing below the high watermark is ever lost or changed.
//!
//! A request whose response was lost has an unknown outcome: its records appear once or not at all.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronik_types::SortedMap;

/// A partition of the workload's topic.
pub type Partition = i32;

/// Identifies a record by its producer and its number within that producer's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    /// The producer.
    pub producer: u64,
    /// The record's number, counted from 0 for each producer.
    pub number: u64,
}

impl RecordId {
    /// Reads the id from a record's value.
    pub fn parse(value: &[u8]) -> Option<RecordId> {
        let (producer, number) = std::str::from_utf8(value).ok()?.split_once(':')?;
        Some(RecordId { producer: producer.parse().ok()?, number: number.parse().ok()? })
    }
}

/// The record oracle. Clones share its state.
#[derive(Clone, Default)]
pub struct Oracle {
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    acked: SortedMap<Partition, SortedMap<i64, RecordId>>,
    seen: SortedMap<Partition, SortedMap<i64, RecordId>>,
    violations: Vec<String>,
}

impl Oracle {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a batch of `count` records, starting with `first`, was acknowledged at `offset`.
    pub fn acked(&self, partition: Partition, offset: i64, first: RecordId, count: u64) {
        let mut known = self.lock();
        let acked = known.acked.entry(partition).or_default();
        let mut violations = Vec::new();
        for at in 0..count {
            let offset = offset + at as i64;
            let id = RecordId { number: first.number + at, ..first };
            if let Some(other) = acked.insert(offset, id).filter(|other| *other != id) {
                violations
                    .push(format!("{partition}@{offset} was acknowledged for {other:?} and for {id:?}"));
            }
        }
        known.violations.extend(violations);
    }

    /// Records that a consumer saw record `id` at `offset`.
    pub fn saw(&self, partition: Partition, offset: i64, id: RecordId) {
        let mut known = self.lock();
        let before = known.seen.entry(partition).or_default().insert(offset, id);
        if let Some(other) = before.filter(|other| *other != id) {
            known.violations.push(format!("{partition}@{offset} was {other:?} and is now {id:?}"));
        }
    }

    /// Records a violation.
    pub fn violated(&self, what: String) {
        crate::journal::note(&what);
        self.lock().violations.push(what);
    }

    /// How many records were acknowledged.
    pub fn acked_count(&self) -> usize {
        self.lock().acked.values().map(SortedMap::len).sum()
    }

    /// How many records of each partition were acknowledged.
    pub fn acked_by_partition(&self) -> SortedMap<Partition, usize> {
        self.lock().acked.iter().map(|(partition, acked)| (*partition, acked.len())).collect()
    }

    /// Checks the whole content of a partition, read after the cluster has settled.
    pub fn judge(&self, partition: Partition, log: &[(i64, RecordId)]) {
        if let Some((at, (offset, _))) = (0..).zip(log).find(|(at, (offset, _))| offset != at) {
            self.lock().violations.push(format!("{partition}: offset {offset} follows {at} records"));
        }
        self.judge_among_others(partition, log);
    }

    /// As [`Oracle::judge`], for a partition that also holds transactions, which `log` leaves out.
    pub fn judge_among_others(&self, partition: Partition, log: &[(i64, RecordId)]) {
        let content: SortedMap<i64, RecordId> = log.iter().copied().collect();
        let mut known = self.lock();
        let mut found = Vec::new();
        for (what, expected) in [("acknowledged", &known.acked), ("seen", &known.seen)] {
            for (offset, id) in expected.get(&partition).into_iter().flatten() {
                if content.get(offset) != Some(id) {
                    let is = content.get(offset);
                    found.push(format!("{partition}@{offset}: {id:?} was {what}, but there is {is:?}"));
                }
            }
        }
        let mut next: SortedMap<u64, u64> = SortedMap::new();
        for (offset, id) in log {
            let expected = next.entry(id.producer).or_insert(0);
            if id.number != *expected {
                found.push(format!("{partition}@{offset}: {id:?}, but number {expected} was due"));
            }
            *expected = id.number + 1;
        }
        known.violations.extend(found);
    }

    /// Returns all violations found.
    pub fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A0: RecordId = RecordId { producer: 1, number: 0 };
    const A1: RecordId = RecordId { producer: 1, number: 1 };

    fn judged(log: &[(i64, RecordId)]) -> usize {
        let oracle = Oracle::default();
        oracle.acked(0, 0, A0, 1);
        oracle.saw(0, 1, A1);
        oracle.judge(0, log);
        oracle.violations().len()
    }

    #[test]
    fn losses_doubles_and_gaps_are_found() {
        assert_eq!(judged(&[(0, A0), (1, A1)]), 0);
        assert!(judged(&[(0, A0)]) > 0, "what was seen is lost");
        assert!(judged(&[(0, A1), (1, A0)]) > 0, "the order is wrong");
        assert!(judged(&[(0, A0), (1, A1), (2, A1)]) > 0, "one is doubled");
        assert!(judged(&[(1, A0), (2, A1)]) > 0, "an offset is missing");
    }
}
