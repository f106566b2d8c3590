//! Validates schedules: topics whose records are delivered to a target topic later (docs/design/schedules.md).
//!
//! The controller does not know whether a schedule has pending records, so it assumes that every schedule has some.

use chronik_config::{Lookup, Schedule, TopicConfig, Writer};
use chronik_types::{ErrorCode, check_topic_name};

use super::{CommandError, Context, guard_internal_topics};
use crate::cluster::{ConfigResource, ResourceKind, configuration};

const KEYS_WOULD_MOVE: &str = "keys would move to other partitions, so cancellations would miss the pending \
    records. Create another schedule for the same target";

/// Checks a topic's new overrides. `before` is `None` for a new topic. The target need not exist.
pub(super) fn check_topic(
    context: &Context<'_>,
    name: &str,
    before: Option<&dyn Lookup>,
    after: &dyn Lookup,
) -> Result<(), CommandError> {
    check_pending_stay(context, name, before, after)?;
    let is_changed = |target: &&str| before.and_then(Schedule::target_in) != Some(target);
    let Some(target) = Schedule::target_in(after).filter(is_changed) else { return Ok(()) };
    let refuse = |reason: String| {
        let message = format!("{name} cannot be the schedule of {target}: {reason}.");
        Err(CommandError::new(ErrorCode::InvalidConfig, message))
    };
    check_topic_name(target).or_else(refuse)?;
    if target == name {
        return refuse("name another topic as the target".to_owned());
    }
    if let Some(topic) = [name, target].iter().find(|one| guard_internal_topics::find(context, one).is_some())
    {
        return refuse(format!("{topic} is an internal topic"));
    }
    for (other, overrides) in context.state.configs_of(ResourceKind::Topic) {
        match Schedule::target_in(overrides) {
            Some(_) if **other == *target => {
                return refuse(format!("{target} is a schedule itself, and a schedule cannot be a target"));
            }
            Some(its) if its == name => {
                return refuse(format!("it is the target of {other}, and a schedule cannot be a target"));
            }
            _ => {}
        }
    }
    if before.is_some_and(|before| TopicConfig::resolve_compact(before, &configuration::layers(context))) {
        return refuse(
            "it is compacted, and as a schedule it would lose its old records to retention; create a new topic"
                .to_owned(),
        );
    }
    match context.state.kafka_node() {
        Some(id) => refuse(format!("node {id} runs Kafka, which delivers nothing; first move it to Chronik")),
        None => Ok(()),
    }
}

/// Refuses more partitions for a schedule.
pub(super) fn check_extension(context: &Context<'_>, name: &str) -> Result<(), CommandError> {
    let overrides = context.state.config(&ConfigResource::topic(name));
    if overrides.and_then(|overrides| active_schedule(context, overrides)).is_none() {
        return Ok(());
    }
    let message = format!("{name} is a schedule, and cannot get more partitions: {KEYS_WOULD_MOVE}.");
    Err(CommandError::new(ErrorCode::InvalidPartitions, message))
}

/// Refuses a change after which pending records would not be delivered, or could not be cancelled.
fn check_pending_stay(
    context: &Context<'_>,
    name: &str,
    before: Option<&dyn Lookup>,
    after: &dyn Lookup,
) -> Result<(), CommandError> {
    let before = before.and_then(|before| active_schedule(context, before));
    if before.is_none() && Schedule::target_in(after).is_none() {
        return Ok(());
    }
    let after = TopicConfig::resolve(after, &configuration::layers(context));
    let is_partitioned = context.state.topic_named(name).is_some_and(|topic| topic.partitions.len() > 1);
    let hash = |schedule: &Schedule| schedule.partitioner.unwrap_or_default();
    let message = match (&before, &after.schedule) {
        // Refuse the confirmation while the topic has a target. If it stayed set, it would approve a later, accidental
        // removal of the target.
        (_, Some(_)) if after.schedule_delete_on_disable => {
            format!(
                "{name} cannot have both a target and chronik.schedule.delete.on.disable=true. Unset one."
            )
        }
        (Some(_), None) if !after.schedule_delete_on_disable => format!(
            "Without chronik.schedule.target, the pending records of {name} are lost. Keep it, or confirm with \
             chronik.schedule.delete.on.disable=true in the same change."
        ),
        (Some(before), Some(after)) if is_partitioned && hash(before) != hash(after) => {
            format!("{name} has several partitions, so its partitioner cannot change: {KEYS_WOULD_MOVE}.")
        }
        _ => return Ok(()),
    };
    Err(CommandError::new(ErrorCode::InvalidConfig, message))
}

/// Returns a topic's schedule if clients write the topic. A mirrored schedule is exempt from the checks, because its
/// source has already made them.
fn active_schedule(context: &Context<'_>, overrides: &dyn Lookup) -> Option<Schedule> {
    Schedule::target_in(overrides)?;
    let config = TopicConfig::resolve(overrides, &configuration::layers(context));
    if config.writer == Writer::Clients { config.schedule } else { None }
}
