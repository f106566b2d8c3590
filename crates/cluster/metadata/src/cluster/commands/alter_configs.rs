//! IncrementalAlterConfigs (44) for topics, nodes, cluster-wide broker defaults, groups and client metrics (KIP-339).
//!
//! Each resource's changes succeed or fail together, independently of other resources. An unchanged value writes no
//! record. While eligible leader replicas (ELR) are enabled, `min.insync.replicas` cannot be set per broker or removed
//! from the cluster defaults. Changing it clears the ELR, because eligibility was decided with the old value. A
//! partition that cannot commit under the new value keeps a list of the replicas that were last in sync.

use chronik_config::{
    AlterOp, Altered, ConfigError, Resource, ShareConfig, ShareGroupConfig, TopicChange, alter, check_change,
    check_supported,
};
use chronik_types::{ErrorCode, NodeId, SortedSet};

use super::policy::{Policy, Resize};
use super::{
    Change, CommandError, Context, Decision, MIN_INSYNC_REPLICAS, compacted_tiering, guard_internal_topics,
    repeated,
};
use super::{each_once, too_old};
use crate::cluster::configuration;
use crate::cluster::leadership::TopicRules;
use crate::cluster::{ConfigResource, ELIGIBLE_LEADER_REPLICAS_VERSION, ResourceKind, check_topic_name};
use crate::records::{ClearElrRecord, ConfigRecord, Name, PartitionChangeRecord, Record};

/// The maximum length of a value in bytes: the most that a string can hold in older protocol versions.
pub(super) const VALUE_MAX: usize = 32_767;

/// One change of one key: the operation and, unless it is a deletion, its operand.
pub type ConfigChange = (Name, AlterOp, Option<Name>);

/// The result for each resource, in request order.
pub type ConfigResults = Vec<(ConfigResource, Result<(), CommandError>)>;

/// Incrementally alters the configurations of resources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterConfigs {
    /// The requesting principal, such as `User:alice`. `None` if this node makes the request itself.
    pub principal: Option<Name>,
    /// The changes for each resource.
    pub resources: Vec<(ConfigResource, Vec<ConfigChange>)>,
    /// Validate the request without changing anything.
    pub validate_only: bool,
}

pub(super) fn decide(context: &Context<'_>, command: AlterConfigs) -> Decision<Change, ConfigResults> {
    let policy = Policy::new(context, command.principal);
    each_once(
        command.resources,
        |(resource, _)| resource.clone(),
        command.validate_only,
        |(resource, operations), changes| {
            alter_one(context, &policy, resource, operations).map(|decided| changes.extend(decided))
        },
    )
}

/// Refuses a request that has a key twice for one resource.
pub(super) fn check_distinct<'a>(keys: impl Iterator<Item = &'a Name>) -> Result<(), CommandError> {
    let Some(key) = repeated(keys).pop_first() else { return Ok(()) };
    Err(CommandError::new(ErrorCode::InvalidRequest, format!("The request changes {key} twice.")))
}

fn alter_one(
    context: &Context<'_>,
    policy: &Policy<'_>,
    resource: &ConfigResource,
    operations: &[ConfigChange],
) -> Result<Vec<Change>, CommandError> {
    let kind = check_resource(context, resource)?;
    check_distinct(operations.iter().map(|(key, _, _)| key))?;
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
    super::guard_mirrors::check_settings(context, resource, &altered)?;
    super::guard_mirrors::check_sources(context, resource, &altered, |key| {
        operations.iter().any(|(named, ..)| **named == *key)
    })?;
    accept(context, policy, resource, kind, altered)
}

