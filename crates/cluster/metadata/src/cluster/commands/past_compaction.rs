//! Remembers which topics were compacted, when their settings no longer show it. A failback must not truncate such a
//! topic, because compaction may have deleted the older values of the keys that the truncation removes.
//!
//! The marks are stored in the cluster-wide configuration, so that topic configurations get no keys unknown to Kafka.

use chronik_config::stored::{PastCompaction, Stored};
use chronik_config::{Lookup, NoOverrides, TopicConfig};

use super::alter_configs::record;
use super::{Change, Context};
use crate::cluster::{ConfigResource, configuration};

fn is_compacted(context: &Context<'_>, overrides: &dyn Lookup) -> bool {
    TopicConfig::resolve_compact(overrides, &configuration::layers(context))
}

fn set(context: &Context<'_>, topic: &str, value: Option<PastCompaction>) -> Option<Change> {
    let key = PastCompaction::key(topic);
    let is_changed = configuration::layers(context).cluster.get(&key).is_some() != value.is_some();
    is_changed.then(|| record(&ConfigResource::all_brokers(), &key, value.map(|value| value.encode().into())))
}

/// Returns the record that marks a topic as formerly compacted, if this change of its overrides turns compaction off.
pub(super) fn note_change(
    context: &Context<'_>,
    topic: &str,
    before: &dyn Lookup,
    after: &dyn Lookup,
) -> Option<Change> {
    let has_ended = is_compacted(context, before) && !is_compacted(context, after);
    has_ended.then(|| set(context, topic, Some(PastCompaction)))?
}

/// Returns the record that marks all topics as possibly compacted, if the default `cleanup.policy` is `compact`. The
/// mark is written now and not when that default ends, because a configuration file changes without a request to the
/// controller.
pub(super) fn note_default(context: &Context<'_>) -> Option<Change> {
    is_compacted(context, &NoOverrides)
        .then(|| set(context, PastCompaction::ANY_TOPIC, Some(PastCompaction)))?
}

/// Returns the record that marks an undeleted topic as compacted in the past.
pub(super) fn note_return(context: &Context<'_>, topic: &str) -> Option<Change> {
    set(context, topic, Some(PastCompaction))
}

pub(super) fn note_deletion(context: &Context<'_>, topic: &str) -> Option<Change> {
    set(context, topic, None)
}
