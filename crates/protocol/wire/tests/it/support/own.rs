//! Converts generated messages into the types of the hand-written Produce and Fetch codecs.

use chronik_types::{LeaderEpoch, Name, NodeId, Offset, TopicId};
use chronik_wire::fetch::*;
use chronik_wire::produce::*;
use chronik_wire::{TopicKey, messages};
use uuid::Uuid;

fn key(name: &Name, id: Uuid, by_id: bool) -> TopicKey {
    if by_id { TopicKey::Id(TopicId(id)) } else { TopicKey::Name(name.clone()) }
}

/// Returns what the hand-written decoder must produce for this Produce request.
pub(crate) fn produce(request: messages::ProduceRequest, version: i16) -> ProduceRequest {
    let topic = |topic: messages::produce_request::TopicProduceData| ProduceTopic {
        topic: key(&topic.name, topic.topic_id.0, version >= 13),
        partitions: topic
            .partition_data
            .into_iter()
            .map(|part| ProducePartition { index: part.index, records: part.records })
            .collect(),
    };
    ProduceRequest {
        transactional_id: request.transactional_id,
        acks: request.acks,
        timeout_ms: request.timeout_ms,
        topics: request.topic_data.into_iter().map(topic).collect(),
    }
}

/// Returns what the hand-written decoder must produce for this Fetch request.
pub(crate) fn fetch(request: messages::FetchRequest, version: i16) -> FetchRequest {
    let partition = |part: messages::fetch_request::FetchPartition| FetchPartition {
        index: part.partition,
        current_leader_epoch: part.current_leader_epoch,
        fetch_offset: part.fetch_offset,
        last_fetched_epoch: part.last_fetched_epoch,
        log_start_offset: part.log_start_offset,
        max_bytes: part.partition_max_bytes,
        sends_ahead: part.sends_ahead,
        awaits_epoch_start: part.awaits_epoch_start,
        replica_directory_id: part.replica_directory_id,
        high_watermark: part.high_watermark,
    };
    let topic = |topic: messages::fetch_request::FetchTopic| FetchTopic {
        topic: key(&topic.topic, topic.topic_id.0, version >= 13),
        partitions: topic.partitions.into_iter().map(partition).collect(),
    };
    let forgotten = |topic: messages::fetch_request::ForgottenTopic| ForgottenTopic {
        topic: key(&topic.topic, topic.topic_id.0, version >= 13),
        partitions: topic.partitions,
    };
    let replica = if version >= 15 { request.replica_state.replica_id.0 } else { request.replica_id.0 };
    FetchRequest {
        cluster_id: request.cluster_id,
        replica_id: NodeId(replica),
        replica_epoch: request.replica_state.replica_epoch,
        max_wait_ms: request.max_wait_ms,
        min_bytes: request.min_bytes,
        max_bytes: request.max_bytes,
        isolation: if request.isolation_level == 1 {
            IsolationLevel::ReadCommitted
        } else {
            IsolationLevel::ReadUncommitted
        },
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        topics: request.topics.into_iter().map(topic).collect(),
        forgotten: request.forgotten_topics_data.into_iter().map(forgotten).collect(),
        rack_id: request.rack_id,
        stream_epoch: Some(request.stream_epoch).filter(|epoch| *epoch >= 0),
        history: request.history.clone(),
    }
}

/// Returns the input from which the hand-written encoder must produce this Fetch response.
pub(crate) fn fetched(response: messages::FetchResponse, version: i16) -> FetchResponse {
    let some =
        |differs: bool, epoch: i32, offset: i64| differs.then_some((LeaderEpoch(epoch), Offset(offset)));
    let partition = |part: messages::fetch_response::PartitionData| FetchedPartition {
        index: part.partition_index,
        error: part.error_code,
        high_watermark: part.high_watermark,
        last_stable_offset: part.last_stable_offset,
        log_start_offset: part.log_start_offset,
        diverging_epoch: some(
            part.diverging_epoch != Default::default(),
            part.diverging_epoch.epoch.0,
            part.diverging_epoch.end_offset.0,
        ),
        current_leader: (part.current_leader != Default::default())
            .then_some((part.current_leader.leader_id, part.current_leader.leader_epoch)),
        snapshot_id: some(
            part.snapshot_id != Default::default(),
            part.snapshot_id.epoch.0,
            part.snapshot_id.end_offset.0,
        )
        .map(|(epoch, offset)| (offset, epoch)),
        aborted_transactions: part.aborted_transactions.map(|aborted| {
            let aborted = aborted.into_iter().map(|each| AbortedTransaction {
                producer_id: each.producer_id,
                first_offset: each.first_offset,
            });
            aborted.collect()
        }),
        preferred_read_replica: part.preferred_read_replica,
        records: part.records.map_or(Records::Null, Records::Bytes),
        continued_offset: Some(part.continued_offset).filter(|offset| *offset != Offset::NONE),
        epoch_start: Some(part.epoch_start).filter(|offset| *offset != Offset::NONE),
    };
    let topic = |topic: messages::fetch_response::FetchableTopicResponse| FetchedTopic {
        topic: key(&topic.topic, topic.topic_id.0, version >= 13),
        partitions: topic.partitions.into_iter().map(partition).collect(),
    };
    let endpoint = |endpoint: messages::fetch_response::NodeEndpoint| NodeEndpoint {
        node_id: endpoint.node_id,
        host: endpoint.host,
        port: endpoint.port,
        rack: endpoint.rack,
    };
    FetchResponse {
        throttle_time_ms: response.throttle_time_ms,
        error: response.error_code,
        session_id: response.session_id,
        topics: response.responses.into_iter().map(topic).collect(),
        node_endpoints: response.node_endpoints.into_iter().map(endpoint).collect(),
        stream_epoch: Some(response.stream_epoch).filter(|epoch| *epoch != -1),
    }
}
