//! The cases in which a mirrored topic's settings differ from its source's (docs/design/mirroring.md#retention).
//!
//! A mirror never deletes records because of a setting that the operator did not choose for them. After a failback, the
//! original topic does not take over the lower retention limits of its former copy. If we may not read the source's
//! retention, this cluster's default does not replace it.

use chronik_config::{Lookup, MirrorConfig, MirroredTopic, Resource, Schedule};
use chronik_types::SortedMap;

use super::alter_mirror::refused;
use super::policy::Policy;
use super::stored_state::store;
use super::{Change, CommandError, Context, alter_configs, guard_internal_topics};
use crate::cluster::{ClusterState, ConfigResource};
use crate::mirror::{FENCE_COMPRESSION, MARKER_BYTES, SourceTopic};
use crate::records::Name;

pub(super) const LIMIT: &str = "max.message.bytes";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
const COMPRESSION_TYPE: &str = "compression.type";
const RETENTION: [&str; 2] = ["retention.bytes", "retention.ms"];

/// New values of a topic's keys; `None` removes one.
pub(super) type Keys = SortedMap<String, Option<String>>;

/// Removes `max.message.bytes` from the keys of a read-only topic, and returns it for [`MirroredTopic`].
pub(super) fn take_limit(keys: &mut Keys) -> Result<Option<u32>, CommandError> {
    let Some(text) = keys.remove(LIMIT).flatten() else { return Ok(None) };
    match text.trim().parse::<i32>().map(u32::try_from) {
        Ok(Ok(limit)) => Ok(Some(limit)),
        _ => refused(format!("{LIMIT}={text} is no valid size.")),
    }
}

/// Copies an existing topic's `max.message.bytes` into `keys`, unless `keys` already sets it. The exception is
/// `MARKER_BYTES`, which a cut-over sets to block producers: it is dropped, as is the cut-over's `compression.type`.
pub(super) fn adopt_limit(state: &ClusterState, topic: &str, keys: &mut Keys) {
    match own_value(state, topic, LIMIT).and_then(|limit| limit.trim().parse().ok()) {
        None | Some(0) => {}
        Some(MARKER_BYTES) => _ = keys.entry(COMPRESSION_TYPE.to_owned()).or_insert(None),
        Some(limit) => _ = keys.entry(LIMIT.to_owned()).or_insert(Some(limit.to_string())),
    }
}

/// Sets each missing retention key to unlimited. They are missing if we may not read the source's settings.
pub(super) fn retain_all_if_hidden(keys: &mut Keys) {
    for key in RETENTION {
        keys.entry(key.to_owned()).or_insert(Some("-1".to_owned()));
    }
}

/// Removes the keys that would lower one of the topic's limits.
pub(super) fn keep_limits(state: &ClusterState, source: &SourceTopic, keys: &mut Keys) {
    keys.retain(|key, value| {
        let both = value.as_ref().zip(value_here(state, source, key));
        both.is_none_or(|(value, own)| !MirrorConfig::is_lower_limit(key, value, &own))
    });
}

/// Refuses a failback that would compact a topic that is not compacted, or expire one that does not expire. The topic
/// cannot simply keep its policy, which might remove records that the source keeps.
pub(super) fn check_cleanup_policy(
    state: &ClusterState,
    source: &SourceTopic,
    keys: &Keys,
) -> Result<(), CommandError> {
    match (keys.get(CLEANUP_POLICY), value_here(state, source, CLEANUP_POLICY)) {
        (Some(Some(theirs)), Some(own)) if theirs.split(',').any(|policy| !own.contains(policy.trim())) => {
            refused(format!(
                "It has {CLEANUP_POLICY}={own} here and {theirs} at the source, which would remove records that this \
                 cluster has kept. Give it the same policy on both sides first."
            ))
        }
        _ => Ok(()),
    }
}

/// Stores the source's `max.message.bytes`, `compression.type` and `delete.retention.ms` in `mirrored`. The mirror
/// needs them even if the copy has other values.
pub(super) fn note_source(mirrored: &mut MirroredTopic, source: &SourceTopic) {
    let value = |key: &str| source.settings.get(key).map(|value| value.trim());
    // A failed cut-over restores the stored values at the source. If we have only ever seen the source closed to
    // producers, store the values that keep it closed.
    let is_closed = source.is_read_only;
    let limit = value(LIMIT).and_then(|limit| limit.parse().ok());
    mirrored.source_max_message_bytes =
        limit.or(mirrored.source_max_message_bytes).or(is_closed.then_some(MARKER_BYTES));
    let codec = value(COMPRESSION_TYPE).or(mirrored.source_compression_type.as_deref());
    mirrored.source_compression_type = codec.or(is_closed.then_some(FENCE_COMPRESSION)).map(Into::into);
    let retention = value("delete.retention.ms").and_then(|ms| ms.parse().ok());
    mirrored.source_delete_retention_ms = retention.or(mirrored.source_delete_retention_ms);
}