/// Validates the change that `altered` makes, and returns its records.
pub(super) fn accept(
    context: &Context<'_>,
    policy: &Policy<'_>,
    resource: &ConfigResource,
    kind: Resource,
    mut altered: Vec<(Name, Option<Name>)>,
) -> Result<Vec<Change>, CommandError> {
    super::stored_state::check_untouched(&altered)?;
    if kind == Resource::Topic {
        guard_internal_topics::check_settings(context, &resource.name, &mut altered)?;
    }
    let before = context.state.config(resource).cloned().unwrap_or_default();
    let mut overrides = before.clone();
    for (key, value) in &altered {
        match value {
            Some(value) if value.len() > VALUE_MAX => {
                let message =
                    format!("The value of {key} has {} bytes. The limit is {VALUE_MAX}.", value.len());
                return Err(CommandError::new(ErrorCode::InvalidConfig, message));
            }
            Some(value) => overrides.insert(key.clone(), value.clone()),
            None => overrides.remove(key),
        };
    }
    let pairs = overrides.iter().map(|(key, value)| (&**key, &**value));
    check_change(kind, &before, pairs, &configuration::layers(context)).map_err(refused)?;
    let set = altered.iter().filter_map(|(key, value)| Some((&**key, &**value.as_ref()?)));
    check_supported(kind, set.clone()).map_err(refused)?;
    if let Some((key, _)) = set.clone().find(|(key, _)| ShareGroupConfig::is_own_key(key))
        && let Some(id) = context.state.kafka_node()
    {
        let message =
            format!("Node {id} runs Kafka, which does not know {key}. Replace it, or unregister it.");
        return Err(CommandError::new(ErrorCode::InvalidConfig, message));
    }
    if let Some((key, _)) = set.clone().find(|(key, _)| ShareConfig::DYNAMIC_LIMITS.contains(key))
        && let Some(id) = context.state.kafka_node()
    {
        let message = format!(
            "Node {id} runs Kafka, which reads {key} only from its file. Set it in each node's file."
        );
        return Err(CommandError::new(ErrorCode::InvalidConfig, message));
    }
    if kind == Resource::Topic {
        compacted_tiering::check_topic(context, &resource.name, Some(&before), &overrides)?;
        super::guard_schedules::check_topic(context, &resource.name, Some(&before), &overrides)?;
        super::guard_tables::check_removed_keys(&before, &overrides)?;
        super::guard_tables::check_topic(context, &resource.name, Some(&before), &overrides)?;
        policy.check(&resource.name, TopicChange::Settings { before: &before, after: &overrides })?;
    }
    let cordons = |(key, value): &(Name, Option<Name>)| &**key == "cordoned.log.dirs" && value.is_some();
    if altered.iter().any(cordons) && !context.state.metadata_version().has_cordoned_directories() {
        return Err(CommandError {
            code: ErrorCode::InvalidConfig,
            ..too_old("cordoned.log.dirs", "4.3-IV0")
        });
    }
    let clears_elr = check_min_insync_replicas(context, resource, &altered)?;
    if kind == Resource::Topic {
        policy.admit(&resource.name, Resize::Settings(&overrides))?;
    }
    let mut changes: Vec<Change> =
        altered.into_iter().map(|(key, value)| record(resource, &key, value)).collect();
    changes.extend(super::guard_mirrors::forget_sources(&overrides));
    changes.extend(super::recovery::note_shortened(context, resource, &before, &overrides));
    changes.extend(super::past_compaction::note_default(context));
    if kind == Resource::Topic {
        changes.extend(super::past_compaction::note_change(context, &resource.name, &before, &overrides));
    }
    if kind == Resource::AllBrokers {
        changes.extend(super::mirror_settings::apply_topic_settings(context, policy, &overrides)?);
        changes.extend(super::follow_groups::forget_copies(context, &overrides));
    }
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
            invalid("Eligible leader replicas are on, so set min.insync.replicas for all brokers or a topic.")
        }
        ResourceKind::Broker if value.is_none() => invalid(
            "Eligible leader replicas are on, so the cluster's min.insync.replicas must keep a value.",
        ),
        ResourceKind::Broker | ResourceKind::Topic => {
            let topic_name = resource.name.clone();
            Ok(Some(Change::new(ClearElrRecord { topic_name, ..Default::default() })))
        }
        _ => Ok(None),
    }
}

/// If `changes` clear ELRs, appends a record for each affected partition that cannot commit afterwards. The record
/// lists the replicas that were last in sync, which a later election needs and the clearing would erase.
pub(crate) fn keep_last_in_sync(context: &Context<'_>, changes: &mut Vec<Change>) {
    let cleared_topic = |change: &Change| match &change.record {
        Record::ClearElr(clear) => Some(clear.topic_name.clone()),
        _ => None,
    };
    let cleared: SortedSet<Name> = changes.iter().filter_map(cleared_topic).collect();
    if cleared.is_empty() {
        return;
    }
    let mut state = context.state.clone();
    changes.iter().filter(|change| cleared_topic(change).is_none()).for_each(|change| state.apply(change));
    let after = Context { state: &state, ..*context };
    let topic_rules = TopicRules::open(&after);
    // An empty name means all topics.
    for topic in state.topics().filter(|it| cleared.contains("") || cleared.contains(&it.name)) {
        for (index, partition) in topic.partitions.iter().filter(|(_, it)| it.has_eligibility()) {
            let rules = topic_rules.of(topic, partition);
            if partition.has_leader() && partition.isr.len() >= rules.commit_size {
                continue;
            }
            let members = partition.replicas.iter().copied().filter(|id| partition.was_in_sync(*id));
            let record = PartitionChangeRecord {
                partition_id: *index,
                topic_id: topic.id,
                last_in_sync: members.clone().collect(),
                unverified_replicas: members.filter(|id| !partition.is_complete(*id)).collect(),
                ..Default::default()
            };
            changes.push(Change::versioned(record, rules.version));
        }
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
    let name = &resource.name;
    let request = |message: String| Err(CommandError::new(ErrorCode::InvalidRequest, message));
    match resource.kind {
        ResourceKind::BrokerLogger | ResourceKind::Other(_) => {
            request(format!("The controller stores no settings for {:?}.", resource.kind))
        }
        ResourceKind::Broker if name.is_empty() => Ok(Resource::AllBrokers),
        _ if name.is_empty() => request(
            "The resource name is empty. Only a broker resource may have no name, for the \
             cluster-wide default."
                .to_owned(),
        ),
        ResourceKind::Topic => {
            check_topic_name(name).map_err(|why| CommandError::new(ErrorCode::InvalidTopicException, why))?;
            let unknown = || {
                CommandError::new(ErrorCode::UnknownTopicOrPartition, format!("There is no topic {name}."))
            };
            context.state.topic_id(name).map(|_| Resource::Topic).ok_or_else(unknown)
        }
        ResourceKind::Broker => match name.parse().map(NodeId) {
            Err(_) => {
                request(format!("`{name}` is not a node id. Give a number, or no name for all brokers."))
            }
            Ok(id) if context.state.broker(id).is_some() || context.state.controller(id).is_some() => {
                Ok(Resource::Broker)
            }
            Ok(id) => Err(CommandError::new(
                ErrorCode::BrokerIdNotRegistered,
                format!("Node {id} has not registered."),
            )),
        },
        ResourceKind::Group => Ok(Resource::Group),
        ResourceKind::ClientMetrics => Ok(Resource::ClientMetrics),
    }
}
