//! Authorizes the queries about the paused and blocked records of share groups.
//!
//! Seeing them needs Describe on the group and the topic, and seeing their keys Read on the topic. Delivering or
//! cancelling them needs Read on both, with which a client could as well consume them.

use bytes::Bytes;
use chronik_calls::share::{Query, Waiting};
use chronik_calls::{Refusal, encode};
use chronik_types::acl::{Operation, ResourceType};

use crate::context::RequestContext;

/// Returns the encoded reply.
pub(super) async fn answer(context: &RequestContext, query: Query) -> Bytes {
    let shares = &context.shared.shares;
    let queue = async |operation, group: &str, topic: &str, partition| {
        context.authorize_group(operation, group)?;
        context.authorize_topic(operation, topic)?;
        shares.loaded(group, topic, partition).await
    };
    match query {
        Query::Status { group: wanted } => {
            let allowed =
                wanted.iter().try_for_each(|group| context.authorize_group(Operation::Describe, group));
            let is_wanted = |group: &str, topic: &str| {
                wanted.as_ref().is_none_or(|wanted| wanted == group)
                    && context.may(Operation::Describe, ResourceType::Group, group)
                    && context.may_describe(topic)
            };
            encode(&allowed.map(|()| shares.statuses(is_wanted)).map_err(Refusal::from))
        }
        Query::Waiting { group, topic, partition, limit } => {
            let queue = queue(Operation::Describe, &group, &topic, partition).await;
            encode(&queue.map(|queue| hide_keys(context, &topic, queue.waiting(limit))))
        }
        Query::Act { group, topic, partition, action, offsets } => {
            encode(&match queue(Operation::Read, &group, &topic, partition).await {
                Ok(queue) => queue.act(action, offsets).await,
                Err(refusal) => Err(refusal),
            })
        }
    }
}

fn hide_keys(context: &RequestContext, topic: &str, mut waiting: Waiting) -> Waiting {
    if !context.may(Operation::Read, ResourceType::Topic, topic) {
        for key in &mut waiting.keys {
            key.key = None;
        }
    }
    waiting
}
