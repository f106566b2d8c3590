//! Shared by DescribeConfigs, AlterConfigs and IncrementalAlterConfigs: parses, validates and authorizes config
//! resources.

use chronik_broker_core::cluster::Cluster;
use chronik_config::{Schedule, TableMode};
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_metadata::cluster::{
    Ask, CommandError, ConfigResource, ConfigResults, ResourceKind, check_topic_name,
};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, SortedMap};
use chronik_wire::ApiKey;

use crate::context::RequestContext;

pub(super) const COPIES: &str = "errors.deadletterqueue.copy.record.enable";

/// Parses a config resource from its type and name.
///
/// Errors: `INVALID_REQUEST` for an unsupported type, `INVALID_TOPIC_EXCEPTION` for an invalid topic name.
pub(super) fn resource(kind: i8, name: &str) -> Result<ConfigResource, CommandError> {
    let kind = match ResourceKind::from_code(kind) {
        ResourceKind::Other(code) => {
            return Err(CommandError::new(
                ErrorCode::InvalidRequest,
                format!("Resources of type {code} have no settings."),
            ));
        }
        kind => kind,
    };
    if kind == ResourceKind::Topic
        && let Err(reason) = check_topic_name(name)
    {
        return Err(CommandError::new(ErrorCode::InvalidTopicException, reason.clone()));
    }
    Ok(ConfigResource::new(kind, name))
}

/// Authorizes describing or altering a resource's configuration. Brokers, broker loggers and client metrics
/// subscriptions are authorized against the cluster resource.
///
/// Errors: the authorization error of the topic, the group or the cluster.
pub(super) fn authorize(
    context: &RequestContext,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), CommandError> {
    let (resource, name) = match ResourceKind::from_code(kind) {
        ResourceKind::Topic => (ResourceType::Topic, name),
        ResourceKind::Group => (ResourceType::Group, name),
        ResourceKind::Other(_) => return Ok(()),
        _ => (ResourceType::Cluster, CLUSTER_NAME),
    };
    context.authorize(operation, resource, name).map_err(CommandError::code)
}

/// Authorizes a change of a group's dead-letter settings. The brokers write dead letters on the client's behalf, so a
/// client that names a dead-letter topic, or turns on the copying of records to it, needs Write on that topic. `set`
/// has the keys that the request sets, with their values.
///
/// Errors: `TOPIC_AUTHORIZATION_FAILED`.
pub(super) fn authorize_dead_letters<'a>(
    context: &RequestContext,
    kind: i8,
    group: &str,
    set: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Result<(), CommandError> {
    const TOPIC: &str = "errors.deadletterqueue.topic.name";
    if ResourceKind::from_code(kind) != ResourceKind::Group {
        return Ok(());
    }
    let image = context.image();
    let stored = image.state.config(&ConfigResource::new(ResourceKind::Group, group));
    let before = |key: &str| stored.and_then(|stored| stored.get(key)).map_or("", |value| value.trim());
    let set: SortedMap<&str, &str> = set.filter_map(|(key, value)| Some((key, value?.trim()))).collect();
    let after = |key: &str| set.get(key).copied().unwrap_or_else(|| before(key));
    let starts_copying =
        after(COPIES).eq_ignore_ascii_case("true") && !before(COPIES).eq_ignore_ascii_case("true");
    let topic = after(TOPIC);
    if topic.is_empty() || topic == before(TOPIC) && !starts_copying {
        return Ok(());
    }
    context.authorize_topic(Operation::Write, topic).map_err(|code| {
        CommandError::new(
            code,
            format!("The dead letters of this group would go to {topic}: that needs Write on it."),
        )
    })
}

/// Authorizes the topic settings that make the brokers copy a topic's records elsewhere. `set` has the keys that the
/// request sets, with their values.
///
/// Setting a schedule's target (the topic that its records are delivered to) needs Write on the target. If `topic`
/// already exists, the client also needs Read on `topic`, or it could redirect the records to a topic that it may read.
/// Enabling a table for an existing topic needs Read too, because an external catalog shows the table to others.
///
/// Errors: `TOPIC_AUTHORIZATION_FAILED`.
pub(super) fn authorize_target<'a>(
    context: &RequestContext,
    kind: i8,
    topic: &str,
    set: impl Iterator<Item = (&'a str, Option<&'a str>)> + Clone,
) -> Result<(), CommandError> {
    let is_table = |(key, value): (&str, Option<&str>)| {
        key == TableMode::KEY && value.is_some_and(|value| !value.trim().eq_ignore_ascii_case("off"))
    };
    if context.header.api != ApiKey::CreateTopics && set.clone().any(is_table) {
        context.authorize_topic(Operation::Read, topic).map_err(|code| {
            CommandError::new(code, format!("A table copies the records of {topic}: that needs Read on it."))
        })?;
    }
    let is_target = |(key, _): &(&str, _)| {
        *key == Schedule::TARGET && ResourceKind::from_code(kind) == ResourceKind::Topic
    };
    // The target is authorized even if it looks unchanged, because this broker's image may be older than the
    // controller's.
    for target in
        set.filter(is_target).filter_map(|(_, value)| value).map(str::trim).filter(|name| !name.is_empty())
    {
        context.authorize_topic(Operation::Write, target).map_err(|code| {
            CommandError::new(
                code,
                format!("The records of {topic} would go to {target}: that needs Write on it."),
            )
        })?;
        if context.header.api != ApiKey::CreateTopics {
            context.authorize_topic(Operation::Read, topic).map_err(|code| {
                CommandError::new(
                    code,
                    format!("The records of {topic} would go to {target}: that needs Read on {topic}."),
                )
            })?;
        }
    }
    Ok(())
}

