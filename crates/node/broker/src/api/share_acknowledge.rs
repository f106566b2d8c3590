//! ShareAcknowledge (79), versions 1-2.
//!
//! v2 adds the renewal of locks (KIP-1222). The request needs a session that a ShareFetch has opened, Read on the group,
//! and Read on each topic. A partition's acknowledgements apply together or not at all, and are answered when their
//! state is durable. With the final epoch, the records that the member still holds are then released.

use chronik_replica::share::Refusal;
use chronik_share_service::session::FINAL_EPOCH;
use chronik_share_service::{PartitionId, refusal, rules};
use chronik_types::{ErrorCode, SortedSet};
use chronik_wire::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};

use super::shares::{acknowledge, admit, leader, lock_timeout_ms, outcome};
use super::topics::endpoints;
use crate::context::RequestContext;
use crate::reply::{Started, parked};

super::serve!(ShareAcknowledgeRequest => start);

fn start(context: &RequestContext, request: Request) -> Started {
    begin(context, &request).unwrap_or_else(|refusal| {
        let (error_code, error_message) = outcome(Err(refusal));
        Response { error_code, error_message, ..Default::default() }.into()
    })
}

fn begin(context: &RequestContext, request: &Request) -> Result<Started, Refusal> {
    let sender = admit(context, request.group_id.as_ref(), request.member_id.as_ref())?;
    let sessions = &context.shared.shares.sessions;
    let session =
        sessions.resume(&sender, context.client.number(), request.share_session_epoch).map_err(refusal)?;
    let rules = rules(context.cluster(), &session.group);
    let batches = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().flat_map(|partition| {
            let id = (topic.topic_id, partition.partition_index);
            let batches = partition.acknowledgement_batches.iter();
            batches.map(move |it| (id, it.first_offset, it.last_offset, &it.acknowledge_types[..]))
        })
    });
    let acknowledged = acknowledge(context, &session, batches, request.is_renew_ack, rules);
    if request.share_session_epoch == FINAL_EPOCH {
        sessions.finish(&session);
    }
    let context = context.clone();
    Ok(parked(async move {
        let mut results = Vec::new();
        acknowledged.finish(|id, result| results.push((id, result))).await;
        Response { acquisition_lock_timeout_ms: lock_timeout_ms(&rules), ..answer(&context, results) }
    }))
}

fn answer(context: &RequestContext, results: Vec<(PartitionId, Result<(), Refusal>)>) -> Response {
    let mut responses = Vec::<ShareAcknowledgeTopicResponse>::new();
    let mut leaders = SortedSet::new();
    for (id @ (topic_id, partition_index), result) in results {
        let (error_code, error_message) = outcome(result);
        let mut partition =
            PartitionData { partition_index, error_code, error_message, ..Default::default() };
        if error_code != ErrorCode::None {
            let (leader_id, leader_epoch) = leader(context, id, error_code);
            partition.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
            leaders.insert(leader_id);
        }
        match responses.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
            _ => responses.push(ShareAcknowledgeTopicResponse { topic_id, partitions: vec![partition] }),
        }
    }
    let node_endpoints =
        endpoints(context, leaders, |node_id, host, port, rack| NodeEndpoint { node_id, host, port, rack });
    Response { responses, node_endpoints, ..Default::default() }
}
