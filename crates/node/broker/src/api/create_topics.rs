//! CreateTopics (19), versions 2-7.
//!
//! v4 lets -1 select the broker's default partition count and replication factor (KIP-464). v5 is flexible and returns
//! the topic's configuration (KIP-525) if the client may describe it. v6 adds quota errors, v7 the topic id. The
//! response is sent once the controller has committed the topic and, within a short time limit, every live broker knows
//! of it, so the client can normally produce to it at once.

use std::sync::Arc;

use chronik_broker_core::controller::create_topics::{answer, create};
use chronik_config::Grant;
use chronik_metadata::cluster::ResourceKind;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, SortedMap};
use chronik_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_wire::messages::create_topics_response::CreatableTopicResult;

use crate::context::RequestContext;

super::serve!(CreateTopicsRequest => async handle);

async fn handle(context: RequestContext, mut request: Request) -> Response {
    let mut refused = refuse(&context, &mut request);
    let has_grant = |topic: &CreatableTopic| topic.configs.iter().any(|config| Grant::is_key(&config.name));
    if !request.validate_only
        && request.topics.iter().any(has_grant)
        && let Err(code) = context.cluster().store_token_groups(&context.principal).await
    {
        refused.extend(
            request.topics.drain(..).map(|topic| answer(context.cluster(), &topic.name, &Err(code.into()))),
        );
    }
    let mut response = create(Arc::clone(context.cluster()), context.asker(), request).await;
    if context.header.version >= 5 {
        let is_seen = |name: &str| context.may(Operation::DescribeConfigs, ResourceType::Topic, name);
        for topic in response
            .topics
            .iter_mut()
            .filter(|topic| topic.error_code == ErrorCode::None && !is_seen(&topic.name))
        {
            topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed;
            (topic.num_partitions, topic.replication_factor) = (-1, -1);
            topic.configs = Some(Vec::new());
        }
    }
    response.topics.extend(refused);
    response
}

/// Removes the topics that fail authorization or exceed the mutation quota from the request, and returns their results.
fn refuse(context: &RequestContext, request: &mut Request) -> Vec<CreatableTopicResult> {
    let check = |topic: &mut CreatableTopic| {
        context.authorize_creation(&topic.name)?;
        let set = topic.configs.iter().map(|config| (&*config.name, config.value.as_deref()));
        super::configs::authorize_target(context, ResourceKind::Topic.code(), &topic.name, set.clone())?;
        let grants = super::grants::of_change(context, ResourceKind::Topic.code(), &topic.name, set)?;
        let grants = grants.into_iter().filter(|(_, value)| value.is_some());
        topic.configs.extend(grants.map(|(name, value)| CreatableTopicConfig { name, value }));
        // As in Kafka, a validate-only request is charged to the quota too.
        let default = context.cluster().config.load().topics.num_partitions.unwrap_or(1) as usize;
        context.charge_mutations(match topic.assignments.len() {
            0 => usize::try_from(topic.num_partitions).unwrap_or(default),
            assigned => assigned,
        })
    };
    let mut refused = SortedMap::new();
    request.topics.retain_mut(|topic| match check(topic) {
        Ok(()) => true,
        Err(why) => {
            refused.insert(topic.name.clone(), Err(why));
            false
        }
    });
    refused.iter().map(|(name, refused)| answer(context.cluster(), name, refused)).collect()
}
