//! CreateTopics (19), also used for automatic topic creation.
//!
//! Each topic succeeds or fails independently, and those that succeed are written in one atomic batch. A topic's
//! records are its TOPIC, then its CONFIGs, then its PARTITIONs. A name must not collide with an existing topic's when
//! '.' is replaced by '_', as it is in metric names. Topics of the same request are not checked against each other for
//! this.

use chronik_config::{Resource, TopicChange, check_overrides, check_supported};
use chronik_types::{ErrorCode, NodeId, PartitionIndex, SortedMap, TopicId};

use super::alter_configs::record;
use super::assignment::{self, Assigner};
use super::guard_case::TakenNames;
use super::policy::{Policy, Resize};
use super::{Change, CommandError, Context, Decision, each_once, guard_internal_topics};
use crate::cluster::ConfigResource;
use crate::cluster::configuration;
use crate::cluster::state::collision_key;
use crate::cluster::{Random, Seed, check_topic_name};
use crate::records::{Name, TopicRecord};

/// How many partitions one request may create, since they are one batch of the metadata log.
pub const PARTITIONS_MAX: i64 = 10_000;

/// Creates topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateTopics {
    /// The requesting principal, such as `User:alice`. `None` if this node makes the request itself.
    pub principal: Option<Name>,
    pub topics: Vec<NewTopic>,
    /// Validate the request without changing anything.
    pub validate_only: bool,
    /// Randomness for topic ids and replica placement.
    pub seed: Seed,
}

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic name.
    pub name: Name,
    /// The number of partitions; -1 takes it from `assignments` or the default.
    pub partitions: i32,
    /// The replication factor; -1 takes it from `assignments` or the default.
    pub replication_factor: i16,
    /// The replicas of each partition, if the client places them itself.
    pub assignments: Vec<(PartitionIndex, Vec<NodeId>)>,
    /// The topic's configuration overrides; a key without a value is refused.
    pub configs: Vec<(Name, Option<Name>)>,
}

/// A topic that was created, or would have been without `validate_only`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    pub id: TopicId,
    /// How many partitions it has.
    pub partitions: i32,
    /// How many replicas each has.
    pub replication_factor: i16,
    /// The topic's configuration overrides.
    pub configs: Vec<(Name, Name)>,
}

type Results = Vec<(Name, Result<CreatedTopic, CommandError>)>;

pub(super) fn decide(context: &Context<'_>, command: CreateTopics) -> Decision<Change, Results> {
    if too_many(context, &command.topics) {
        let refused = excessive();
        return Decision::reply(command.topics.into_iter().map(|t| (t.name, Err(refused.clone()))).collect());
    }
    let mut random = Random::new(command.seed);
    let assigner = Assigner::new(context);
    let policy = Policy::new(context, command.principal);
    let mut taken = TakenNames::new(context);
    each_once(
        command.topics,
        |topic| topic.name.clone(),
        command.validate_only,
        |topic, changes| create(context, &assigner, &policy, topic, &mut random, &mut taken, changes),
    )
}

pub(super) fn excessive() -> CommandError {
    let message =
        format!("One request can create {PARTITIONS_MAX} partitions. Add the rest with further requests.");
    CommandError::new(ErrorCode::PolicyViolation, message)
}

fn too_many(context: &Context<'_>, topics: &[NewTopic]) -> bool {
    let count = |topic: &NewTopic| match topic.partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
        -1 => i64::from(context.options.num_partitions),
        partitions => i64::from(partitions.max(0)),
    };
    topics.iter().map(count).sum::<i64>() > PARTITIONS_MAX
}

/// Validates one topic and, if it can be created, appends its records to `changes`.
fn create(
    context: &Context<'_>,
    assigner: &Assigner<'_>,
    policy: &Policy<'_>,
    topic: &NewTopic,
    random: &mut Random,
    taken: &mut TakenNames,
    changes: &mut Vec<Change>,
) -> Result<CreatedTopic, CommandError> {
    check_name(context, &topic.name)?;
    super::stored_state::check_untouched(&topic.configs)?;
    let overrides = check_configs(context, &topic.name, &topic.configs)?;
    super::guard_tables::check_removed_keys(&chronik_config::NoOverrides, &overrides)?;
    let assigned = if topic.assignments.is_empty() {
        let partitions = or_default(topic.partitions, context.options.num_partitions);
        let factor = or_default(topic.replication_factor, context.options.default_replication_factor);
        check_counts(topic)?;
        assigner.place(partitions, factor, chronik_config::leader_rack_in(&overrides), random)?
    } else {
        manual_assignment(assigner, topic)?
    };
    let replicas = assigned.first().map_or(0, |replicas| replicas.len());
    policy.check(
        &topic.name,
        TopicChange::Create { partitions: assigned.len(), replicas, overrides: &overrides },
    )?;
    taken.take(&topic.name)?;
    policy.admit(
        &topic.name,
        Resize::Add { partitions: assigned.len(), replicas, overrides: Some(&overrides) },
    )?;
    let mut id = TopicId(random.id());
    while context.state.topic(id).is_some() {
        id = TopicId(random.id());
    }
    let partitions = assigned.len() as i32;
    let new = assigned.into_iter().map(|replicas| assigner.partition(replicas));
    changes.extend(records(context, &topic.name, id, &overrides, new));
    let configs = overrides.into_iter().map(|(key, value)| (Name::from(key), Name::from(value))).collect();
    Ok(CreatedTopic { id, partitions, replication_factor: replicas as i16, configs })
}

