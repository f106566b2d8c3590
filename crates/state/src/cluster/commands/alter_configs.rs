//! IncrementalAlterConfigs (44) for topics, nodes, cluster-wide broker defaults, groups and client metrics (KIP-339).
//!
//! Each resource's changes succeed or fail together, independently of other resources. An unchanged value writes no
//! record. While eligible leader replicas (ELR) are enabled, `min.insync.replicas` cannot be set per broker or removed
//! from the cluster defaults. Changing it clears the ELR, because eligibility was decided with the old value.

use chronik_config::{AlterOp, Altered, ConfigError, Resource, alter, check_change, check_supported};
use chronik_types::{ErrorCode, NodeId};

use super::{
    Change, CommandError, Context, Decision, MIN_INSYNC_REPLICAS, compacted_tiering, guard_internal_topics,
    repeated,
};
use crate::cluster::configuration;
use crate::cluster::{ConfigResource, ELIGIBLE_LEADER_REPLICAS_VERSION, ResourceKind, check_topic_name};
use crate::records::{ClearElrRecord, ConfigRecord, Name};

/// The maximum length of a value in bytes: the most that a string can hold in older protocol versions.
const VALUE_MAX: usize = 32_767;

/// One change of one key: the operation and, unless it is a deletion, its operand.
pub type ConfigChange = (Name, AlterOp, Option<Name>);

/// The result for each resource, in request order.
pub type ConfigResults = Vec<(ConfigResource, Result<(), CommandError>)>;

/// Incrementally alters the configurations of resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterConfigs {
    /// The changes for each resource.
    pub resources: Vec<(ConfigResource, Vec<ConfigChange>)>,
    /// Validate the request without changing anything.
    pub validate_only: bool,
}

pub(super) fn decide(context: &Context<'_>, command: AlterConfigs) -> Decision<Change, ConfigResults> {
    each(command.resources, command.validate_only, |resource, operations| {
        alter_one(context, resource, &operations)
    })
}

/// Runs `decide_one` on every resource; one that is named twice is refused.
pub(super) fn each<O>(
    resources: Vec<(ConfigResource, O)>,
    validate_only: bool,
    mut decide_one: impl FnMut(&ConfigResource, O) -> Result<Vec<Change>, CommandError>,
) -> Decision<Change, ConfigResults> {
    let repeated = repeated(resources.iter().map(|(resource, _)| resource.clone()));
    let mut changes = Vec::new();
    let mut results = ConfigResults::new();
    let mut answered = std::collections::BTreeSet::new();
    for (resource, operations) in resources {
        if !answered.insert(resource.clone()) {
            continue;
        }
        let result = if repeated.contains(&resource) {
            Err(CommandError::new(ErrorCode::InvalidRequest, "Each resource must appear at most once."))
        } else {
            decide_one(&resource, operations).map(|decided| changes.extend(decided))
        };
        results.push((resource, result));
    }
    if validate_only {
        changes.clear();
    }
    Decision { changes, reply: results }
}

fn alter_one(
    context: &Context<'_>,
    resource: &ConfigResource,
    operations: &[ConfigChange],
) -> Result<Vec<Change>, CommandError> {
    let kind = check_resource(context, resource)?;
    if !repeated(operations.iter().map(|(key, _, _)| key)).is_empty() {
        return Err(CommandError::new(ErrorCode::InvalidRequest, "Error due to duplicate config keys"));
    }
    let overrides = context.state.config(resource);
    let mut altered = Vec::new();
    for (key, operation, operand) in operations {
        let current = overrides.and_then(|overrides| overrides.get(key)).map(|value| &**value);
        match alter(kind, key, *operation, operand.as_deref(), current).map_err(refused)? {
            Altered::Same => {}
            Altered::Set(value) => altered.push((key.clone(), Some(Name::from(value)))),
            Altered::Remove => altered.push((key.clone(), None)),
        }
    }
    accept(context, resource, kind, altered)
}