/// Requires Alter on the cluster if one of `keys` configures a mirror. A client that defines a mirror makes the brokers
/// connect to a host of its choice with the mirror's secrets, and write topics, offsets and ACLs.
///
/// Errors: `CLUSTER_AUTHORIZATION_FAILED`.
pub(super) fn authorize_mirrors<'a>(
    context: &RequestContext,
    kind: i8,
    mut keys: impl Iterator<Item = &'a str>,
) -> Result<(), CommandError> {
    if ResourceKind::from_code(kind) != ResourceKind::Broker || !keys.any(chronik_config::MirrorConfig::owns)
    {
        return Ok(());
    }
    let refused = |code| CommandError::new(code, "Changing a mirror needs Alter on the cluster.");
    context.authorize_cluster(Operation::Alter).map_err(refused)
}

/// Rejects any broker id but this node's, because only a broker itself knows its static configuration. The empty name,
/// which means all brokers, is accepted.
pub(super) fn check_broker(cluster: &Cluster, name: &str) -> Result<(), CommandError> {
    let own = cluster.node_id().to_string();
    if name.is_empty() || name == own {
        return Ok(());
    }
    let message = format!("This is broker {own}. Send the request to broker {name}.");
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

/// Alters configurations and returns one result per resource. Resources that are duplicated, unauthorized or rejected
/// by `change` fail here; the rest go to the controller in one command. `has_grant` tells whether a change records the
/// client as the owner of a setting (see [`super::grants`]).
pub(super) async fn alter<A: Ask<Answer = ConfigResults>, C>(
    context: &RequestContext,
    names: &[(i8, &str)],
    change: impl Fn(usize) -> Result<C, CommandError>,
    has_grant: impl Fn(&C) -> bool,
    command: impl FnOnce(Vec<(ConfigResource, C)>) -> A,
) -> Vec<Result<(), CommandError>> {
    let mut times: SortedMap<(i8, &str), usize> = SortedMap::new();
    for name in names {
        *times.entry(*name).or_default() += 1;
    }
    let mut results = Vec::with_capacity(names.len());
    let mut places = Vec::new();
    let mut resources = Vec::new();
    for (at, &(kind, name)) in names.iter().enumerate() {
        let asked = if times[&(kind, name)] > 1 {
            Err(CommandError::new(
                ErrorCode::InvalidRequest,
                "The request names it twice. Send one entry for it.",
            ))
        } else {
            let permitted = authorize(context, Operation::AlterConfigs, kind, name);
            permitted.and_then(|()| alterable(kind, name)).and_then(|resource| Ok((resource, change(at)?)))
        };
        results.push(asked.map(|asked| {
            places.push(at);
            resources.push(asked);
        }));
    }
    if resources.is_empty() {
        return results;
    }
    let becomes_owner = resources.iter().any(|(_, change)| has_grant(change));
    let decided = async {
        if becomes_owner {
            context.cluster().store_token_groups(&context.principal).await?;
        }
        context.cluster().ask_and_load(command(resources)).await
    };
    match decided.await {
        Ok(answers) => {
            places.into_iter().zip(answers).for_each(|(at, (_, result))| results[at] = result);
        }
        Err(code) => places.into_iter().for_each(|at| results[at] = Err(CommandError::code(code))),
    }
    results
}

fn alterable(kind: i8, name: &str) -> Result<ConfigResource, CommandError> {
    if kind == ResourceKind::Topic.code() && name.is_empty() {
        return Err(CommandError::new(
            ErrorCode::InvalidRequest,
            "The resource name is empty. Only a broker resource may have no name, for the cluster-wide default.",
        ));
    }
    let resource = resource(kind, name)?;
    if resource.kind == ResourceKind::BrokerLogger {
        return Err(log_levels());
    }
    Ok(resource)
}

/// Returns the error for a broker logger resource: log levels are not part of the cluster's metadata.
pub(super) fn log_levels() -> CommandError {
    CommandError::new(
        ErrorCode::InvalidRequest,
        "Log levels can only be altered with IncrementalAlterConfigs, on the broker that they belong to",
    )
}
