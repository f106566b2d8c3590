//! The ledger tracks a coordinator's uncommitted decisions in one leader epoch, and the callers that wait for them.
//!
//! A decision (the outcome of a request or timer) changes the state immediately, but its reply waits until all records
//! so far are committed. Error replies wait too, because they may be based on uncommitted state. If the log refuses an
//! append, [`Ledger::refused`] rolls back to the last successful append, and fails the callers that came after it.
//!
//! The ledger does no I/O. The engine appends the batches from [`Ledger::appends`] at exactly their offsets.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::Bytes;
use chronik_records::batch::EndTxnMarker;
use chronik_types::permit::{Deletion, Permit, Trust};
use chronik_types::{LeaderEpoch, Offset, ProducerEpoch};

use crate::Encoded;
use crate::machine::{CoordinatorState, Entry, Machine, Producer, Undo};

/// The end of a transaction, as its marker describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionResult {
    /// The transaction's producer, with the marker's epoch.
    pub producer: Producer,
    /// The marker: commit or abort, and the transaction coordinator's epoch.
    pub marker: EndTxnMarker,
    /// Whether the producer uses transaction version 2 (KIP-890), in which the marker's epoch is that of its next
    /// transaction.
    pub raises_epoch: bool,
}

impl TransactionResult {
    /// Returns the lowest producer epoch that belongs to neither this transaction nor an earlier one.
    pub fn below(&self) -> ProducerEpoch {
        let epoch = self.producer.epoch;
        if self.raises_epoch { epoch } else { ProducerEpoch(epoch.0.saturating_add(1)) }
    }
}

/// The kind of batch that an [`Append`] becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// Records that take effect on their own.
    Plain,
    /// Records of this producer's transaction.
    Transactional(Producer),
    /// A single transaction marker.
    Marker(TransactionResult),
}

/// Records that must enter the partition's log as one batch, or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// The offset of the first record. The engine appends the batch at exactly this offset or not at all.
    pub base_offset: Offset,
    /// The epoch that the batch is written in.
    pub epoch: LeaderEpoch,
    /// The kind of batch.
    pub kind: BatchKind,
    /// The records, never empty.
    pub records: Vec<Encoded>,
}

/// The end of the partition's log when leadership begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Log {
    /// The epoch in which this node leads the partition.
    pub epoch: LeaderEpoch,
    /// The log end offset. All records below it have been replayed into the machine.
    pub end: Offset,
    /// An offset up to which the log is known to be committed; it may be below the high watermark.
    pub committed: Offset,
}

struct Waiting<T, R> {
    until: Offset,
    token: T,
    reply: R,
}

/// A coordinator's speculative state, with its unappended batches and waiting callers. `T` is a caller's token, `R` a
/// reply.
pub struct Ledger<S: CoordinatorState, T, R> {
    machine: Machine<S>,
    epoch: LeaderEpoch,
    end: Offset,
    committed: Offset,
    waiting: VecDeque<Waiting<T, R>>,
    /// An undo entry for each record that is not appended yet, oldest first.
    unwritten: VecDeque<Undo<S>>,
    appends: Vec<Append>,
    /// Whether a decision was refused for its size, since the engine last asked.
    was_too_large: Cell<bool>,
    /// The deletions requested since the engine last collected them, whether they were permitted or not.
    asked: RefCell<Vec<(Trust, Deletion)>>,
}

impl<S: CoordinatorState, T, R> Ledger<S, T, R> {
    /// Creates the ledger of a new leader, with a machine that was loaded from the log.
    pub fn new(machine: Machine<S>, log: Log) -> Self {
        assert!(log.committed <= log.end, "only what the log has can be committed");
        Ledger {
            machine,
            epoch: log.epoch,
            end: log.end,
            committed: log.committed,
            waiting: VecDeque::new(),
            unwritten: VecDeque::new(),
            appends: Vec::new(),
            was_too_large: Cell::new(false),
            asked: RefCell::default(),
        }
    }

