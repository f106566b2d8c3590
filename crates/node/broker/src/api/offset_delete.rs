//! OffsetDelete (47), version 0.
//!
//! Deletes a group's committed offsets (KIP-496). Subscribed topics and unknown partitions get per-partition errors; a
//! group error fails the whole request.

use chronik_types::ErrorCode;
use chronik_types::acl::Operation;
use chronik_wire::TopicKey;
use chronik_wire::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

use super::groups::ask;
use crate::context::RequestContext;

super::serve!(OffsetDeleteRequest => async handle, else error_code);

async fn handle(context: &RequestContext, mut request: Request) -> Result<Response, ErrorCode> {
    context.authorize_group(Operation::Delete, &request.group_id)?;
    let image = context.image();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &mut request.topics {
        let found = context.topic(&image.state, &TopicKey::Name(topic.name.clone()), Operation::Read);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        topic.partitions.retain(|wanted| {
            let partition_index = wanted.partition_index;
            let known = found
                .and_then(|topic| topic.partition(partition_index).ok_or(ErrorCode::UnknownTopicOrPartition));
            partitions.push(OffsetDeleteResponsePartition {
                partition_index,
                error_code: known.err().unwrap_or_default(),
            });
            known.is_ok()
        });
        topics.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions });
    }
    let codes = ask(context, Operation::Delete, request).await??;
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (partition, code) in partitions.filter(|partition| partition.error_code.is_none()).zip(codes) {
        partition.error_code = code;
    }
    Ok(Response { topics, ..Default::default() })
}
