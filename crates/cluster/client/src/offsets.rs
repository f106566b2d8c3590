//! ListOffsets (2): where partitions start and end, and the offset for a time.

use std::sync::Arc;
use std::time::Duration;

use chronik_types::{ErrorCode, NodeId, Offset, PartitionIndex, SortedMap, TopicId};
use chronik_wire::messages::ListOffsetsRequest;
use chronik_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use futures_util::future::BoxFuture;

use crate::Error;
use crate::peers::{Channel, Purpose};
use crate::route::{PartitionRef, Routed, TopicRef};
use crate::topic_client::{Attempt, Led, NAMED_MAX, Results, Retry, TopicClient, only};

/// The timestamp for the high watermark, the last stable offset or the log end offset, depending on who asks.
pub const LATEST: i64 = -1;
/// The timestamp for the log start offset.
pub const EARLIEST: i64 = -2;
/// The timestamp for the record with the largest timestamp (KIP-734).
pub const MAX_TIMESTAMP: i64 = -3;
/// The timestamp for the first offset on the replica's disk (KIP-405).
pub const EARLIEST_LOCAL: i64 = -4;
/// The timestamp for the last offset that is uploaded (KIP-1005).
pub const LATEST_TIERED: i64 = -5;
/// The timestamp for the first offset that is not uploaded (KIP-1023).
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A request with this replica id is answered by followers too, not only by the leader.
pub const DEBUGGING_REPLICA: NodeId = NodeId(-2);

/// An offset lookup, applied to each partition. The answer is [`Offset::NONE`] if no record has such a late timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Lookup {
    /// Milliseconds since the epoch, or one of this module's constants.
    pub timestamp: i64,
    /// Whether the partition ends at its last stable offset.
    pub is_committed: bool,
    /// The sender's replica id: a follower's, [`DEBUGGING_REPLICA`], or [`NodeId::NONE`] for a consumer.
    pub replica: NodeId,
}

impl Lookup {
    /// A lookup by a consumer that reads uncommitted records too.
    pub fn at(timestamp: i64) -> Lookup {
        Lookup { timestamp, is_committed: false, replica: NodeId::NONE }
    }

    /// Sends the lookup to one broker, in as many requests as `partitions` need. The requests are sent one after the
    /// other, so that each gets the full `timeout`.
    pub fn ask(self, channel: &Arc<Channel>, timeout: Duration, partitions: &[Routed]) -> Attempt<Offset> {
        let channel = Arc::clone(channel);
        let partitions = partitions.to_vec();
        Box::pin(async move {
            let mut answers = SortedMap::new();
            for part in partitions.chunks(NAMED_MAX) {
                let response = channel.request(i16::MAX, timeout, self.request(part));
                for topic in response.await?.topics {
                    for one in topic.partitions {
                        let answer = Error::check(one.error_code, None).map(|()| one.offset);
                        answers.insert((topic.name.clone(), one.partition_index), answer);
                    }
                }
            }
            let answer = |one: Routed| answers.get(&(one.topic, one.index)).cloned();
            Ok(partitions
                .into_iter()
                .map(|one| answer(one).unwrap_or(Err(ErrorCode::UnknownServerError.into())))
                .collect())
        })
    }

    /// Like [`Lookup::ask`], for one partition.
    ///
    /// # Errors
    /// The broker does not respond, or answers with an error for the partition.
    pub fn ask_one(
        self,
        channel: &Arc<Channel>,
        timeout: Duration,
        partition: Routed,
    ) -> BoxFuture<'static, Result<Offset, Error>> {
        let attempt = self.ask(channel, timeout, &[partition]);
        Box::pin(async { only(attempt.await?) })
    }

    fn request(self, partitions: &[Routed]) -> ListOffsetsRequest {
        let partition = |one: &Routed| ListOffsetsPartition {
            partition_index: one.index,
            current_leader_epoch: one.leader_epoch,
            timestamp: self.timestamp,
        };
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| ListOffsetsTopic {
            name: of_topic[0].topic.clone(),
            partitions: of_topic.iter().map(partition).collect(),
        });
        ListOffsetsRequest {
            replica_id: self.replica,
            isolation_level: self.is_committed.into(),
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl TopicClient {
    /// Looks up an offset in each of `partitions`.
    pub fn offsets<'a>(
        &'a self,
        partitions: &'a [PartitionRef],
        lookup: Lookup,
        retry: Retry,
    ) -> BoxFuture<'a, Results<Offset>> {
        Box::pin(async move {
            let call = |led: &Led| lookup.ask(&led.channel, self.request_timeout, &led.partitions);
            self.scatter(partitions, Purpose::TopicRequests(self.user), retry, &call).await
        })
    }

    /// Looks up a partition's offset for a timestamp, such as [`EARLIEST`] or [`LATEST`].
    ///
    /// A reader that has reached the latest offset has seen every append that was acknowledged with `acks=all` before
    /// this call. The exception is an answer from a stale leader, when neither that broker nor the route knew of the
    /// leader change.
    ///
    /// # Errors
    /// The leader's error if it is not retriable, else the last error when `timeout` has passed.
    pub async fn offset(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        timestamp: i64,
        timeout: Duration,
    ) -> Result<Offset, ErrorCode> {
        let partition = [TopicRef::Id(topic).partition(index)];
        only(self.offsets(&partition, Lookup::at(timestamp), Retry::within(timeout)).await)
            .map_err(|error| error.code())
    }
}