/// Returns the records that apply a change of a mirror's `topic.settings` to its mirrored topics. Otherwise a newly
/// overridden key would keep the source's last value. `settings` is the new cluster-wide configuration.
pub(super) fn apply_topic_settings(
    context: &Context<'_>,
    policy: &Policy<'_>,
    settings: &dyn Lookup,
) -> Result<Vec<Change>, CommandError> {
    let mut changes = Vec::new();
    for mirror in MirrorConfig::all(settings) {
        let after = &mirror.topic_settings;
        let before = context.state.mirror(&mirror.name).map(|before| before.topic_settings);
        let Some(before) = before.filter(|before| before != after) else { continue };
        let is_dropped = |key: &&str| before.contains_key(*key) && !after.contains_key(*key);
        let dropped = RETENTION.into_iter().chain([CLEANUP_POLICY]).find(is_dropped);
        let keys: Keys = after
            .iter()
            .filter(|(key, _)| MirrorConfig::FOLLOWED.contains(&key.as_str()) && *key != Schedule::TARGET)
            .filter(|(key, value)| before.get(*key) != Some(*value))
            .map(|(key, value)| (key.clone(), Some(value.clone())))
            .collect();
        let filled = context.state.mirrored_topics().filter(|(topic, of)| {
            of.mirror == mirror.name
                && of.state.is_read_only()
                && guard_internal_topics::find(context, topic).is_none()
        });
        for (topic, mirrored) in filled {
            if !mirror.follows_deletions
                && let Some(key) = dropped
            {
                return refused(format!(
                    "Without a {key} of its own, {topic} would lose the records that only this cluster has kept. Name \
                     the key again, or allow that with `chronik mirror alter {} --follow-deletions`.",
                    mirror.name
                ));
            }
            changes.extend(alter_copy(context, policy, topic, mirrored, keys.clone())?);
        }
    }
    Ok(changes)
}

/// Like [`alter`] for a read-only topic. Also stores `mirrored` as the topic's mirror state, which takes any
/// `max.message.bytes` from `keys`.
pub(super) fn alter_copy(
    context: &Context<'_>,
    policy: &Policy<'_>,
    topic: &str,
    mut mirrored: MirroredTopic,
    mut keys: Keys,
) -> Result<Vec<Change>, CommandError> {
    mirrored.max_message_bytes = take_limit(&mut keys)?.or(mirrored.max_message_bytes);
    let mut changes = alter(context, policy, topic, keys)?;
    if context.state.mirrored(topic).as_ref() != Some(&mirrored) {
        changes.push(store(&ConfigResource::topic(topic), Some(&mirrored)));
    }
    Ok(changes)
}

/// Validates new values of a topic's keys, and returns the records of those that change.
pub(super) fn alter(
    context: &Context<'_>,
    policy: &Policy<'_>,
    topic: &str,
    keys: Keys,
) -> Result<Vec<Change>, CommandError> {
    let resource = ConfigResource::topic(topic);
    let before = context.state.config(&resource);
    let keys = keys.into_iter().map(|(key, value)| (Name::from(key), value.map(Name::from)));
    let altered: Vec<_> =
        keys.filter(|(key, value)| before.and_then(|before| before.get(key)) != value.as_ref()).collect();
    if altered.is_empty() {
        return Ok(Vec::new());
    }
    alter_configs::accept(context, policy, &resource, Resource::Topic, altered)
}

/// Returns the topic's override of a key, as it would be without a mirror.
fn own_value(state: &ClusterState, topic: &str, key: &str) -> Option<String> {
    if key == LIMIT
        && let Some(mirrored) = state.mirrored(topic).filter(|of| of.state.is_read_only())
    {
        return mirrored.max_message_bytes.map(|limit| limit.to_string());
    }
    state.config(&ConfigResource::topic(topic))?.get(key).map(ToString::to_string)
}

/// Returns a key's effective value in this cluster. The default comes from the broker that surveyed the source, because
/// a controller's own configuration file may lack it.
pub(super) fn value_here(state: &ClusterState, source: &SourceTopic, key: &str) -> Option<String> {
    own_value(state, &source.name, key).or_else(|| source.defaults_here.get(key).cloned())
}
