//! The replicated state of transactions, and its records in `__transaction_state`.

use bytes::Bytes;
pub use chronik_records::internal::transaction::Status;
use chronik_records::internal::transaction::{Record, Topic, TransactionLogValue};
use chronik_types::codec::DecodeError;
use chronik_types::{Millis, Name, ProducerEpoch, ProducerId, TopicPartition};
use chronik_types::{SortedMap, SortedSet};

use crate::Encoded;
use crate::machine::{CoordinatorState, Producer};

/// A transactional id, and its latest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// Its producer. In a prepared transaction the epoch is that of the markers.
    pub producer: Producer,
    /// The producer id before the last state change. It differs from the current one only right after the id was
    /// replaced. It is -1 for a transactional id that a mirror has imported and no producer has used since.
    pub previous_id: ProducerId,
    /// The producer id to use after this transaction, if the current id's epochs are exhausted; otherwise -1.
    pub next_id: ProducerId,
    /// The transaction timeout.
    pub timeout_ms: i32,
    /// The transaction's state.
    pub status: Status,
    /// The partitions that were added to the transaction.
    pub partitions: SortedSet<TopicPartition>,
    /// The time of the last update.
    pub updated: Millis,
    /// When the transaction began; -1 if it has not.
    pub started: Millis,
    /// The `transaction.version` that the producer used: 0 or 2.
    pub client_version: i16,
}

impl Transaction {
    /// Whether a mirror has imported the id, and no producer has changed it since.
    pub fn is_imported(&self) -> bool {
        self.previous_id == NO_ID && self.started == Millis::NONE && self.client_version == IMPORTED_VERSION
    }

    /// The producer's id and epoch after the prepared transaction.
    pub(super) fn successor(&self) -> Producer {
        if self.next_id == NO_ID {
            self.producer
        } else {
            Producer { id: self.next_id, epoch: ProducerEpoch(0) }
        }
    }

    /// Returns the completed state of a prepared transaction.
    pub(super) fn completed(&self, now: Millis) -> Transaction {
        let (_, status) = Status::of_end(self.status == Status::PrepareCommit);
        Transaction {
            producer: self.successor(),
            previous_id: self.producer.id,
            next_id: NO_ID,
            status,
            partitions: SortedSet::new(),
            updated: now,
            ..self.clone()
        }
    }
}

/// The `client_version` of an imported id. With this version Kafka always writes a previous producer id, so a record
/// with this version and no previous producer id must be an import.
pub(super) const IMPORTED_VERSION: i16 = 2;

/// No producer.
pub(super) const NO_ID: ProducerId = ProducerId(-1);

/// Whether a producer's epoch can no longer be bumped. The maximum is reserved for fencing (`isEpochExhausted`).
pub(super) fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch.0 >= i16::MAX - 1
}

/// A record of `__transaction_state`: a transactional id and its new state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The transactional id.
    pub id: Name,
    /// The new state; `None` deletes the id.
    pub transaction: Option<Transaction>,
}

/// The transactional ids of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionState {
    transactions: SortedMap<Name, Transaction>,
    /// The producer ids that were in use at a point where the log has lost records. The lost records may have given
    /// them later epochs.
    outdated: SortedSet<ProducerId>,
}

impl TransactionState {
    /// The transaction of an id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.transactions.get(id)
    }

    /// Whether the producer id may have been used with a later epoch than is known here.
    pub(super) fn is_outdated(&self, id: ProducerId) -> bool {
        self.outdated.contains(&id)
    }

    /// Iterates over all transactional ids and their transactions.
    pub fn iter(&self) -> impl Iterator<Item = (&Name, &Transaction)> {
        self.transactions.iter()
    }
}

impl CoordinatorState for TransactionState {
    type Change = Change;
    type Key = ();

    fn apply(&mut self, change: &Change) {
        match &change.transaction {
            Some(transaction) => self.transactions.insert(change.id.clone(), transaction.clone()),
            None => self.transactions.remove(&change.id),
        };
    }

    fn inverse(&self, change: &Change) -> Change {
        Change { id: change.id.clone(), transaction: self.get(&change.id).cloned() }
    }

    fn note_loss(&mut self) {
        self.outdated.extend(self.transactions.values().map(|known| known.successor().id));
    }

    fn encode(change: &Change) -> Encoded {
        Record { id: change.id.clone(), value: change.transaction.as_ref().map(write_value) }.encode()
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Change>, DecodeError> {
        let Some(Record { id, value }) = Record::decode(key, value)? else { return Ok(None) };
        Ok(Some(Change { id, transaction: value.as_ref().map(read_value).transpose()? }))
    }
}

fn write_value(transaction: &Transaction) -> TransactionLogValue {
    let mut topics: Vec<Topic> = Vec::new();
    for partition in &transaction.partitions {
        match topics.last_mut().filter(|last| last.topic == partition.topic) {
            Some(last) => last.partitions.push(partition.partition),
            None => {
                topics.push(Topic { topic: partition.topic.clone(), partitions: vec![partition.partition] });
            }
        }
    }
    TransactionLogValue {
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        timeout_ms: transaction.timeout_ms,
        status: transaction.status as i8,
        // Kafka's tools expect null in the Empty state.
        partitions: (transaction.status != Status::Empty).then_some(topics),
        updated: transaction.updated,
        started: transaction.started,
        previous_id: transaction.previous_id,
        next_id: transaction.next_id,
        client_version: transaction.client_version,
    }
}

fn read_value(value: &TransactionLogValue) -> Result<Transaction, DecodeError> {
    Ok(Transaction {
        producer: Producer { id: value.producer_id, epoch: value.producer_epoch },
        previous_id: value.previous_id,
        next_id: value.next_id,
        timeout_ms: value.timeout_ms,
        status: value.status()?,
        partitions: value.topic_partitions(),
        updated: value.updated,
        started: value.started,
        client_version: value.client_version,
    })
}
