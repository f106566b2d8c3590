//! The state machine of a coordinator's partition: the state built from its records, plus the pending writes of open
//! transactions, which take effect at their commit marker (KIP-98).
//!
//! Replay and live decisions apply records in the same way, so a new coordinator reaches the same state as its
//! predecessor.

use std::fmt::Debug;

use bytes::Bytes;
use chronik_types::codec::DecodeError;
use chronik_types::{ProducerEpoch, ProducerId, SortedMap, SortedSet};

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
pub trait CoordinatorState: Default + Send + 'static {
    /// A record: a key with its new value, or a tombstone.
    type Change: Clone + Debug + Send;
    /// The key of a change that a transaction can make.
    type Key: Clone + Debug + Ord + Send;

    /// Applies a change, which is the only way that the state changes. Must accept any record, because compaction may
    /// have removed its predecessors.
    fn apply(&mut self, change: &Self::Change);

    /// Returns the change that undoes `change`, which is about to be applied: its key with the current value.
    fn inverse(&self, change: &Self::Change) -> Self::Change;

    /// Returns the key of `change` if it can be part of a transaction. With `None`, the change takes effect at once.
    fn pending_key(_change: &Self::Change) -> Option<&Self::Key> {
        None
    }

    /// If `change` is a deletion, returns the key of the pending transactional changes that it discards, so that their
    /// commit cannot bring the key back.
    fn discards(_change: &Self::Change) -> Option<&Self::Key> {
        None
    }

    /// Notes that records are missing at this point of a replay, so that anything applied so far may be outdated.
    fn note_loss(&mut self) {}

    /// The record of a change.
    fn encode(change: &Self::Change) -> Encoded;

    /// Reads a record; `None` for an unknown kind.
    ///
    /// # Errors
    /// The value has an unknown version, or the record is corrupt.
    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self::Change>, DecodeError>;
}

/// The result of replaying one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replayed {
    /// The record was applied.
    Applied,
    /// The record has an unknown type and was ignored.
    Skipped,
}

/// The machine of one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Machine<S: CoordinatorState> {
    state: S,
    /// The open transactions.
    pending: SortedMap<ProducerId, Transaction<S::Key, S::Change>>,
    /// The keys in `pending`, so that finding one does not visit every transaction.
    writers: SortedSet<(S::Key, ProducerId)>,
}

/// Sorts before the id of every producer.
const FIRST_PRODUCER: ProducerId = ProducerId(i64::MIN);

/// An open transaction: its producer's epoch, and its last change of each key.
type Transaction<K, C> = (ProducerEpoch, SortedMap<K, C>);

impl<S: CoordinatorState> Default for Machine<S> {
    fn default() -> Self {
        Machine { state: S::default(), pending: SortedMap::new(), writers: SortedSet::new() }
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
pub(crate) enum Undo<S: CoordinatorState> {
    /// Apply this inverse change, and restore the discarded changes to their transactions.
    Change(S::Change, Vec<(ProducerId, S::Change)>),
    /// Restore the change of the key that was `replaced`, and drop the transaction if the entry `opened` it.
    Pending { producer: ProducerId, key: S::Key, replaced: Option<S::Change>, opened: bool },
    /// Reopen the transaction with its changes, and apply the inverse changes in reverse order.
    End(ProducerId, Option<Transaction<S::Key, S::Change>>, Vec<S::Change>),
}

impl<S: CoordinatorState> Machine<S> {
    /// Returns the state, without the changes of open transactions.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Returns the changes that open transactions have written.
    pub fn pending(&self) -> impl Iterator<Item = &S::Change> {
        self.pending.values().flat_map(|(_, changes)| changes.values())
    }

    /// Iterates over the keys that open transactions have written, starting at `first`, for as long as `within` holds.
    pub fn pending_keys<'a>(
        &'a self,
        first: S::Key,
        within: impl Fn(&&S::Key) -> bool + 'a,
    ) -> impl Iterator<Item = &'a S::Key> {
        self.writers.range((first, FIRST_PRODUCER)..).map(|(key, _)| key).take_while(within)
    }

    /// Whether the producer has a transaction open, in this epoch.
    pub fn has_transaction(&self, producer: Producer) -> bool {
        self.pending.get(&producer.id).is_some_and(|(epoch, _)| *epoch == producer.epoch)
    }

