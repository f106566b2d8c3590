//! AlterConfigs (33): the legacy API, which replaces all overrides of a resource.
//!
//! Its clients send the keys that they know, so leaving one out is no decision to end what the brokers have promised.

use chronik_config::{GrantKind, MirrorConfig, Resource, TopicConfig, Writer, is_extension, stored};
use chronik_types::ErrorCode;

use super::alter_configs::{ConfigResults, accept, check_distinct, check_resource};
use super::policy::Policy;
use super::{Change, CommandError, Context, Decision, each_once};
use crate::cluster::{ConfigResource, configuration};
use crate::records::Name;

/// A key and the value that it shall have.
pub type ConfigValue = (Name, Option<Name>);

/// Replace whole configurations: Kafka's keys that are not named go back to their defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplaceConfigs {
    /// Who asks, such as `User:alice`; `None` is this node.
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
    let is_gone = |key: &&Name| {
        let is_replaced = |grant: GrantKind| is_named(grant.setting());
        !is_named(key) && GrantKind::of_key(key).map_or(!is_kept(kind, key), is_replaced)
    };
    altered.extend(overrides.keys().filter(is_gone).map(|key| (key.clone(), None)));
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

/// Whether a key stays if the request leaves it out. A client cannot read stored state or a mirror's login at all.
fn is_kept(kind: Resource, key: &str) -> bool {
    match kind {
        Resource::Topic => is_extension(key),
        Resource::Group => is_extension(key) || key.starts_with("errors.deadletterqueue."),
        _ => stored::is_key(key) || MirrorConfig::owns(key),
    }
}