    /// Notes that a decision is refused because its batch would exceed the log's limit.
    pub fn note_too_large(&self) {
        self.was_too_large.set(true);
    }

    /// Returns whether [`Ledger::note_too_large`] was called since the last call of this method.
    pub(crate) fn take_too_large(&self) -> bool {
        self.was_too_large.take()
    }

    /// Returns `tombstones` if [`Permit::decide`] allows the deletion that they carry out, and an empty list otherwise.
    pub fn permitted(
        &self,
        trust: Trust,
        deletion: Deletion,
        tombstones: impl Iterator<Item = S::Change>,
    ) -> Vec<S::Change> {
        self.asked.borrow_mut().push((trust, deletion.clone()));
        if Permit::decide(trust, deletion).is_some() { tombstones.collect() } else { Vec::new() }
    }

    /// Returns the deletions that were asked for since the last call.
    pub(crate) fn take_asked(&self) -> Vec<(Trust, Deletion)> {
        self.asked.take()
    }

    /// Returns the speculative machine, which includes uncommitted changes.
    pub fn machine(&self) -> &Machine<S> {
        &self.machine
    }

    /// The epoch in which this node leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Returns the offset at which the log will end when all decisions so far are appended.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Whether the log is committed up to (excluding) `until`.
    pub fn is_committed(&self, until: Offset) -> bool {
        until <= self.committed
    }

    /// Applies changes, queues them as one batch, and answers the caller once they are committed. With no changes, the
    /// reply only waits for the earlier decisions to commit.
    pub fn write(&mut self, changes: &[S::Change], caller: Option<(T, R)>) {
        let records = changes.iter().map(S::encode).collect();
        self.submit(BatchKind::Plain, records, changes.iter().map(Entry::Change), caller);
    }

    /// Like [`Ledger::write`], for changes that take effect when the producer's transaction commits.
    pub fn write_pending(&mut self, producer: Producer, changes: &[S::Change], caller: Option<(T, R)>) {
        let records = changes.iter().map(S::encode).collect();
        let entries = changes.iter().map(|change| Entry::Pending(producer, change));
        self.submit(BatchKind::Transactional(producer), records, entries, caller);
    }

    /// Writes a transaction marker, which applies or discards the transaction's pending changes.
    pub fn end_transaction(&mut self, ending: TransactionResult, caller: Option<(T, R)>) {
        let TransactionResult { producer, marker, .. } = ending;
        let key = Bytes::copy_from_slice(&marker.control_type().key());
        let record = Encoded { key, value: Some(Bytes::copy_from_slice(&marker.value())) };
        let entry = Entry::End(producer.id, marker.commit);
        self.submit(BatchKind::Marker(ending), vec![record], std::iter::once(entry), caller);
    }