    /// Applies a record of the log; `transaction` is the producer of a transactional batch.
    ///
    /// # Errors
    /// As [`CoordinatorState::decode`]; the record counts as lost.
    pub fn replay(
        &mut self,
        transaction: Option<Producer>,
        key: &Bytes,
        value: Option<&Bytes>,
    ) -> Result<Replayed, DecodeError> {
        let decoded = S::decode(key, value).inspect_err(|_| self.state.note_loss())?;
        let Some(change) = decoded else { return Ok(Replayed::Skipped) };
        if let Some((producer, key)) = transaction.zip(S::pending_key(&change).cloned()) {
            self.write(producer, key, change);
        } else {
            self.discard_pending(&change);
            self.state.apply(&change);
        }
        Ok(Replayed::Applied)
    }

    /// Skips lost batches during a replay. Any open transaction may have ended in them, so all open transactions are
    /// dropped. Otherwise they would stay open, or be committed by the marker of their producer's next transaction.
    pub fn skip_lost(&mut self) {
        self.pending.clear();
        self.writers.clear();
        self.state.note_loss();
    }

    /// Applies a transaction marker of the log.
    pub fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        let (_, changes) = self.take(producer).unwrap_or_default();
        if committed {
            for change in changes.values() {
                self.state.apply(change);
            }
        }
    }

    /// Adds a change to the producer's open transaction. Returns the transaction's earlier change of the same key.
    fn write(&mut self, producer: Producer, key: S::Key, change: S::Change) -> Option<S::Change> {
        let (epoch, changes) = self.pending.entry(producer.id).or_default();
        *epoch = producer.epoch;
        self.writers.insert((key.clone(), producer.id));
        changes.insert(key, change)
    }

    /// Removes an open transaction.
    fn take(&mut self, producer: ProducerId) -> Option<Transaction<S::Key, S::Change>> {
        let (epoch, changes) = self.pending.remove(&producer)?;
        for key in changes.keys() {
            self.writers.remove(&(key.clone(), producer));
        }
        Some((epoch, changes))
    }

    fn discard_pending(&mut self, change: &S::Change) -> Vec<(ProducerId, S::Change)> {
        let Some(key) = S::discards(change) else { return Vec::new() };
        let of_key = (key.clone(), FIRST_PRODUCER)..=(key.clone(), ProducerId(i64::MAX));
        let writers: Vec<ProducerId> = self.writers.extract_if(of_key, |_| true).map(|(_, id)| id).collect();
        writers.into_iter().filter_map(|id| Some((id, self.pending_of(id).remove(key)?))).collect()
    }

    fn key(change: &S::Change) -> S::Key {
        S::pending_key(change).expect("a transaction makes only changes that can be pending").clone()
    }

    fn pending_of(&mut self, producer: ProducerId) -> &mut SortedMap<S::Key, S::Change> {
        &mut self.pending.get_mut(&producer).expect("later entries were undone first").1
    }

    /// Applies an entry, and returns how to undo it.
    pub(crate) fn apply(&mut self, entry: &Entry<'_, S::Change>) -> Undo<S> {
        match entry {
            Entry::Change(change) => Undo::Change(self.change(change), self.discard_pending(change)),
            Entry::Pending(producer, change) => {
                let opened = !self.pending.contains_key(&producer.id);
                let replaced = self.write(*producer, Self::key(change), (*change).clone());
                Undo::Pending { producer: producer.id, key: Self::key(change), replaced, opened }
            }
            Entry::End(producer, committed) => {
                let pending = self.take(*producer);
                let undo = match &pending {
                    Some((_, changes)) if *committed => {
                        changes.values().map(|change| self.change(change)).collect()
                    }
                    _ => Vec::new(),
                };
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
    pub(crate) fn undo(&mut self, undo: Undo<S>) -> Vec<S::Change> {
        match undo {
            Undo::Change(change, discarded) => {
                self.state.apply(&change);
                for (producer, change) in discarded {
                    self.writers.insert((Self::key(&change), producer));
                    self.pending_of(producer).insert(Self::key(&change), change);
                }
                vec![change]
            }
            Undo::Pending { producer, key, replaced, opened } => {
                if replaced.is_none() {
                    self.writers.remove(&(key.clone(), producer));
                }
                let changes = self.pending_of(producer);
                match replaced {
                    Some(replaced) => changes.insert(key, replaced),
                    None => changes.remove(&key),
                };
                if opened {
                    debug_assert!(changes.is_empty(), "a transaction ends with the change that opened it");
                    self.pending.remove(&producer);
                }
                Vec::new()
            }
            Undo::End(producer, pending, changes) => {
                if let Some(pending) = pending {
                    self.writers.extend(pending.1.keys().map(|key| (key.clone(), producer)));
                    let later = self.pending.insert(producer, pending);
                    assert!(later.is_none(), "the producer's next transaction was undone first");
                }
                changes.iter().rev().for_each(|change| self.state.apply(change));
                changes
            }
        }
    }
}
