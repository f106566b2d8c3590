//! The state machine of a coordinator's partition: the state built from its records, plus the pending writes of open
//! transactions, which take effect at their commit marker (KIP-98).
//!
//! Replay and live decisions apply records in the same way, so a new coordinator reaches the same state as its
//! predecessor.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use chronik_types::codec::DecodeError;
use chronik_types::{ProducerEpoch, ProducerId};

use crate::Encoded;

/// A transactional producer's id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Its id.
    pub id: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
}

/// The state that a partition's records build.
pub trait State: Default + Send + 'static {
    /// A record: a key with its new value, or a tombstone.
    type Change: Clone + Debug + Send;

    /// Applies a change, which is the only way that the state changes. Must accept any record, because compaction may
    /// have removed its predecessors.
    fn apply(&mut self, change: &Self::Change);

    /// Returns the change that undoes `change`, which is about to be applied: its key with the current value.
    fn inverse(&self, change: &Self::Change) -> Self::Change;

    /// If `change` is a deletion, returns a predicate for the pending transactional changes that it discards, so that
    /// their commit cannot bring the key back.
    fn discards(_change: &Self::Change) -> Option<impl Fn(&Self::Change) -> bool> {
        None::<fn(&Self::Change) -> bool>
    }

    /// The record of a change.
    fn encode(change: &Self::Change) -> Encoded;

    /// Reads a record; `None` for an unknown kind.
    ///
    /// # Errors
    /// A value of a version that is not known, or damage.
    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self::Change>, DecodeError>;
}

/// The result of replaying one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replayed {
    /// It was applied.
    Applied,
    /// The record has an unknown type and was ignored.
    Skipped,
}

/// The machine of one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Machine<S: State> {
    state: S,
    /// The open transactions.
    pending: BTreeMap<ProducerId, Transaction<S::Change>>,
}

/// An open transaction: its producer's epoch, and its changes in order.
type Transaction<C> = (ProducerEpoch, Vec<C>);

impl<S: State> Default for Machine<S> {
    fn default() -> Self {
        Machine { state: S::default(), pending: BTreeMap::new() }
    }
}

/// One entry of the log, which occupies one offset.
pub(crate) enum Entry<'a, C> {
    /// A change.
    Change(&'a C),
    /// A change that a transaction makes.
    Pending(Producer, &'a C),
    /// The end of a transaction, and whether it is committed.
    End(ProducerId, bool),
}

/// How to undo an [`Entry`].
pub(crate) enum Undo<C> {
    /// Apply this inverse change, and restore the discarded changes to their transactions.
    Change(C, Vec<Discarded<C>>),
    /// Drop the transaction's latest change, and the transaction itself if that change `opened` it.
    Pending { producer: ProducerId, opened: bool },
    /// Reopen the transaction with its changes, and apply the inverse changes in reverse order.
    End(ProducerId, Option<Transaction<C>>, Vec<C>),
}

/// A change that was removed from an open transaction, and its position there.
pub(crate) struct Discarded<C> {
    producer: ProducerId,
    position: usize,
    change: C,
}

impl<S: State> Machine<S> {
    /// Returns the state, without the changes of open transactions.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// What open transactions have written.
    pub fn pending(&self) -> impl Iterator<Item = &S::Change> {
        self.pending.values().flat_map(|(_, changes)| changes)
    }

    /// Whether the producer has a transaction open, in this epoch.
    pub fn has_transaction(&self, producer: Producer) -> bool {
        self.pending.get(&producer.id).is_some_and(|(epoch, _)| *epoch == producer.epoch)
    }

    /// Applies a record of the log; `transaction` is the producer of a transactional batch.
    ///
    /// # Errors
    /// As [`State::decode`]; the record changed nothing.
    pub fn replay(
        &mut self,
        transaction: Option<Producer>,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<Replayed, DecodeError> {
        let Some(change) = S::decode(key, value)? else { return Ok(Replayed::Skipped) };
        match transaction {
            None => {
                self.discard_pending(&change);
                self.state.apply(&change);
            }
            Some(producer) => self.write(producer, change),
        }
        Ok(Replayed::Applied)
    }

    /// Applies a transaction marker of the log.
    pub fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        let (_, changes) = self.pending.remove(&producer).unwrap_or_default();
        changes.iter().filter(|_| committed).for_each(|change| self.state.apply(change));
    }

    fn write(&mut self, producer: Producer, change: S::Change) {
        let (epoch, changes) = self.pending.entry(producer.id).or_default();
        *epoch = producer.epoch;
        changes.push(change);
    }

    fn discard_pending(&mut self, change: &S::Change) -> Vec<Discarded<S::Change>> {
        let mut discarded = Vec::new();
        let Some(is_discarded) = S::discards(change) else { return discarded };
        for (&producer, (_, changes)) in &mut self.pending {
            while let Some(position) = changes.iter().position(&is_discarded) {
                discarded.push(Discarded { producer, position, change: changes.remove(position) });
            }
        }
        discarded
    }

    /// Applies an entry. Returns how to take it back.
    pub(crate) fn apply(&mut self, entry: &Entry<'_, S::Change>) -> Undo<S::Change> {
        match entry {
            Entry::Change(change) => Undo::Change(self.change(change), self.discard_pending(change)),
            Entry::Pending(producer, change) => {
                let opened = !self.pending.contains_key(&producer.id);
                self.write(*producer, (*change).clone());
                Undo::Pending { producer: producer.id, opened }
            }
            Entry::End(producer, committed) => {
                let pending = self.pending.remove(producer);
                let changes = pending.iter().filter(|_| *committed).flat_map(|(_, changes)| changes);
                let undo = changes.map(|change| self.change(change)).collect();
                Undo::End(*producer, pending, undo)
            }
        }
    }

    fn change(&mut self, change: &S::Change) -> S::Change {
        let undo = self.state.inverse(change);
        self.state.apply(change);
        undo
    }

    /// Undoes the latest entry. Returns the inverse changes that were applied, which identify the affected keys.
    pub(crate) fn undo(&mut self, undo: Undo<S::Change>) -> Vec<S::Change> {
        match undo {
            Undo::Change(change, discarded) => {
                self.state.apply(&change);
                for Discarded { producer, position, change } in discarded.into_iter().rev() {
                    let (_, changes) =
                        self.pending.get_mut(&producer).expect("later entries were undone first");
                    changes.insert(position, change);
                }
                vec![change]
            }
            Undo::Pending { producer, opened } => {
                let (_, changes) = self.pending.get_mut(&producer).expect("later entries were undone first");
                changes.pop();
                if opened {
                    debug_assert!(changes.is_empty(), "a transaction ends with the change that opened it");
                    self.pending.remove(&producer);
                }
                Vec::new()
            }
            Undo::End(producer, pending, changes) => {
                if let Some(pending) = pending {
                    let later = self.pending.insert(producer, pending);
                    assert!(later.is_none(), "the producer's next transaction was undone first");
                }
                changes.iter().rev().for_each(|change| self.state.apply(change));
                changes
            }
        }
    }
}
