//! The records of `__transaction_state` in Kafka's encoding (`TransactionLogKey`, `TransactionLogValue`).

use bytes::Bytes;
use chronik_types::codec::{DecodeError, Reader, Schema};
use chronik_types::{Name, SortedSet, TopicPartition};

use crate::internal::encoded::{Encoded, encode_key};

include!(concat!(env!("OUT_DIR"), "/transactions.rs"));

/// The only kind of key.
const KIND: i16 = 0;
/// The position of the status in a value of any version.
const STATUS_AT: usize = 16;
/// The version in which values are written.
const VERSION: i16 = 1;

/// The type, the name and the newest value version of every kind of record that can be read.
pub const RECORD_TYPES: &[(i16, &str, i16)] = &[(KIND, "Transaction", TransactionLogValue::VERSION_MAX)];

/// One record: a transactional id and its new value, or `None` for a tombstone.
pub struct Record {
    pub id: Name,
    pub value: Option<TransactionLogValue>,
}

/// The state of a transaction. The discriminants are the codes used in records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The producer has not begun a transaction.
    Empty = 0,
    /// The transaction is open and has partitions.
    Ongoing = 1,
    /// The commit is decided, and markers are being written.
    PrepareCommit = 2,
    /// The abort is decided, and markers are being written.
    PrepareAbort = 3,
    /// All commit markers are written.
    CompleteCommit = 4,
    /// All abort markers are written.
    CompleteAbort = 5,
}

impl Status {
    /// Every state.
    pub const ALL: [Status; 6] = [
        Status::Empty,
        Status::Ongoing,
        Status::PrepareCommit,
        Status::PrepareAbort,
        Status::CompleteCommit,
        Status::CompleteAbort,
    ];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Status::Empty => "Empty",
            Status::Ongoing => "Ongoing",
            Status::PrepareCommit => "PrepareCommit",
            Status::PrepareAbort => "PrepareAbort",
            Status::CompleteCommit => "CompleteCommit",
            Status::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the outcome is decided and markers are being written.
    pub fn is_prepared(self) -> bool {
        matches!(self, Status::PrepareCommit | Status::PrepareAbort)
    }

    /// Returns the Prepare and Complete states for a commit or an abort.
    pub fn of_end(commit: bool) -> (Status, Status) {
        if commit {
            (Status::PrepareCommit, Status::CompleteCommit)
        } else {
            (Status::PrepareAbort, Status::CompleteAbort)
        }
    }
}

impl Record {
    pub fn encode(self) -> Encoded {
        Encoded {
            key: encode_key(KIND, &TransactionLogKey { transactional_id: self.id }),
            value: self.value.map(|value| value.encode_versioned(VERSION)),
        }
    }

    /// Reads a record; `None` for an unknown kind.
    ///
    /// # Errors
    /// The key or value is malformed, or the value's version is unknown.
    pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        let mut from = Reader::of_record(key.clone());
        if from.i16("record type")? != KIND {
            return Ok(None);
        }
        let id = TransactionLogKey::read_at(&mut from, 0)?.transactional_id;
        let value = value.cloned().map(TransactionLogValue::decode_versioned).transpose()?;
        Ok(Some(Record { id, value }))
    }
}

impl TransactionLogValue {
    /// The transaction's state.
    ///
    /// # Errors
    /// `Malformed` for an unknown state.
    pub fn status(&self) -> Result<Status, DecodeError> {
        let status = Status::ALL.into_iter().find(|status| *status as i8 == self.status);
        status.ok_or(DecodeError::Malformed { what: "transaction status", at: STATUS_AT })
    }

    /// The partitions of the transaction.
    pub fn topic_partitions(&self) -> SortedSet<TopicPartition> {
        let mut all = SortedSet::new();
        for Topic { topic, partitions } in self.partitions.iter().flatten() {
            all.extend(
                partitions.iter().map(|&partition| TopicPartition { topic: topic.clone(), partition }),
            );
        }
        all
    }
}
