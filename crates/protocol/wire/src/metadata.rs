//! A Metadata response whose topics are encoded one at a time. Building the generated structs for all partitions of a
//! cluster first would take several times the memory of the encoded bytes, and most of the request's time.

use bytes::Bytes;
use chronik_types::codec::{EncodeError, Value, Writer};
use chronik_types::{ErrorCode, SortedMap};

use crate::api::ApiKey;
use crate::header::RequestHeader;
use crate::messages::MetadataResponse;
use crate::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use crate::out::Outgoing;

/// The size at which a new chunk of the response is started, so that a large buffer is never reallocated.
const CHUNK_BYTES: usize = 256 << 10;

/// The encoded topics of a response.
pub struct EncodedTopics {
    count: usize,
    chunks: Vec<Result<Bytes, EncodeError>>,
    out: Writer,
    partition: MetadataResponsePartition,
    /// How often each error code occurs, `NONE` included.
    errors: SortedMap<i16, u64>,
}

impl EncodedTopics {
    /// Starts the topics of a response of this version.
    pub fn new(version: i16) -> EncodedTopics {
        EncodedTopics {
            count: 0,
            chunks: Vec::new(),
            out: writer(version),
            partition: MetadataResponsePartition::default(),
            errors: SortedMap::new(),
        }
    }

    /// Adds a topic with `count` partitions, calling `fill` once for each. All calls get the same struct, so they can
    /// reuse the allocations of its lists. The partitions in `topic` are ignored.
    pub fn push(
        &mut self,
        topic: &MetadataResponseTopic,
        count: usize,
        mut fill: impl FnMut(&mut MetadataResponsePartition),
    ) {
        let version = self.out.version();
        let out = &mut self.out;
        let partition = &mut self.partition;
        self.count += 1;
        *self.errors.entry(topic.error_code.code()).or_default() += 1;
        topic.error_code.write(out);
        out.nullable_string(topic.name.as_deref().or((version < 12).then_some("")));
        if version >= 10 {
            topic.topic_id.write(out);
        }
        if version >= 1 {
            out.bool(topic.is_internal);
        }
        out.length(Some(count));
        let mut successes = 0;
        for _ in 0..count {
            fill(partition);
            if partition.error_code.is_none() {
                successes += 1;
            } else {
                *self.errors.entry(partition.error_code.code()).or_default() += 1;
            }
            partition.write(out);
            if out.buffered() >= CHUNK_BYTES {
                self.chunks.push(std::mem::replace(out, writer(version)).into_body());
            }
        }
        *self.errors.entry(ErrorCode::None.code()).or_default() += successes;
        if version >= 8 {
            out.i32(topic.topic_authorized_operations);
        }
        out.tag_count(0);
    }

    /// The error codes of the topics and partitions, each with the number of its occurrences.
    pub fn errors(&self) -> impl Iterator<Item = (ErrorCode, u64)> {
        self.errors.iter().map(|(code, count)| (ErrorCode::from_code(*code), *count))
    }

    /// Encodes `response` with these topics in place of its own.
    ///
    /// # Errors
    /// A string is too long, or the response is too large for a frame.
    pub fn respond(
        self,
        header: &RequestHeader,
        response: &MetadataResponse,
    ) -> Result<Outgoing, EncodeError> {
        let mut out = header.respond(256);
        let version = header.version;
        if version >= 3 {
            out.i32(response.throttle_time_ms);
        }
        out.array(&response.brokers, |out, broker| broker.write(out));
        if version >= 2 {
            out.nullable_string(response.cluster_id.as_deref());
        }
        if version >= 1 {
            response.controller_id.write(&mut out);
        }
        out.length(Some(self.count));
        for chunk in self.chunks.into_iter().chain([self.out.into_body()]) {
            out.shared(&chunk?);
        }
        if (8..=10).contains(&version) {
            out.i32(response.cluster_authorized_operations);
        }
        if version >= 13 {
            response.error_code.write(&mut out);
        }
        out.tag_count(0);
        Outgoing::of(out)
    }
}

fn writer(version: i16) -> Writer {
    let api = ApiKey::Metadata.info();
    Writer::new(api.name, version, api.is_flexible(version), 256)
}

#[cfg(test)]
mod tests {
    use chronik_types::{LeaderEpoch, Name, NodeId, PartitionIndex, TopicId};

    use super::*;
    use crate::encode_response;
    use crate::messages::metadata_response::MetadataResponseBroker;

    fn topic(version: i16, partitions: i32) -> MetadataResponseTopic {
        let partition = |index| MetadataResponsePartition {
            error_code: if index == 1 { ErrorCode::LeaderNotAvailable } else { ErrorCode::None },
            partition_index: PartitionIndex(index),
            leader_id: NodeId(2),
            leader_epoch: LeaderEpoch(3),
            replica_nodes: vec![NodeId(2), NodeId(4)],
            isr_nodes: vec![NodeId(2)],
            offline_replicas: vec![NodeId(4)],
        };
        MetadataResponseTopic {
            error_code: if partitions == 0 { ErrorCode::UnknownTopicId } else { ErrorCode::None },
            name: (partitions > 0 || version < 12).then(|| Name::from("t")),
            topic_id: TopicId::METADATA,
            is_internal: partitions == 2,
            partitions: (0..partitions).map(partition).collect(),
            topic_authorized_operations: if version >= 8 { 5 } else { i32::MIN },
        }
    }

    #[test]
    fn the_bytes_are_those_of_the_generated_message_in_every_version() {
        for version in 0..=ApiKey::Metadata.info().max {
            let response = MetadataResponse {
                throttle_time_ms: 7,
                brokers: vec![MetadataResponseBroker { host: "h".into(), ..Default::default() }],
                cluster_id: Some("c".into()),
                controller_id: NodeId(6),
                topics: [0, 2, 12_000, 1].map(|partitions| topic(version, partitions)).into(),
                cluster_authorized_operations: if (8..=10).contains(&version) { 8 } else { i32::MIN },
                error_code: ErrorCode::RebootstrapRequired,
            };
            let mut topics = EncodedTopics::new(version);
            for topic in &response.topics {
                let mut partitions = topic.partitions.iter();
                let fill = |partition: &mut MetadataResponsePartition| {
                    *partition = partitions.next().unwrap().clone();
                };
                topics.push(topic, topic.partitions.len(), fill);
            }
            let errors = [
                (ErrorCode::None, 12_004),
                (ErrorCode::LeaderNotAvailable, 2),
                (ErrorCode::UnknownTopicId, 1),
            ];
            assert!(topics.errors().eq(errors));
            let header = RequestHeader {
                api: ApiKey::Metadata,
                version,
                correlation_id: 9,
                client_id: Name::default(),
            };
            let ours = topics.respond(&header, &response).unwrap().into_bytes();
            assert!(
                ours == encode_response(&header, response.into()).unwrap().into_bytes(),
                "version {version}"
            );
        }
    }
}
