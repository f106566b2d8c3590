//! OffsetForLeaderEpoch (23), versions 2-4.
//!
//! v3 adds the replica id, v4 is flexible. Returns the largest epoch at or below the requested one and its end offset,
//! or (-1, -1) if unknown (KIP-101, KIP-279). The current leader epoch fences clients with stale metadata (KIP-320).
//! Allowed for brokers and for users who may describe the topic.

use chronik_host::replicas::Replicas;
use chronik_log::EpochEnd;
use chronik_state::acl::CLUSTER_NAME;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use chronik_wire::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use chronik_wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::context::RequestContext;

super::serve!(OffsetForLeaderEpochRequest => handle);

fn handle(context: &RequestContext, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
    let replicas = context.replicas();
    let is_broker = context.may(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let permitted =
            if is_broker { Ok(()) } else { context.authorize_topic(Operation::Describe, &topic.topic) };
        let partitions = topic.partitions.iter().map(|wanted| {
            let answer = EpochEndOffset { partition: wanted.partition, ..Default::default() };
            let current = wanted.current_leader_epoch;
            let end = permitted.and_then(|()| {
                end_of(replicas, &topic.topic, wanted.partition, current, wanted.leader_epoch)
            });
            match end {
                Ok(Some(end)) => {
                    EpochEndOffset { leader_epoch: end.epoch, end_offset: end.end_offset, ..answer }
                }
                Ok(None) => {
                    EpochEndOffset { leader_epoch: LeaderEpoch::NONE, end_offset: Offset::NONE, ..answer }
                }
                Err(code) => EpochEndOffset {
                    error_code: code,
                    leader_epoch: LeaderEpoch::NONE,
                    end_offset: Offset::NONE,
                    ..answer
                },
            }
        });
        let partitions = partitions.collect();
        topics.push(OffsetForLeaderTopicResult { topic: topic.topic, partitions });
    }
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

fn end_of(
    replicas: &Replicas,
    topic: &str,
    index: PartitionIndex,
    current: LeaderEpoch,
    asked: LeaderEpoch,
) -> Result<Option<EpochEnd>, ErrorCode> {
    let partition = replicas.led_partition(&replicas.cluster.image(), topic, index)?;
    partition.check_leads(current)?;
    let end = partition.with_log(|log, _| log.end_offset_for_epoch(asked));
    end.ok_or(ErrorCode::NotLeaderOrFollower)
}