/// Returns the records of a new topic.
pub(super) fn records(
    context: &Context<'_>,
    name: &Name,
    id: TopicId,
    overrides: &SortedMap<String, String>,
    partitions: impl Iterator<Item = crate::cluster::Partition>,
) -> Vec<Change> {
    let mut changes =
        vec![Change::new(TopicRecord { name: name.clone(), topic_id: id, ..Default::default() })];
    let resource = ConfigResource::topic(name.clone());
    changes.extend(overrides.iter().map(|(key, value)| record(&resource, key, Some(Name::from(&**value)))));
    changes.extend(super::past_compaction::note_default(context));
    let version = context.state.metadata_version();
    changes
        .extend((0..).zip(partitions).map(|(index, one)| one.to_change(id, PartitionIndex(index), version)));
    changes
}

fn or_default<N: Copy + PartialEq + From<i8>>(asked: N, default: N) -> N {
    if asked == N::from(-1) { default } else { asked }
}

pub(super) fn check_name(context: &Context<'_>, name: &Name) -> Result<(), CommandError> {
    guard_internal_topics::check_creation(context, name)?;
    check_topic_name(name).map_err(|why| CommandError::new(ErrorCode::InvalidTopicException, why))?;
    if context.state.topic_id(name).is_some() {
        // Scripts around `kafka-topics.sh` look for "already exists".
        let message = format!("Topic '{name}' already exists.");
        return Err(CommandError::new(ErrorCode::TopicAlreadyExists, message));
    }
    let colliding = collision_key(name).and_then(|key| context.state.collisions.get(&key)?.get_min());
    // Internal topics are exempt from this check: a client's topic must not keep one from being created.
    match colliding {
        Some(other) if guard_internal_topics::find(context, name).is_none() => {
            let message =
                format!("{name} and the topic {other} would share their metrics, where '.' becomes '_'.");
            Err(CommandError::new(ErrorCode::InvalidTopicException, message))
        }
        _ => Ok(()),
    }
}

pub(super) fn check_configs(
    context: &Context<'_>,
    name: &str,
    configs: &[(Name, Option<Name>)],
) -> Result<SortedMap<String, String>, CommandError> {
    let without_value: Vec<&str> =
        configs.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| &**key).collect();
    if !without_value.is_empty() {
        let message = format!("These settings have no value: {}", without_value.join(","));
        return Err(CommandError::new(ErrorCode::InvalidConfig, message));
    }
    let mut overrides: SortedMap<String, String> = configs
        .iter()
        .filter_map(|(key, value)| Some((key.to_string(), value.as_ref()?.to_string())))
        .collect();
    if let Some(internal) = guard_internal_topics::find(context, name) {
        guard_internal_topics::check_new_settings(name, internal, configs)?;
        let missing = internal.missing_settings(&overrides).into_iter();
        overrides.extend(missing.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    let pairs = || overrides.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    check_overrides(Resource::Topic, pairs(), &configuration::layers(context))
        .and_then(|()| check_supported(Resource::Topic, pairs()))
        .map_err(|error| CommandError::new(ErrorCode::InvalidConfig, error.to_string()))?;
    super::compacted_tiering::check_topic(context, name, None, &overrides)?;
    super::guard_schedules::check_topic(context, name, None, &overrides)?;
    super::guard_tables::check_topic(context, name, None, &overrides)?;
    Ok(overrides)
}

fn check_counts(topic: &NewTopic) -> Result<(), CommandError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        let message = "A topic needs at least one replica. Send -1 for default.replication.factor.";
        return Err(CommandError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if topic.partitions < -1 || topic.partitions == 0 {
        let message = "A topic needs at least one partition. Send -1 for num.partitions.";
        return Err(CommandError::new(ErrorCode::InvalidPartitions, message));
    }
    Ok(())
}

/// The replicas of each partition as the client assigned them.
fn manual_assignment(
    assigner: &Assigner<'_>,
    topic: &NewTopic,
) -> Result<Vec<assignment::Replicas>, CommandError> {
    if topic.replication_factor != -1 || topic.partitions != -1 {
        let message =
            "Either list the replicas, or give the number of partitions and replicas, but not both.";
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    let mut by_index: SortedMap<PartitionIndex, assignment::Replicas> = SortedMap::new();
    let mut factor = None;
    for (index, replicas) in &topic.assignments {
        if by_index.contains_key(index) {
            let message = format!("The replicas of partition {index} are listed twice.");
            return Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        let replicas = assigner.check(replicas, *index, factor)?;
        factor = Some(replicas.len());
        by_index.insert(*index, replicas);
    }
    if by_index.keys().enumerate().any(|(at, index)| index.0 != at as i32) {
        let message = "Number the partitions from 0 on, without gaps.";
        return Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(by_index.into_values().collect())
}
