//! AlterConfigs (33): the legacy API, which replaces all overrides of a resource.
//!
//! Keys that a request leaves out are removed, as in Kafka. But tools send only the keys that they know of, so the
//! resource is left unchanged, with an error, if a removal would lose or expose data, or deliver records early.

use chronik_config::{
    Lookup, MirrorConfig, Resource, Schedule, Scope, TableMode, TopicConfig, Writer, find, stored,
};
use chronik_types::{ErrorCode, SortedMap};

use super::alter_configs::{ConfigResults, accept, check_distinct, check_resource};
use super::policy::Policy;
use super::{Change, CommandError, Context, Decision, each_once};
use crate::cluster::{ConfigResource, configuration};
use crate::records::Name;

const SCHEDULE_CONSENT: &str = "chronik.schedule.delete.on.disable";

/// A key and its new value.
pub type ConfigValue = (Name, Option<Name>);

/// Replace whole configurations: keys that are not named go back to their defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplaceConfigs {
    /// The requesting principal, such as `User:alice`. `None` if this node makes the request itself.
    pub principal: Option<Name>,
    /// The new overrides of each resource.
    pub resources: Vec<(ConfigResource, Vec<ConfigValue>)>,
    /// Validate the request without changing anything.
    pub validate_only: bool,
}

pub(super) fn decide(context: &Context<'_>, command: ReplaceConfigs) -> Decision<Change, ConfigResults> {
    let policy = Policy::new(context, command.principal);
    each_once(
        command.resources,
        |(resource, _)| resource.clone(),
        command.validate_only,
        |(resource, wanted), changes| {
            replace_one(context, &policy, resource, wanted).map(|decided| changes.extend(decided))
        },
    )
}

fn replace_one(
    context: &Context<'_>,
    policy: &Policy<'_>,
    resource: &ConfigResource,
    wanted: &[ConfigValue],
) -> Result<Vec<Change>, CommandError> {
    let kind = check_resource(context, resource)?;
    check_distinct(wanted.iter().map(|(key, _)| key))?;
    if let Some((key, _)) = wanted.iter().find(|(_, value)| value.is_none()) {
        let message = format!("{key} has no value. Leave the key out to get its default.");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    let overrides = context.state.config(resource).cloned().unwrap_or_default();
    let is_new = |(key, value): &&ConfigValue| overrides.get(key) != value.as_ref();
    let mut altered: Vec<ConfigValue> = wanted.iter().filter(is_new).cloned().collect();
    let is_named = |key: &str| wanted.iter().any(|(named, _)| **named == *key);
    let omitted: Vec<&Name> = overrides.keys().filter(|key| !is_named(key) && !is_unreadable(key)).collect();
    for key in &omitted {
        check_removal(resource, kind, key, &overrides, wanted)?;
    }
    altered.extend(omitted.into_iter().map(|key| (key.clone(), None)));
    if kind == Resource::Topic
        && altered.iter().any(|(key, _)| &**key == "max.message.bytes")
        && TopicConfig::resolve(&overrides, &configuration::layers(context)).writer == Writer::Restore
    {
        let message = "max.message.bytes=0 keeps the topic read-only while it is restored. Keep that value until \
                       `chronik tier restore` has ended, or change it with IncrementalAlterConfigs.";
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    super::guard_mirrors::check_settings(context, resource, &altered)?;
    super::guard_mirrors::check_sources(context, resource, &altered, is_named)?;
    accept(context, policy, resource, kind, altered)
}

/// Whether a key is stored state or a mirror's login. No client can read these, and so none can send them back.
fn is_unreadable(key: &str) -> bool {
    stored::is_key(key) || MirrorConfig::split(key).is_some_and(|(_, setting)| setting == "client")
}

/// Refuses to remove a key that the request leaves out, if that would do harm.
fn check_removal(
    resource: &ConfigResource,
    kind: Resource,
    key: &str,
    before: &dyn Lookup,
    wanted: &[ConfigValue],
) -> Result<(), CommandError> {
    let after: SortedMap<&str, &str> =
        wanted.iter().filter_map(|(key, value)| Some((&**key, value.as_deref()?))).collect();
    let name = &resource.name;
    let (scope, command) = match kind {
        Resource::Topic => (Scope::Topic, format!("chronik topic alter {name} --unset {key}")),
        Resource::Group => (Scope::Group, format!("chronik group alter {name} --unset {key}")),
        _ => (Scope::Broker, format!("chronik config set --unset {key}")),
    };
    let value = before.get(key).unwrap_or_default().trim();
    let default = find(scope, key).and_then(|key| key.default).unwrap_or_default();
    if value.eq_ignore_ascii_case(default) {
        return Ok(());
    }
    let is_above_default =
        matches!((value.parse::<f64>(), default.parse()), (Ok(own), Ok(usual)) if own > usual);
    let Some(harm) = harm_of_removing(key, is_above_default, &after) else { return Ok(()) };
    let command = match (key, MirrorConfig::split(key)) {
        (Schedule::TARGET, _) => format!("{command} --set {SCHEDULE_CONSENT}=true"),
        (_, Some((mirror, "bootstrap.servers"))) => format!("chronik mirror delete {mirror}"),
        _ => command,
    };
    let message = format!(
        "The request leaves out {key}, and without it {harm}. Nothing was changed. Add {key}={value} to the request, \
         or remove the setting with `{command}`."
    );
    Err(CommandError::new(ErrorCode::InvalidConfig, message))
}

/// Returns what would go wrong if `key` reverted to its default. `after` holds the resource's new settings.
fn harm_of_removing(key: &str, is_above_default: bool, after: &dyn Lookup) -> Option<&'static str> {
    let is_set =
        |key: &str, off: &str| after.get(key).is_some_and(|value| !value.trim().eq_ignore_ascii_case(off));
    let has_table = TableMode::of(after).is_some();
    match key {
        Schedule::TARGET if !is_set(SCHEDULE_CONSENT, "false") => Some("the pending records would be lost"),
        "chronik.schedule.partitioner" if is_set(Schedule::TARGET, "") => {
            Some("the pending records of a key could go to another partition")
        }
        TableMode::KEY => Some("retention would delete records that the table does not have"),
        "chronik.table.exclude" => Some("the table would show the excluded fields"),
        "chronik.table.closed" => Some("the table would store what is not declared"),
        "chronik.table.columns" | "chronik.table.value" | "chronik.table.bad.records" if has_table => {
            Some("the table could lose rows, or show data that it leaves out")
        }
        "chronik.table.maintenance" if has_table => Some("the table's old snapshots would be deleted"),
        "chronik.table.snapshot.retention.ms" if has_table && is_above_default => {
            Some("the table's old snapshots would be deleted")
        }
        "chronik.share.order" => {
            Some("records would be delivered before earlier ones of their key are finished")
        }
        "chronik.share.retry.backoff.ms" => Some("records would be delivered again without a pause"),
        "chronik.share.retry.backoff.max.ms" | "chronik.share.retry.backoff.multiplier"
            if is_above_default && is_set("chronik.share.retry.backoff.ms", "0") =>
        {
            Some("records would be delivered again after shorter pauses")
        }
        "errors.deadletterqueue.topic.name" => Some("rejected records would leave no dead letter"),
        "errors.deadletterqueue.copy.record.enable" if is_set("errors.deadletterqueue.topic.name", "") => {
            Some("dead letters would lack their records")
        }
        _ => MirrorConfig::split(key).map(|_| "a mirror would stop or change what it copies"),
    }
}
