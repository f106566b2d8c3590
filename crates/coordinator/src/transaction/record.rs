//! Converts between transactions and the records of `__transaction_state`.

use bytes::Bytes;
use chronik_internal_records::transaction::{Record, Topic, TransactionLogValue};
use chronik_types::codec::DecodeError;

use super::state::{Change, Status, Transaction};
use crate::Encoded;
use crate::machine::Producer;

pub(super) fn write(change: &Change) -> Encoded {
    Record { id: change.id.clone(), value: change.transaction.as_ref().map(value) }.encode()
}

fn value(transaction: &Transaction) -> TransactionLogValue {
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

pub(super) fn read(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Change>, DecodeError> {
    let Some(Record { id, value }) = Record::decode(key, value)? else { return Ok(None) };
    Ok(Some(Change { id, transaction: value.as_ref().map(transaction).transpose()? }))
}

fn transaction(value: &TransactionLogValue) -> Result<Transaction, DecodeError> {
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
