//! OffsetForLeaderEpoch (23), versions 2-4.
//!
//! v3 adds the replica id, v4 is flexible. Returns the largest epoch at or below the requested one and its end offset,
//! or (-1, -1) if unknown (KIP-101, KIP-279). The current leader epoch fences clients with stale metadata (KIP-320).
//! Allowed for brokers and for users who may describe the topic.

use chronik_broker_core::replicas::Replicas;
use chronik_log::EpochEnd;
use chronik_types::ErrorCode;
use chronik_types::acl::Operation;
use chronik_wire::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use chronik_wire::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};

use crate::context::RequestContext;

super::serve!(OffsetForLeaderEpochRequest => handle);

fn handle(context: &RequestContext, request: Request) -> Response {
    let replicas = context.replicas();
    let is_broker = context.may_act_as_broker();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let permitted =
            if is_broker { Ok(()) } else { context.authorize_topic(Operation::Describe, &topic.topic) };
        let partitions = topic.partitions.iter().map(|wanted| {
            let answer = EpochEndOffset { partition: wanted.partition, ..Default::default() };
            match permitted.and_then(|()| end_of(replicas, &topic.topic, wanted)) {
                Ok(Some(end)) => {
                    EpochEndOffset { leader_epoch: end.epoch, end_offset: end.end_offset, ..answer }
                }
                Ok(None) => answer,
                Err(error_code) => EpochEndOffset { error_code, ..answer },
            }
        });
        let partitions = partitions.collect();
        topics.push(OffsetForLeaderTopicResult { topic: topic.topic, partitions });
    }
    Response { topics, ..Default::default() }
}

fn end_of(
    replicas: &Replicas,
    topic: &str,
    wanted: &OffsetForLeaderPartition,
) -> Result<Option<EpochEnd>, ErrorCode> {
    let partition = replicas.led_partition(&replicas.cluster.image(), topic, wanted.partition)?;
    partition.epoch_end(wanted.current_leader_epoch, wanted.leader_epoch)
}
