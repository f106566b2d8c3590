//! CreateTopics (19), versions 2-7.
//!
//! v4 lets -1 select the broker's default partition count and replication factor (KIP-464). v5 is flexible and returns
//! the topic's configuration (KIP-525) if the client may describe it. v6 adds quota errors, v7 the topic id. The
//! response is sent once the controller has committed the topic and, within a short time limit, every live broker knows
//! of it, so the client can normally produce to it at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_config::describe_new_topic;
use chronik_state::cluster::{CommandError, CreateTopics, CreatedTopic, NewTopic, Seed};
use chronik_state::records::Name;
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use chronik_wire::messages::{CreateTopicsRequest, CreateTopicsResponse};

use super::topics::outcome;
use crate::cluster::Cluster;
use crate::cluster::ControllerRequest;
use crate::context::RequestContext;
use crate::replicas::settings::with_layers;

super::serve!(CreateTopicsRequest => async handle);

async fn handle(context: RequestContext, mut request: CreateTopicsRequest) -> CreateTopicsResponse {
    let version = context.header.version;
    let refused = refuse(&context, &mut request);
    let mut response = create(Arc::clone(context.cluster()), version, request).await;
    if version >= 5 {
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
fn refuse(context: &RequestContext, request: &mut CreateTopicsRequest) -> Vec<CreatableTopicResult> {
    let version = context.header.version;
    let check = |topic: &CreatableTopic| {
        context.authorize_creation(&topic.name).map_err(CommandError::code)?;
        // As in Kafka, a validate-only request is charged to the quota too.
        let default = context.cluster().config.load().topics.num_partitions.unwrap_or(1) as usize;
        context.charge_mutations(match topic.assignments.len() {
            0 => usize::try_from(topic.num_partitions).unwrap_or(default),
            assigned => assigned,
        })
    };
    let mut refused = BTreeMap::new();
    request.topics.retain(|topic| match check(topic) {
        Ok(()) => true,
        Err(why) => {
            refused.insert(topic.name.clone(), Err(why));
            false
        }
    });
    refused.iter().map(|(name, refused)| answer(context.cluster(), version, name, refused)).collect()
}

async fn create(cluster: Arc<Cluster>, version: i16, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let names: Vec<Name> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let topics = request.topics.into_iter().map(new_topic).collect();
    let command =
        CreateTopics { topics, validate_only: request.validate_only, seed: Seed(cluster.env.random()) };
    let results = match cluster.ask_and_await_brokers(command).await {
        Ok(results) => results,
        Err(code) => names.into_iter().map(|name| (name, Err(CommandError::code(code)))).collect(),
    };
    let topics = results.iter().map(|(name, result)| answer(&cluster, version, name, result));
    CreateTopicsResponse { topics: topics.collect(), ..Default::default() }
}

fn new_topic(topic: CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.into_iter().map(|assignment| {
        let nodes = assignment.broker_ids.clone();
        (assignment.partition_index, nodes)
    });
    let configs = topic.configs.into_iter().map(|config| {
        let value = config.value;
        (config.name.clone(), value)
    });
    NewTopic {
        name: topic.name.clone(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

fn answer(
    cluster: &Cluster,
    version: i16,
    name: &str,
    result: &Result<CreatedTopic, CommandError>,
) -> CreatableTopicResult {
    let (code, message) = outcome(result);
    let answer = CreatableTopicResult {
        name: name.into(),
        error_code: code,
        error_message: message,
        ..Default::default()
    };
    match result {
        Ok(created) if version >= 5 => {
            let answer = CreatableTopicResult {
                num_partitions: created.partitions,
                replication_factor: created.replication_factor,
                configs: Some(configs(cluster, created)),
                ..answer
            };
            if version >= 7 { CreatableTopicResult { topic_id: created.id, ..answer } } else { answer }
        }
        Err(_) if version >= 5 => CreatableTopicResult {
            num_partitions: -1,
            replication_factor: -1,
            configs: Some(Vec::new()),
            topic_config_error_code: ErrorCode::None,
            ..answer
        },
        _ => answer,
    }
}

fn configs(cluster: &Cluster, created: &CreatedTopic) -> Vec<CreatableTopicConfigs> {
    let overrides: BTreeMap<Name, Name> = created.configs.iter().cloned().collect();
    let image = cluster.image();
    let described = with_layers(&image, cluster.node_id(), &cluster.file, |layers| {
        describe_new_topic(&overrides, layers)
    });
    let config = |described: chronik_config::Described| CreatableTopicConfigs {
        name: described.key.name.into(),
        value: described.value.as_deref().map(Name::from),
        read_only: described.read_only,
        config_source: described.source as i8,
        is_sensitive: described.key.is_sensitive(),
    };
    described.into_iter().map(config).collect()
}

impl ControllerRequest for CreateTopicsRequest {
    fn decide(self, cluster: Arc<Cluster>) -> impl Future<Output = CreateTopicsResponse> + Send {
        create(cluster, 7, self)
    }
}
