//! Keeps other commands from changing the settings and partitions that mirrors rely on. Only [`super::AlterMirror`] may
//! change them.

use chronik_config::stored::{DeletedCopies, MirrorSources, Stored};
use chronik_config::{Lookup, MirrorConfig, MirrorState};
use chronik_types::{ErrorCode, NodeId};

use super::stored_state::store;
use super::{Change, CommandError, Context};
use crate::cluster::{ConfigResource, ResourceKind, chronik_version};
use crate::records::FeatureRangeRecord;
use crate::records::Name;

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
                _ => Ok(()),
            }
        }),
        _ => Ok(()),
    }
}

/// Refuses to change the source address of a mirror with stored credentials, unless the request sets those too.
/// Otherwise anyone who may alter the mirror could steal the password by pointing the mirror at their own server.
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
                "The stored login of the mirror {name} is not reused for a new source address. Give the login again \
                 together with the address, in {login} or with `chronik mirror alter --source-config`."
            ));
        }
    }
    Ok(())
}

fn check_topic_key(context: &Context<'_>, topic: &str, key: &str) -> Result<(), CommandError> {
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

/// Refuses to add partitions to a topic that is being mirrored.
pub(super) fn check_extension(context: &Context<'_>, topic: &str) -> Result<(), CommandError> {
    match context.state.mirrored(topic).filter(|mirrored| mirrored.state.is_read_only()) {
        Some(of) => refuse(format!(
            "The mirror {} copies {topic} from another cluster. Add the partitions at its source.",
            of.mirror
        )),
        None => Ok(()),
    }
}

/// Refuses to register a Kafka broker while a topic is being mirrored. If that broker became the topic's leader, it
/// would start its own leader epoch in a log that must have only the source's.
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

/// Returns the record that adds the mirrored topics among `topics`, which are being deleted, to [`DeletedCopies`].
pub(super) fn note_deletions<'a>(
    context: &Context<'_>,
    topics: impl Iterator<Item = &'a Name>,
) -> Option<Change> {
    let mut copies = topics.filter_map(|name| Some((name, context.state.mirrored(name)?))).peekable();
    copies.peek()?;
    let cluster = ConfigResource::all_brokers();
    let mut deleted: DeletedCopies = context.state.stored(&cluster).unwrap_or_default();
    copies.for_each(|(name, mirrored)| deleted.insert(name, mirrored.source_id));
    Some(store(&cluster, Some(&deleted)))
}

/// Returns the record that removes the source cluster ids of deleted mirrors. `settings` is the new cluster-wide
/// configuration, which defines the mirrors.
pub(super) fn forget_sources(settings: &dyn Lookup) -> Option<Change> {
    let mut sources = MirrorSources::of(settings)?;
    let before = sources.0.len();
    sources.0.retain(|name, _| MirrorConfig::named(name, settings).is_some());
    let is_changed = sources.0.len() < before;
    is_changed.then(|| store(&ConfigResource::all_brokers(), (!sources.0.is_empty()).then_some(&sources)))
}