/// Validates the change that `altered` makes, and returns its records.
pub(super) fn accept(
    context: &Context<'_>,
    resource: &ConfigResource,
    kind: Resource,
    mut altered: Vec<(Name, Option<Name>)>,
) -> Result<Vec<Change>, CommandError> {
    if kind == Resource::Topic {
        guard_internal_topics::check_settings(context, &resource.name, &mut altered)?;
    }
    let before = context.state.config(resource).cloned().unwrap_or_default();
    let mut overrides = before.clone();
    for (key, value) in &altered {
        match value {
            Some(value) if value.len() > VALUE_MAX => {
                let message = format!(
                    "The configuration value cannot be added because it exceeds the maximum value size of {VALUE_MAX} bytes."
                );
                return Err(CommandError::new(ErrorCode::InvalidConfig, message));
            }
            Some(value) => overrides.insert(key.clone(), value.clone()),
            None => overrides.remove(key),
        };
    }
    let pairs = overrides.iter().map(|(key, value)| (&**key, &**value));
    check_change(kind, &before, pairs, &configuration::layers(context)).map_err(refused)?;
    let set = altered.iter().filter_map(|(key, value)| Some((&**key, &**value.as_ref()?)));
    check_supported(kind, set).map_err(refused)?;
    if kind == Resource::Topic {
        compacted_tiering::check_topic(context, &resource.name, Some(&before), &overrides)?;
    }
    let cordons = |(key, value): &(Name, Option<Name>)| {
        &**key == "cordoned.log.dirs" && value.as_ref().is_some_and(|value| !value.trim().is_empty())
    };
    if altered.iter().any(cordons) && !context.state.metadata_version().has_cordoned_directories() {
        let message = "The cordoned.log.dirs configuration value cannot be set because it requires metadata.version >= 4.3-IV0";
        return Err(CommandError::new(ErrorCode::InvalidConfig, message));
    }
    let clears_elr = check_min_insync_replicas(context, resource, &altered)?;
    let mut changes: Vec<Change> =
        altered.into_iter().map(|(key, value)| record(resource, &key, value)).collect();
    changes.extend(clears_elr);
    Ok(changes)
}

/// The record that sets or deletes a key.
pub(super) fn record(resource: &ConfigResource, key: &str, value: Option<Name>) -> Change {
    Change::new(ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: resource.name.clone(),
        name: Name::from(key),
        value,
        ..Default::default()
    })
}

/// Enforces the rules for `min.insync.replicas` while ELR is enabled. Returns the record that clears the ELR, if one is
/// needed.
fn check_min_insync_replicas(
    context: &Context<'_>,
    resource: &ConfigResource,
    altered: &[(Name, Option<Name>)],
) -> Result<Option<Change>, CommandError> {
    let Some((_, value)) = altered.iter().find(|(key, _)| &**key == MIN_INSYNC_REPLICAS) else {
        return Ok(None);
    };
    if context.state.feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION) == 0 {
        return Ok(None);
    }
    let invalid = |message: &str| Err(CommandError::new(ErrorCode::InvalidConfig, message));
    match resource.kind {
        ResourceKind::Broker if !resource.name.is_empty() => {
            invalid("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
        }
        ResourceKind::Broker if value.is_none() => {
            invalid("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
        }
        ResourceKind::Broker | ResourceKind::Topic => {
            let topic_name = resource.name.clone();
            Ok(Some(Change::new(ClearElrRecord { topic_name, ..Default::default() })))
        }
        _ => Ok(None),
    }
}

pub(super) fn refused(error: ConfigError) -> CommandError {
    CommandError::new(error.code(), error.to_string())
}

/// Checks that the resource exists and can be configured through the controller.
pub(super) fn check_resource(
    context: &Context<'_>,
    resource: &ConfigResource,
) -> Result<Resource, CommandError> {
    let request = |message: String| Err(CommandError::new(ErrorCode::InvalidRequest, message));
    let name = &resource.name;
    match resource.kind {
        ResourceKind::Topic if name.is_empty() => {
            request("Default topic resources are not allowed.".to_owned())
        }
        ResourceKind::Topic => {
            check_topic_name(name).map_err(|why| CommandError::new(ErrorCode::InvalidTopicException, why))?;
            let unknown = || {
                let message = format!("The topic '{name}' does not exist.");
                CommandError::new(ErrorCode::UnknownTopicOrPartition, message)
            };
            context.state.topic_id(name).ok_or_else(unknown)?;
            Ok(Resource::Topic)
        }
        ResourceKind::Broker if name.is_empty() => Ok(Resource::AllBrokers),
        ResourceKind::Broker => match name.parse().map(NodeId) {
            Err(_) => request("Unable to parse broker name as a base 10 number.".to_owned()),
            Ok(id)
                if context.state.broker(id).is_none()
                    && context.state.controllers().all(|known| known.id != id) =>
            {
                Err(CommandError::new(
                    ErrorCode::BrokerIdNotRegistered,
                    format!("No broker with id {id} found."),
                ))
            }
            Ok(_) => Ok(Resource::Broker),
        },
        ResourceKind::Group if name.is_empty() => {
            request("Default group resources are not allowed.".to_owned())
        }
        ResourceKind::Group => Ok(Resource::Group),
        ResourceKind::ClientMetrics if name.is_empty() => {
            request("Subscription name can't be empty".to_owned())
        }
        ResourceKind::ClientMetrics => Ok(Resource::ClientMetrics),
        ResourceKind::BrokerLogger | ResourceKind::Other(_) => {
            request(format!("Unexpected resource type {:?}.", resource.kind))
        }
    }
}
