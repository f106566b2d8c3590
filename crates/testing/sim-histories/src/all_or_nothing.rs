//! Atomicity: `READ_COMMITTED` consumers see all of a transaction's records or none, across all of its partitions
//! (KIP-98).
//!
//! An acknowledged commit is binding; if the response was lost, either outcome is allowed. No record is read from a
//! transaction whose commit was not requested, and no consumer reads past an open transaction.

use chronik_types::{SortedMap, SortedSet};

use crate::Violation;

/// A transaction: its producer and its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    /// The producer's slot: the number in its transactional id.
    pub slot: u64,
    /// The transaction's number, counted from 1 for each slot.
    pub number: u64,
}

/// A record: its transaction, and its number within the transaction.
pub type Record = (Id, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// Its commit was not requested.
    NotCommitted,
    /// Its commit was requested but not acknowledged.
    Unknown,
    Committed,
}

/// The recorded history of all transactions.
#[derive(Debug, Default)]
pub struct Ledger {
    /// Each transaction's record count and outcome.
    known: SortedMap<Id, (u64, Outcome)>,
    /// The partition and offset of each batch, for the transactions whose commit has not been requested yet.
    batches: SortedMap<Id, Vec<(i32, i64)>>,
    /// The next offset of each partition's reader.
    readers: SortedMap<i32, i64>,
    /// Transactions that a consumer had already passed when their commit was requested, so they must have timed out.
    passed: SortedSet<Id>,
}

impl Ledger {
    /// Records the start of a transaction with `records` records.
    pub fn begin(&mut self, id: Id, records: u64) {
        self.known.insert(id, (records, Outcome::NotCommitted));
    }

    /// Records that a batch of the transaction was acknowledged at `offset`.
    pub fn written(&mut self, id: Id, partition: i32, offset: i64) {
        self.batches.entry(id).or_default().push((partition, offset));
    }

    /// Records that a consumer has read everything before `next`.
    pub fn read_up_to(&mut self, partition: i32, next: i64) {
        self.readers.insert(partition, next);
    }

    /// Records that the transaction's commit is about to be requested.
    pub fn commit_requested(&mut self, id: Id) {
        self.turn(id, Outcome::Unknown);
        let is_passed = |(partition, offset): &(i32, i64)| self.readers.get(partition) > Some(offset);
        if self.batches.remove(&id).unwrap_or_default().iter().any(is_passed) {
            self.passed.insert(id);
        }
    }

    /// Records an acknowledged commit, and checks that no consumer read past the transaction while it was open.
    pub fn commit_confirmed(&mut self, id: Id) -> Result<(), Violation> {
        self.turn(id, Outcome::Committed);
        if self.passed.contains(&id) {
            return Err(Violation::new(
                "all or nothing",
                format!("a reader got past {id:?} while it was open"),
            ));
        }
        Ok(())
    }

    fn turn(&mut self, id: Id, to: Outcome) {
        self.known.entry(id).and_modify(|(_, fate)| *fate = to);
    }

    /// Returns how many transactions were acknowledged as committed.
    pub fn committed_count(&self) -> u64 {
        self.known.values().filter(|(_, fate)| *fate == Outcome::Committed).count() as u64
    }

    /// Checks that a record which a consumer saw belongs to a transaction whose commit was requested.
    pub fn seen(&self, id: Id) -> Result<(), Violation> {
        match self.known.get(&id) {
            Some((_, Outcome::NotCommitted)) | None => {
                Err(Violation::new("all or nothing", format!("{id:?} was read, and never committed")))
            }
            Some(_) => Ok(()),
        }
    }

    /// Checks the final contents of the partitions, given as record numbers by transaction, against the recorded
    /// outcomes.
    pub fn judge(&self, read: &SortedMap<Id, Vec<u64>>) -> Result<(), Violation> {
        for (id, (records, fate)) in &self.known {
            let found = read.get(id).map_or(&[][..], Vec::as_slice);
            let distinct: SortedSet<u64> = found.iter().copied().collect();
            let is_whole = distinct.len() == found.len() && distinct.iter().copied().eq(0..*records);
            let is_right = match fate {
                Outcome::NotCommitted => found.is_empty(),
                Outcome::Unknown => found.is_empty() || is_whole,
                Outcome::Committed => is_whole,
            };
            if !is_right {
                let what = format!("{id:?} of {records} records is {fate:?}, and {found:?} are there");
                return Err(Violation::new("all or nothing", what));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_past_an_open_transaction_is_found() {
        for (next, is_right) in [(5, true), (6, false)] {
            let mut ledger = Ledger::default();
            let id = Id { slot: 1, number: 1 };
            ledger.written(id, 0, 5);
            ledger.read_up_to(0, next);
            ledger.commit_requested(id);
            assert_eq!(ledger.commit_confirmed(id).is_ok(), is_right);
        }
    }

    #[test]
    fn parts_doubles_and_ghosts_are_found() {
        let confirmed = Id { slot: 1, number: 1 };
        let asked = Id { slot: 1, number: 2 };
        let open = Id { slot: 2, number: 1 };
        let mut ledger = Ledger::default();
        for id in [confirmed, asked, open] {
            ledger.begin(id, 2);
        }
        ledger.commit_requested(confirmed);
        ledger.commit_confirmed(confirmed).unwrap();
        ledger.commit_requested(asked);
        assert!(ledger.seen(asked).is_ok() && ledger.seen(open).is_err());
        let judge = |read: &[(Id, &[u64])]| {
            ledger.judge(&read.iter().map(|(id, found)| (*id, found.to_vec())).collect()).is_ok()
        };
        assert!(judge(&[(confirmed, &[0, 1])]) && judge(&[(confirmed, &[1, 0]), (asked, &[0, 1])]));
        assert!(!judge(&[]), "a committed one is lost");
        assert!(!judge(&[(confirmed, &[0])]) && !judge(&[(confirmed, &[0, 1]), (asked, &[1])]), "a part");
        assert!(!judge(&[(confirmed, &[0, 1, 1])]), "a double");
        assert!(!judge(&[(confirmed, &[0, 1]), (open, &[0, 1])]), "one that was never committed");
    }
}
