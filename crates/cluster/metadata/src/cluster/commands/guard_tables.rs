//! Decides which topics may have a table (docs/design/tables.md).

use chronik_config::{Lookup, Schedule, TableMode};
use chronik_types::ErrorCode;

use super::{CommandError, Context, guard_internal_topics};
use crate::cluster::{ConfigResource, has_tier_feature};

/// Checks a topic's new overrides. `before` is `None` for a new topic.
pub(super) fn check_topic(
    context: &Context<'_>,
    name: &str,
    before: Option<&dyn Lookup>,
    after: &dyn Lookup,
) -> Result<(), CommandError> {
    let Some(mode) = TableMode::of(after) else { return Ok(()) };
    let refuse = |reason: &str| {
        let message = format!("{name} cannot have chronik.table={}: {reason}.", mode.name());
        Err(CommandError::new(ErrorCode::InvalidConfig, message))
    };
    if Schedule::target_in(after).is_some() {
        return refuse("a schedule cannot have a table; give its target one");
    }
    if mode == TableMode::Upsert
        && after.get("chronik.table.retention.ms").is_some_and(|ms| ms.trim() != "-1")
    {
        return refuse(
            "its rows do not expire; remove chronik.table.retention.ms, and delete keys with tombstones",
        );
    }
    match before.and_then(TableMode::of) {
        Some(former) if former == mode => return Ok(()),
        Some(_) => return refuse("its table is of the other kind; first run `chronik table drop`"),
        None => {}
    }
    if guard_internal_topics::find(context, name).is_some() {
        return refuse("it is an internal topic");
    }
    if let Some(id) = context.state.kafka_node() {
        return refuse(&format!("node {id} runs Kafka, which keeps no tables; first move it to Chronik"));
    }
    match context.state.brokers().find(|broker| !has_tier_feature(&broker.features)) {
        Some(broker) => {
            refuse(&format!("broker {} has no object store; set its chronik.tier.url", broker.id))
        }
        None => Ok(()),
    }
}

/// Refuses more partitions for a topic with an upsert table. One that gets them while it is off, or from a mirror, warns.
pub(super) fn check_extension(context: &Context<'_>, name: &str) -> Result<(), CommandError> {
    let overrides = context.state.config(&ConfigResource::topic(name));
    if overrides.and_then(|overrides| TableMode::of(overrides)) != Some(TableMode::Upsert) {
        return Ok(());
    }
    let message = format!(
        "{name} has an upsert table, and cannot get more partitions: keys would move, and leave their old rows behind. \
         Copy its records to a new topic with more partitions."
    );
    Err(CommandError::new(ErrorCode::InvalidPartitions, message))
}
