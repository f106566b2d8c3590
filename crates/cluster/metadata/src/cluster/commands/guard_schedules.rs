//! Decides which topics may be schedules, and which their targets (docs/design/schedules.md).

use chronik_config::{Lookup, Schedule, TopicConfig};
use chronik_types::{ErrorCode, check_topic_name};

use super::{CommandError, Context, guard_internal_topics};
use crate::cluster::{ResourceKind, configuration};

/// Checks a topic's new overrides. `before` is `None` for a new topic. The target need not exist.
pub(super) fn check_topic(
    context: &Context<'_>,
    name: &str,
    before: Option<&dyn Lookup>,
    after: &dyn Lookup,
) -> Result<(), CommandError> {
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
    if before
        .is_some_and(|before| TopicConfig::resolve(before, &configuration::layers(context)).cleanup_compact)
    {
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
