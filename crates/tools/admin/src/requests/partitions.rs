//! DescribeProducers (61), WriteTxnMarkers (27) and DeleteRecords (21): an administrator's requests to the leaders of
//! partitions.

use chronik_client::peers::Purpose;
use chronik_client::topic_client::{Attempt, Led};
use chronik_records::batch::EndTxnMarker;
use chronik_types::{ErrorCode, NodeId, Offset, PartitionIndex, ProducerEpoch, SortedMap};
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
    ///
    /// # Errors
    /// A leader cannot be reached, or answers with an error for a partition.
    pub fn open_transactions(&mut self, topics: &[Topic]) -> Result<Vec<OpenTransaction>, Error> {
        self.producers(topics, |producer| producer.current_txn_start_offset >= Offset(0))
    }

    /// Returns the idempotent and transactional producers that each partition of `topics` remembers, and that `keep`
    /// accepts. Partitions without a leader are skipped.
    ///
    /// # Errors
    /// A leader cannot be reached, or answers with an error for a partition.
    pub fn producers(
        &mut self,
        topics: &[Topic],
        keep: impl Fn(&ProducerState) -> bool,
    ) -> Result<Vec<PartitionProducer>, Error> {
        let led = led_partitions(topics);
        let mut found = Vec::new();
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
                    let topic = &*topic.name;
                    let partition = answer.partition_index.0;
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
    ///
    /// # Errors
    /// The producer's epoch is out of range, or the leader cannot be reached or refuses the marker.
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
    ///
    /// # Errors
    /// A partition does not exist, or its leader cannot be reached or refuses the request.
    pub fn delete_records(&mut self, topic: &Topic, starts: &SortedMap<i32, Offset>) -> Result<(), Error> {
        const PARTITIONS_MAX: usize = 1000;
        let indexes: Vec<i32> = starts.keys().copied().collect();
        indexes.chunks(PARTITIONS_MAX).try_for_each(|part| self.delete_at_once(topic, part, starts))
    }

    fn delete_at_once(
        &mut self,
        topic: &Topic,
        part: &[i32],
        starts: &SortedMap<i32, Offset>,
    ) -> Result<(), Error> {
        let partitions = topic.refs(part.iter().copied())?;
        let call = |led: &Led| -> Attempt<()> {
            let indexes: Vec<_> = led.partitions.iter().map(|one| one.index).collect();
            let start = |index: &PartitionIndex| DeleteRecordsPartition {
                partition_index: *index,
                offset: starts[&index.0],
            };
            let topic = DeleteRecordsTopic {
                name: topic.name.as_str().into(),
                partitions: indexes.iter().map(start).collect(),
            };
            let request = DeleteRecordsRequest { topics: vec![topic], timeout_ms: self.timeout_ms() };
            let response = led.channel.request(2, self.topics.request_timeout, request);
            Box::pin(async move {
                let answers = response.await?.topics.into_iter().flat_map(|topic| topic.partitions);
                let codes: SortedMap<_, _> =
                    answers.map(|one| (one.partition_index, one.error_code)).collect();
                let code = |index| codes.get(index).copied().unwrap_or(ErrorCode::UnknownServerError);
                Ok(indexes.iter().map(|index| chronik_client::Error::check(code(index), None)).collect())
            })
        };
        let purpose = Purpose::TopicRequests(self.topics.user);
        let results = self
            .await_leaders(&partitions, self.topics.scatter(&partitions, purpose, self.at_leaders(), &call));
        let mut results = partitions.iter().zip(results);
        results.try_for_each(|(partition, result)| {
            result.map_err(|error| self.at_leader("delete records of", partition, error))
        })
    }
}
