//! DescribeProducers (61), WriteTxnMarkers (27) and DeleteRecords (21): an administrator's requests to the leaders of
//! partitions.

use std::collections::BTreeMap;

use chronik_records::batch::EndTxnMarker;
use chronik_types::{ErrorCode, NodeId, Offset, PartitionIndex, ProducerEpoch};
use chronik_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use chronik_wire::messages::describe_producers_request::TopicRequest;
use chronik_wire::messages::describe_producers_response::ProducerState;
use chronik_wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use chronik_wire::messages::{DeleteRecordsRequest, DescribeProducersRequest, WriteTxnMarkersRequest};

use super::{Client, Error, Topic, in_requests, led_partitions};

/// A producer whose transaction is open in the partition.
pub type OpenTransaction = PartitionProducer;

/// A producer's state in one partition.
pub struct PartitionProducer {
    pub topic: String,
    pub partition: i32,
    pub leader: NodeId,
    pub producer: ProducerState,
}

impl Client {
    /// Returns the open transactions in `topics`. Partitions without a leader are skipped.
    pub fn open_transactions(&mut self, topics: &[Topic]) -> Result<Vec<OpenTransaction>, Error> {
        self.producers(topics, |producer| producer.current_txn_start_offset >= Offset(0))
    }

    /// Returns the idempotent and transactional producers that each partition of `topics` remembers, and that `keep`
    /// accepts. Partitions without a leader are skipped.
    pub fn producers(
        &mut self,
        topics: &[Topic],
        keep: impl Fn(&ProducerState) -> bool,
    ) -> Result<Vec<PartitionProducer>, Error> {
        let (led, mut found) = (led_partitions(topics), Vec::new());
        for (leader, part) in
            led.iter().flat_map(|(leader, wanted)| in_requests(wanted).map(|part| (*leader, part)))
        {
            let wanted = part.into_iter().map(|(name, indexes)| TopicRequest {
                name: name.as_str().into(),
                partition_indexes: indexes.into_iter().map(PartitionIndex).collect(),
            });
            for topic in
                self.call_node(leader, 0, |_| DescribeProducersRequest { topics: wanted.collect() })?.topics
            {
                for answer in topic.partitions {
                    let (topic, partition) = (&*topic.name, answer.partition_index.0);
                    Error::check(format!("producers of {topic}-{partition}"), answer.error_code, None)?;
                    let kept = answer.active_producers.into_iter().filter(&keep);
                    found.extend(kept.map(|producer| PartitionProducer {
                        topic: topic.into(),
                        partition,
                        leader,
                        producer,
                    }));
                }
            }
        }
        Ok(found)
    }

    /// Ends a transaction in one partition, bypassing its coordinator.
    pub fn write_marker(&mut self, open: &OpenTransaction, marker: EndTxnMarker) -> Result<(), Error> {
        let epoch = i16::try_from(open.producer.producer_epoch);
        let epoch =
            epoch.map_err(|_| Error::Unsendable { reason: "the producer's epoch is too large".into() })?;
        let topic = WritableTxnMarkerTopic {
            name: open.topic.as_str().into(),
            partition_indexes: vec![PartitionIndex(open.partition)],
        };
        let written = WritableTxnMarker {
            producer_id: open.producer.producer_id,
            producer_epoch: ProducerEpoch(epoch),
            coordinator_epoch: marker.coordinator_epoch,
            transaction_result: marker.commit,
            topics: vec![topic],
            ..Default::default()
        };
        let answer = self.call_node(open.leader, 1, |_| WriteTxnMarkersRequest { markers: vec![written] })?;
        let mut answers =
            answer.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
        let code = answers.next().map_or(ErrorCode::UnknownServerError, |answer| answer.error_code);
        let verb = if marker.commit { "commit" } else { "abort" };
        Error::check(format!("{verb} the transaction in {}-{}", open.topic, open.partition), code, None)
    }

    /// Raises the log start offsets of a topic's partitions. Thousands of them take several requests, so a failure may
    /// leave only some of them raised.
    pub fn delete_records(&mut self, topic: &Topic, starts: &BTreeMap<i32, Offset>) -> Result<(), Error> {
        const PARTITIONS_MAX: usize = 1000;
        let indexes: Vec<i32> = starts.keys().copied().collect();
        indexes.chunks(PARTITIONS_MAX).try_for_each(|part| self.delete_at_once(topic, part, starts))
    }

    fn delete_at_once(
        &mut self,
        topic: &Topic,
        part: &[i32],
        starts: &BTreeMap<i32, Offset>,
    ) -> Result<(), Error> {
        let timeout_ms = self.timeout_ms();
        self.retry_at_leaders(topic, part, |client, leaders| {
            for (leader, led) in leaders {
                let partition = |index: &i32| DeleteRecordsPartition {
                    partition_index: PartitionIndex(*index),
                    offset: starts[index],
                };
                let partitions = led.iter().map(partition).collect();
                let topics = vec![DeleteRecordsTopic { name: topic.name.as_str().into(), partitions }];
                let answer = client.call_node(*leader, 2, |_| DeleteRecordsRequest { topics, timeout_ms })?;
                for one in answer.topics.iter().flat_map(|topic| &topic.partitions) {
                    let subject = format!("delete records of {}-{}", topic.name, one.partition_index);
                    Error::check(subject, one.error_code, None)?;
                }
            }
            Ok(())
        })
    }
}
