//! The controller's side of CreateTopics (19), for topics that are authorized or that a broker wants for itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_config::describe_new_topic;
use chronik_state::cluster::{CommandError, CreateTopics, CreatedTopic, NewTopic, Seed};
use chronik_state::records::Name;
use chronik_types::ErrorCode;
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use chronik_wire::messages::{CreateTopicsRequest, CreateTopicsResponse};

use super::outcome;
use crate::cluster::{Cluster, ControllerRequest};
use crate::replicas::settings::with_layers;

/// Creates the topics, and answers in the shape of `version`.
pub async fn create(
    cluster: Arc<Cluster>,
    version: i16,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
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

/// Returns a topic's part of the response.
pub fn answer(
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
