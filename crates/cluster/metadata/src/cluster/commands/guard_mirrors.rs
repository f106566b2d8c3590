//! Keeps the other commands from changing what mirrors rely on. Only [`super::AlterMirror`] changes that.

use chronik_config::{MirrorConfig, MirrorState};
use chronik_types::{ErrorCode, NodeId};

use super::alter_configs::record;
use super::{Change, CommandError, Context};
use crate::cluster::{ConfigResource, ResourceKind, chronik_version};
use crate::mirror::deletion_entry;
use crate::records::FeatureRangeRecord;
use crate::records::Name;

/// The list of deleted topics loses its oldest entries beyond this size, which a setting can have.
const DELETED_BYTES_MAX: usize = 32_000;

fn refuse(message: String) -> Result<(), CommandError> {
    Err(CommandError::new(ErrorCode::PolicyViolation, message))
}

/// Checks the keys that a client sets or removes.
pub(super) fn check_settings(
    context: &Context<'_>,
    resource: &ConfigResource,
    altered: &[(Name, Option<Name>)],
) -> Result<(), CommandError> {
    match resource.kind {
        ResourceKind::Topic => {
            altered.iter().try_for_each(|(key, _)| check_topic_key(context, &resource.name, key))
        }
        ResourceKind::Broker => altered.iter().try_for_each(|(key, value)| {
            let is_removed = value.as_ref().is_none_or(|value| value.trim().is_empty());
            match MirrorConfig::split(key) {
                Some((name, "bootstrap.servers")) if is_removed => check_unused(context, name),
                _ if &**key == MirrorConfig::DELETED => refuse(format!("Only the controller changes {key}.")),
                _ => Ok(()),
            }
        }),
        _ => Ok(()),
    }
}

/// Refuses another address for a mirror that has a login, unless the request names the login too. Otherwise whoever may
/// alter the mirror could have a password that they cannot read sent to a server of theirs.
pub(super) fn check_sources(
    context: &Context<'_>,
    resource: &ConfigResource,
    altered: &[(Name, Option<Name>)],
    is_named: impl Fn(&str) -> bool,
) -> Result<(), CommandError> {
    let Some(stored) = context.state.config(resource) else { return Ok(()) };
    for (key, _) in altered.iter().filter(|(_, value)| value.is_some()) {
        let Some((name, "bootstrap.servers")) = MirrorConfig::split(key) else { continue };
        let login = MirrorConfig::key(name, "client");
        if stored.contains_key(&*login) && !is_named(&login) {
            return refuse(format!(
                "The stored login of the mirror {name} is not sent to another address. Give it again with the \
                 address, in {login} or with `chronik mirror alter --source-config`."
            ));
        }
    }
    Ok(())
}

fn check_topic_key(context: &Context<'_>, topic: &str, key: &str) -> Result<(), CommandError> {
    if MirrorConfig::owns(key) {
        return refuse(format!("Only `chronik mirror` changes {key}."));
    }
    let mirrored = context.state.mirrored(topic).filter(|mirrored| mirrored.state.is_read_only());
    let Some(mirror) = mirrored.and_then(|mirrored| context.state.mirror(&mirrored.mirror)) else {
        return Ok(());
    };
    if key == "max.message.bytes" {
        return refuse(format!("The mirror {} keeps {key} of {topic} at 0 until it stops.", mirror.name));
    }
    if MirrorConfig::FOLLOWED.contains(&key) && !mirror.topic_settings.contains_key(key) {
        let own = MirrorConfig::key(&mirror.name, "topic.settings");
        return refuse(format!(
            "{key} of {topic} follows the source. To choose it here, first add it to {own}."
        ));
    }
    Ok(())
}

fn check_unused(context: &Context<'_>, name: &str) -> Result<(), CommandError> {
    let mut topics = context.state.mirrored_topics();
    match topics.find(|(_, of)| *of.mirror == *name && of.state != MirrorState::Stopped) {
        Some((topic, of)) => {
            refuse(format!("The topic {topic} is {}. First run `chronik mirror stop {name}`.", of.state))
        }
        None => Ok(()),
    }
}

/// Refuses more partitions for a topic that a mirror fills.
pub(super) fn check_extension(context: &Context<'_>, topic: &str) -> Result<(), CommandError> {
    match context.state.mirrored(topic).filter(|mirrored| mirrored.state.is_read_only()) {
        Some(of) => {
            refuse(format!("The mirror {} fills {topic}. Add the partitions at its source.", of.mirror))
        }
        None => Ok(()),
    }
}

/// Refuses a Kafka broker while a topic is mirrored: as its leader it would start an epoch of its own in the log.
pub(super) fn check_broker(
    context: &Context<'_>,
    id: NodeId,
    features: &[FeatureRangeRecord],
) -> Result<(), CommandError> {
    if chronik_version(features) > 0 {
        return Ok(());
    }
    let Some((topic, of)) = context.state.mirrored_topics().find(|(_, of)| of.state.is_read_only()) else {
        return Ok(());
    };
    let message = format!(
        "Broker {id} runs Kafka, which cannot mirror {topic}. First run `chronik mirror stop {}`.",
        of.mirror
    );
    Err(CommandError::new(ErrorCode::UnsupportedVersion, message))
}

/// Returns the record that remembers those of the deleted topics that came from a mirror.
pub(super) fn note_deletions<'a>(
    context: &Context<'_>,
    topics: impl Iterator<Item = &'a Name>,
) -> Option<Change> {
    let entry = |name: &Name| Some(deletion_entry(name, context.state.mirrored(name)?.source_id));
    let added: Vec<String> = topics.filter_map(entry).collect();
    if added.is_empty() {
        return None;
    }
    let cluster = ConfigResource::all_brokers();
    let before = context.state.config(&cluster).and_then(|keys| keys.get(MirrorConfig::DELETED));
    let before = before.into_iter().flat_map(|list| list.split(','));
    let mut bytes = 0;
    let newest_first =
        added.iter().map(String::as_str).chain(before.filter(|old| !added.iter().any(|new| new == old)));
    let kept: Vec<&str> = newest_first
        .take_while(|entry| {
            bytes += entry.len() + 1;
            bytes <= DELETED_BYTES_MAX
        })
        .collect();
    Some(record(&cluster, MirrorConfig::DELETED, Some(kept.join(",").into())))
}
