//! Transactional offset commits. Checks that a committed offset never expires while an open transaction has a pending
//! commit for the same partition.
//!
//! Otherwise an abort would leave the group without any offset, and compaction would keep the tombstone instead of the
//! transaction's earlier record (`OffsetMetadataManager.cleanupExpiredOffsets`).

use std::time::Duration;

use chronik_types::{Name, Offset, PartitionIndex, ProducerEpoch, ProducerId};
use chronik_wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use chronik_wire::messages::offset_fetch_request::OffsetFetchRequestTopic;
use chronik_wire::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use chronik_wire::messages::{
    AddOffsetsToTxnRequest, OffsetCommitRequest, OffsetFetchRequest, TxnOffsetCommitRequest,
};

use super::oracle::Transactions;
use super::producer::{GROUP, Producer, Step, Stop};
use crate::client::Session;
use crate::clients::Clients;
use crate::clients::produce::topic;
use crate::clients::records::Partition;
use crate::world::CLIENTS;

/// The retention time of the offset that is meant to expire.
const RETENTION: Duration = Duration::from_millis(300);

/// A producer's connection to the coordinator of its group.
pub(super) struct Group {
    pub(super) session: Session,
    /// The partition whose offset is committed.
    pub(super) partition: Partition,
    /// The member id and epoch; empty and -1 if the producer is not a member.
    pub(super) member: (Name, i32),
}

impl Clients {
    /// Until stopped, keeps transactions open beyond the retention of the offsets that they replace.
    pub async fn outlast_offsets(self, oracle: Transactions, slot: u64, is_newer: bool) {
        while let Some(mut producer) = Producer::start(&self, &oracle, slot, is_newer).await {
            self.does("keep an offset from expiring");
            while !self.is_stopping() && producer.outlast_offset().await.is_ok() {}
            self.pause().await;
        }
    }
}

impl Producer {
    pub(super) fn group_id(&self) -> Name {
        self.transactional_id()
    }

    pub(super) async fn group(&mut self, partition: Partition) -> Result<Group, Stop> {
        Ok(Group { session: self.find_coordinator(GROUP).await?, partition, member: (Name::default(), -1) })
    }

    /// The committed offset, or -1.
    pub(super) async fn fetch_offset(
        &mut self,
        group: &mut Group,
        require_stable: bool,
    ) -> Result<i64, Stop> {
        let wanted = OffsetFetchRequestTopic {
            name: topic(),
            partition_indexes: vec![PartitionIndex(group.partition)],
        };
        let request = OffsetFetchRequest {
            group_id: self.group_id(),
            topics: Some(vec![wanted]),
            require_stable,
            ..Default::default()
        };
        let response = group.session.call(7, &request).await?;
        self.check("OffsetFetch", response.error_code)?;
        let answer = &response.topics[0].partitions[0];
        self.check("OffsetFetch", answer.error_code)?;
        Ok(answer.committed_offset.0)
    }

    /// Commits an offset in the transaction.
    pub(super) async fn send_offset(&mut self, group: &mut Group, offset: i64) -> Result<(), Stop> {
        if !self.is_newer {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.transactional_id(),
                producer_id: ProducerId(self.id),
                producer_epoch: ProducerEpoch(self.epoch),
                group_id: self.group_id(),
            };
            let response = self.coordinator().await?.call(3, &request).await?;
            self.check("AddOffsetsToTxn", response.error_code)?;
        }
        let commit = TxnOffsetCommitRequestPartition {
            partition_index: PartitionIndex(group.partition),
            committed_offset: Offset(offset),
            ..Default::default()
        };
        let of_topic =
            TxnOffsetCommitRequestTopic { name: topic(), partitions: vec![commit], ..Default::default() };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.transactional_id(),
            group_id: self.group_id(),
            producer_id: ProducerId(self.id),
            producer_epoch: ProducerEpoch(self.epoch),
            member_id: group.member.0.clone(),
            generation_id_or_member_epoch: group.member.1,
            topics: vec![of_topic],
            ..Default::default()
        };
        let response = group.session.call(if self.is_newer { 5 } else { 4 }, &request).await?;
        self.check("TxnOffsetCommit", response.topics[0].partitions[0].error_code)
    }

    async fn outlast_offset(&mut self) -> Result<(), Stop> {
        let mut group = self.group(0).await?;
        // Wait for the previous transaction's marker, which would otherwise replace this offset with a long-lived one.
        while self.fetch_offset(&mut group, true).await.is_err() {
            self.clients.pause().await;
            group = self.group(0).await?;
        }
        let commit = OffsetCommitRequestPartition { committed_offset: Offset(1), ..Default::default() };
        let of_topic =
            OffsetCommitRequestTopic { name: topic(), partitions: vec![commit], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: self.group_id(),
            retention_time_ms: RETENTION.as_millis() as i64,
            topics: vec![of_topic],
            ..Default::default()
        };
        let response = group.session.call(4, &request).await?;
        self.check("OffsetCommit", response.topics[0].partitions[0].error_code)?;
        self.send_offset(&mut group, 2).await?;
        let before = self.fetch_offset(&mut group, false).await?;
        self.clients.world.sleep(CLIENTS, 2 * RETENTION).await;
        let after = self.fetch_offset(&mut group, false).await?;
        // Only a successful commit proves that the transaction stayed open throughout.
        self.take(Step::End(true)).await.ok_or(Stop::StartOver)?;
        if before >= 0 && after < 0 {
            self.oracle.violated(
                "expiry: an offset was deleted that an open transaction was about to replace".to_owned(),
            );
        }
        Ok(())
    }
}
