//! DescribeProducers (61), version 0 (KIP-664): lists the producer state of partitions.

use chronik_broker_core::replicas::Replicas;
use chronik_log::ProducerSummary;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Offset, PartitionIndex};
use chronik_wire::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};

use super::repeats::limit_repeats;
use crate::context::RequestContext;

super::serve!(DescribeProducersRequest => handle);

fn handle(context: &RequestContext, request: Request) -> Response {
    let replicas = context.replicas();
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut is_answered = limit_repeats();
    for mut topic in request.topics {
        topic.partition_indexes.retain(|index| is_answered((topic.name.clone(), *index)));
        let permitted = context.authorize_topic(Operation::Read, &topic.name);
        let partitions = topic.partition_indexes.iter().map(|&index| {
            let answer = PartitionResponse { partition_index: index, ..Default::default() };
            match permitted.and_then(|()| producers(replicas, &topic.name, index)) {
                Ok(producers) => PartitionResponse { active_producers: producers, ..answer },
                Err(code) => PartitionResponse { error_code: code, ..answer },
            }
        });
        let partitions = partitions.collect();
        topics.push(TopicResponse { name: topic.name, partitions });
    }
    Response { topics, ..Default::default() }
}

fn producers(
    replicas: &Replicas,
    topic: &str,
    index: PartitionIndex,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let partition = replicas.led_partition(&replicas.cluster.image(), topic, index)?;
    let producers = partition.with_log(|log, _| log.producers().map(state).collect());
    producers.ok_or(ErrorCode::NotLeaderOrFollower)
}

fn state(producer: ProducerSummary) -> ProducerState {
    ProducerState {
        producer_id: producer.producer_id,
        producer_epoch: i32::from(producer.producer_epoch.0),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp.0,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.current_txn_start_offset.unwrap_or(Offset::NONE),
    }
}