    fn submit<'a>(
        &mut self,
        kind: BatchKind,
        records: Vec<Encoded>,
        entries: impl Iterator<Item = Entry<'a, S::Change>>,
        caller: Option<(T, R)>,
    ) where
        S::Change: 'a,
    {
        let base_offset = self.end;
        let undos = self.unwritten.len();
        for entry in entries {
            self.unwritten.push_back(self.machine.apply(&entry));
        }
        assert_eq!(
            self.unwritten.len() - undos,
            records.len(),
            "every record can be undone until it is appended"
        );
        self.end = self.end.plus(records.len() as i64);
        if !records.is_empty() {
            self.appends.push(Append { base_offset, epoch: self.epoch, kind, records });
        }
        if let Some((token, reply)) = caller {
            assert!(
                self.waiting.back().is_none_or(|last| last.until <= self.end),
                "replies wait in the order of their decisions"
            );
            self.waiting.push_back(Waiting { until: self.end, token, reply });
        }
    }

    /// Removes and returns the batches to append, in order.
    #[must_use = "the ledger assumes that the caller appends these batches"]
    pub fn appends(&mut self) -> Vec<Append> {
        std::mem::take(&mut self.appends)
    }

    /// Records that everything below `until` has been appended, and so can no longer be rolled back.
    pub fn written(&mut self, until: Offset) {
        assert!(until <= self.end, "only what was decided is appended");
        let first = self.end.0 - self.unwritten.len() as i64;
        let count = usize::try_from(until.0 - first).unwrap_or(0);
        self.unwritten.drain(..count.min(self.unwritten.len()));
    }

    /// Rolls back all decisions that are not appended yet, after the log refused them and the engine dropped them.
    /// Returns the callers that waited for them, and the inverse changes, which identify the affected keys.
    #[must_use = "each token is a waiting caller"]
    pub fn refused(&mut self) -> (Vec<T>, Vec<S::Change>) {
        self.appends.clear();
        self.end = self.end.plus(-(self.unwritten.len() as i64));
        debug_assert!(self.committed <= self.end, "nothing that is committed is rolled back");
        let mut undone = Vec::new();
        while let Some(undo) = self.unwritten.pop_back() {
            undone.extend(self.machine.undo(undo));
        }
        let stay = self.waiting.iter().take_while(|waiting| waiting.until <= self.end).count();
        (self.waiting.drain(stay..).map(|waiting| waiting.token).collect(), undone)
    }

    /// Records that the log is committed up to (excluding) `committed`. The committed offset never moves back.
    pub fn committed(&mut self, committed: Offset) {
        assert!(committed <= self.end, "only what was decided is committed");
        self.committed = self.committed.max(committed);
    }

    /// Removes and returns the replies whose decisions are committed, in decision order.
    #[must_use = "each token is a waiting caller"]
    pub fn ready(&mut self) -> Vec<(T, R)> {
        let ready = self.waiting.iter().take_while(|waiting| waiting.until <= self.committed).count();
        self.waiting.drain(..ready).map(|waiting| (waiting.token, waiting.reply)).collect()
    }

    /// Gives up leadership, and returns every waiting token. The replies are dropped, because their decisions may or
    /// may not survive.
    #[must_use = "each token is a waiting caller"]
    pub fn resign(self) -> Vec<T> {
        self.waiting.into_iter().map(|waiting| waiting.token).collect()
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::ProducerId;

    use chronik_types::SortedMap;
    use chronik_types::codec::DecodeError;

    use super::*;

    /// A toy state that maps bytes to bytes.
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Letters(SortedMap<u8, u8>);

    impl CoordinatorState for Letters {
        type Change = (u8, Option<u8>);
        type Key = u8;

        fn apply(&mut self, (key, value): &Self::Change) {
            match value {
                Some(value) => self.0.insert(*key, *value),
                None => self.0.remove(key),
            };
        }
        fn inverse(&self, (key, _): &Self::Change) -> Self::Change {
            (*key, self.0.get(key).copied())
        }
        fn pending_key((key, _): &Self::Change) -> Option<&u8> {
            Some(key)
        }
        fn discards((key, value): &Self::Change) -> Option<&u8> {
            value.is_none().then_some(key)
        }
        fn encode((key, value): &Self::Change) -> Encoded {
            let value = value.map(|value| Bytes::copy_from_slice(&[value]));
            Encoded { key: Bytes::copy_from_slice(&[*key]), value }
        }
        fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self::Change>, DecodeError> {
            Ok(Some((key[0], value.map(|value| value[0]))))
        }
    }

    const PRODUCER: Producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(0) };
    const COMMIT: TransactionResult = TransactionResult {
        producer: PRODUCER,
        marker: EndTxnMarker { commit: true, coordinator_epoch: 1 },
        raises_epoch: false,
    };

    fn ledger() -> Ledger<Letters, &'static str, i32> {
        let log = Log { epoch: LeaderEpoch(7), end: Offset(100), committed: Offset(100) };
        Ledger::new(Machine::default(), log)
    }

    #[test]
    fn an_answer_waits_for_its_batch_and_a_refusal_for_what_it_read() {
        let mut ledger = ledger();
        ledger.write(&[], Some(("early", 0)));
        assert_eq!(ledger.ready(), [("early", 0)], "nothing was in flight");
        ledger.write(&[(b'a', Some(1)), (b'b', Some(2))], Some(("two", 2)));
        ledger.write(&[], Some(("late", 3)));
        assert_eq!(ledger.machine().state().0.len(), 2, "the state is ahead");
        let appends = ledger.appends();
        assert_eq!((appends.len(), appends[0].base_offset, appends[0].records.len()), (1, Offset(100), 2));
        ledger.committed(Offset(101));
        assert_eq!(ledger.ready(), []);
        ledger.committed(Offset(102));
        assert_eq!(ledger.ready(), [("two", 2), ("late", 3)]);
        ledger.write(&[(b'c', Some(1))], Some(("lost", 4)));
        assert_eq!(ledger.resign(), ["lost"]);
    }

    #[test]
    fn a_refused_append_is_rolled_back() {
        let mut ledger = ledger();
        ledger.write(&[(b'a', Some(1))], Some(("kept", 1)));
        ledger.write_pending(PRODUCER, &[(b'b', Some(2))], None);
        assert_eq!(ledger.appends().len(), 2);
        ledger.written(Offset(102));
        let before = ledger.machine().clone();
        ledger.write(&[(b'a', None), (b'c', Some(3)), (b'c', Some(4))], Some(("refused", 1)));
        ledger.end_transaction(COMMIT, Some(("marker", 1)));
        ledger.write_pending(PRODUCER, &[(b'd', Some(2))], None);
        ledger.write(&[], Some(("reader", 1)));
        assert_eq!(ledger.machine().state().0, SortedMap::from([(b'b', 2), (b'c', 4)]));
        let (callers, undone) = ledger.refused();
        assert_eq!((callers, undone.len()), (vec!["refused", "marker", "reader"], 4));
        assert_eq!(ledger.machine(), &before);
        assert_eq!(ledger.appends(), []);
        ledger.write(&[(b'd', Some(1))], None);
        assert_eq!(ledger.appends()[0].base_offset, Offset(102), "it goes on from what is written");
        ledger.committed(Offset(102));
        assert_eq!(ledger.ready(), [("kept", 1)]);
    }

    #[test]
    fn a_marker_decides_and_replay_says_the_same() {
        let mut ledger = ledger();
        ledger.write_pending(PRODUCER, &[(b'a', Some(2))], None);
        ledger.write(&[(b'a', Some(1))], None);
        assert_eq!((ledger.machine().state().0[&b'a'], ledger.machine().pending().count()), (1, 1));
        ledger.end_transaction(COMMIT, None);
        assert_eq!((ledger.machine().state().0[&b'a'], ledger.machine().pending().count()), (2, 0));
        let mut replayed = Machine::<Letters>::default();
        for append in ledger.appends() {
            for record in &append.records {
                match append.kind {
                    BatchKind::Marker(ending) => replayed.end_transaction(ending.producer.id, true),
                    BatchKind::Plain => drop(replayed.replay(None, &record.key, record.value.as_ref())),
                    BatchKind::Transactional(by) => {
                        drop(replayed.replay(Some(by), &record.key, record.value.as_ref()));
                    }
                }
            }
        }
        assert_eq!(&replayed, ledger.machine());
    }

    #[test]
    fn a_refused_tombstone_leaves_an_open_transaction_as_it_was() {
        let mut ledger = ledger();
        ledger.write_pending(PRODUCER, &[(b'a', Some(1)), (b'b', Some(2)), (b'a', Some(3))], None);
        ledger.written(Offset(103));
        let before = ledger.machine().clone();
        ledger.write(&[(b'a', None), (b'b', None)], None);
        assert_eq!(ledger.machine().pending().count(), 0);
        ledger.write_pending(PRODUCER, &[(b'c', Some(4))], None);
        let _ = ledger.refused();
        assert_eq!(ledger.machine(), &before);
    }
}
