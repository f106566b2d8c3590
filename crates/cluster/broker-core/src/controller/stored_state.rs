//! Answers the calls that read [`chronik_config::stored`] state, and those that change it for tiered storage.

use std::sync::Arc;

use chronik_calls::{
    ClearTableOrigin, CreateRestoredTopic, DescribeClusterState, DescribeTopicState, RaiseProducerIdMin,
    Refusal, SetTableOrigin, SetTopicRecall,
};
use chronik_config::stored::{self, Stored, TableOrigin, UserGroups};
use chronik_config::{Grant, GrantKind, KeptTopic, TableMode};
use chronik_metadata::cluster::{
    AlterStoredState, Ask, ClusterState, CommandError, ConfigResource, NewTopic, Seed,
};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, ProducerId, SortedMap, SortedSet};

use crate::calls::{Caller, Handlers};
use crate::cluster::Cluster;

/// Registers the handlers of the calls for stored state.
pub fn add_handlers(cluster: &Arc<Cluster>, handlers: &mut Handlers) {
    handlers.add(cluster, |cluster, caller, DescribeTopicState { topics }| async move {
        let state = &cluster.image().state;
        let mut topics = SortedSet::from_iter(topics);
        topics.retain(|name| caller.may(Operation::DescribeConfigs, ResourceType::Topic, name));
        let described = topics.into_iter().map(|name| {
            let values = state.topic_id(&name).map(|_| values(state, &ConfigResource::topic(&*name)));
            (name, values)
        });
        Ok(described.collect())
    });
    handlers.add(cluster, |cluster, _, DescribeClusterState {}| async move {
        Ok(values(&cluster.image().state, &ConfigResource::all_brokers()))
    });
    handlers.add(cluster, |cluster, _, RaiseProducerIdMin { id }| {
        alter(cluster, AlterStoredState::RaiseProducerIdMin(ProducerId(id)))
    });
    handlers.add(cluster, |cluster, _, SetTopicRecall { topic_id, is_recalled }| {
        alter(cluster, AlterStoredState::SetRecall { topic_id, is_recalled })
    });
    handlers.add(cluster, |cluster, _, SetTableOrigin { topic, folder }| {
        alter(
            cluster,
            AlterStoredState::SetTableOrigin { topic: topic.into(), origin: Some(TableOrigin(folder)) },
        )
    });
    handlers.add(cluster, |cluster, _, ClearTableOrigin { topic }| {
        alter(cluster, AlterStoredState::SetTableOrigin { topic: topic.into(), origin: None })
    });
    handlers.add(cluster, create_restored_topic);
}

fn values(state: &ClusterState, resource: &ConfigResource) -> SortedMap<String, String> {
    let is_listed = |key: &str| {
        stored::is_key(key) && UserGroups::user_of(key).is_none() && !key.starts_with(KeptTopic::KEY)
    };
    let stored = state.config(resource).into_iter().flatten().filter(|(key, _)| is_listed(key));
    stored.map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

async fn create_restored_topic(
    cluster: Arc<Cluster>,
    caller: Arc<dyn Caller>,
    call: CreateRestoredTopic,
) -> Result<(), Refusal> {
    let CreateRestoredTopic { topic, partitions, replication_factor, mut settings, table_origin } = call;
    // Accept only topics with a table, which rules out schedules. A schedule must go through CreateTopics, because only
    // that request checks the authorization for the schedule's target topic.
    if TableMode::of(&settings).is_none() {
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            format!("{topic} has no table: use CreateTopics"),
        ));
    }
    if let Some(key) = settings.keys().find(|key| Grant::is_key(key)) {
        return Err(Refusal::new(ErrorCode::InvalidConfig, format!("Only the controller changes {key}.")));
    }
    if cluster.options.authorizer.is_some() {
        cluster.store_token_groups(caller.principal()).await?;
        let needs_read = caller.may(Operation::Read, ResourceType::Topic, &topic);
        let owner =
            Grant { principal: caller.principal().to_string(), address: caller.address(), needs_read };
        settings.insert(GrantKind::Table.key().to_owned(), owner.encode());
    }
    let configs = settings.into_iter().map(|(key, value)| (key.into(), Some(value.into()))).collect();
    let command = AlterStoredState::CreateRestoredTopic {
        principal: caller.principal().to_string().into(),
        topic: NewTopic {
            name: topic.into(),
            partitions,
            replication_factor,
            assignments: Vec::new(),
            configs,
        },
        origin: TableOrigin(table_origin),
        seed: Seed(cluster.env.random()),
    };
    alter(cluster, command).await
}

pub(super) async fn alter(
    cluster: Arc<Cluster>,
    command: impl Ask<Answer = Result<(), CommandError>>,
) -> Result<(), Refusal> {
    let result = cluster.ask_and_await_brokers(command).await?;
    result.map_err(|CommandError { code, message }| {
        message.map_or_else(|| code.into(), |message| Refusal::new(code, message))
    })
}
