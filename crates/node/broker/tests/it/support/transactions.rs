//! Requests of transactional producers and of administrators.

use bytes::Bytes;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{LeaderEpoch, Name, Offset, PartitionIndex, ProducerEpoch, ProducerId};
use chronik_wire::messages::*;

use super::NOW;
use super::groups::GROUP;

/// The transactional id that the requests are about.
pub const ID: &str = "transfers";

/// A producer: id and epoch.
pub type Writer = (i64, i16);

fn id() -> Name {
    ID.into()
}

pub fn init(_: i16) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(id()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    }
}

pub fn add_partitions(version: i16, topic: &str, (producer, epoch): Writer) -> AddPartitionsToTxnRequest {
    let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: topic.into(),
        partitions: vec![PartitionIndex(0)],
    };
    if version < 4 {
        return AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id(),
            v3_and_below_producer_id: ProducerId(producer),
            v3_and_below_producer_epoch: ProducerEpoch(epoch),
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
    }
    let transaction = add_partitions_to_txn_request::AddPartitionsToTxnTransaction {
        transactional_id: id(),
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(epoch),
        topics: vec![topic],
        ..Default::default()
    };
    AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
}

pub fn add_offsets(_: i16, (producer, epoch): Writer) -> AddOffsetsToTxnRequest {
    AddOffsetsToTxnRequest {
        transactional_id: id(),
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(epoch),
        group_id: GROUP.into(),
    }
}

pub fn end(_: i16, (producer, epoch): Writer, committed: bool) -> EndTxnRequest {
    EndTxnRequest {
        transactional_id: id(),
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(epoch),
        committed,
    }
}

pub fn commit_offsets(
    version: i16,
    topic: &str,
    (producer, epoch): Writer,
    offset: i64,
) -> TxnOffsetCommitRequest {
    let partition = txn_offset_commit_request::TxnOffsetCommitRequestPartition {
        committed_offset: Offset(offset),
        committed_leader_epoch: if version >= 2 { LeaderEpoch(3) } else { LeaderEpoch::NONE },
        ..Default::default()
    };
    let topic = txn_offset_commit_request::TxnOffsetCommitRequestTopic {
        name: topic.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    TxnOffsetCommitRequest {
        transactional_id: id(),
        group_id: GROUP.into(),
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(epoch),
        topics: vec![topic],
        ..Default::default()
    }
}

pub fn markers(version: i16, topic: &str, (producer, epoch): Writer, commit: bool) -> WriteTxnMarkersRequest {
    let topic = write_txn_markers_request::WritableTxnMarkerTopic {
        name: topic.into(),
        partition_indexes: vec![PartitionIndex(0)],
    };
    let marker = write_txn_markers_request::WritableTxnMarker {
        producer_id: ProducerId(producer),
        producer_epoch: ProducerEpoch(epoch),
        transaction_result: commit,
        topics: vec![topic],
        ..Default::default()
    };
    let marker = if version >= 2 {
        write_txn_markers_request::WritableTxnMarker { transaction_version: 2, ..marker }
    } else {
        marker
    };
    WriteTxnMarkersRequest { markers: vec![marker] }
}

pub fn describe() -> DescribeTransactionsRequest {
    DescribeTransactionsRequest { transactional_ids: vec![id(), "nobody's".into()] }
}

pub fn list(version: i16) -> ListTransactionsRequest {
    let request = ListTransactionsRequest {
        state_filters: vec!["Ongoing".into(), "Asleep".into()],
        ..Default::default()
    };
    if version >= 2 {
        ListTransactionsRequest { transactional_id_pattern: Some("trans.*".into()), ..request }
    } else {
        request
    }
}

/// Builds a transactional record batch.
pub fn batch((producer, epoch): Writer, sequence: i32, values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None)
        .producer(ProducerId(producer), ProducerEpoch(epoch), sequence)
        .transactional();
    for value in values {
        builder.push(NewRecord { timestamp: NOW, value: Some(value.as_bytes()), ..NewRecord::default() });
    }
    builder.build()
}

/// Builds a Produce request with the transactional id and acks=all.
pub fn produce(version: i16, topic: &str, records: Bytes) -> ProduceRequest {
    let request = super::records::produce_request(topic, -1, records);
    assert!(version < 13, "it names the topic");
    ProduceRequest { transactional_id: Some(id()), ..request }
}
