//! Topics that are both compacted and tiered, which Kafka does not allow.
//!
//! Kafka would treat such a topic as untiered and lose its remote segments. So a topic can become both only if every
//! node has registered with [`TIER_FEATURE`]. While such a topic exists, nodes without that feature cannot register.

use chronik_config::{Lookup, TopicConfig};
use chronik_types::{ErrorCode, NodeId};

use super::{CommandError, Context};
use crate::cluster::{ResourceKind, can_be_tiered, configuration, has_tier_feature};
use crate::records::FeatureRangeRecord;

fn is_both(config: &TopicConfig) -> bool {
    config.cleanup_compact && config.remote_storage
}

/// Checks a topic's new overrides. `before` is `None` for a new topic.
pub(super) fn check_topic(
    context: &Context<'_>,
    name: &str,
    before: Option<&dyn Lookup>,
    after: &dyn Lookup,
) -> Result<(), CommandError> {
    if after.get("remote.storage.enable").is_none() {
        return Ok(());
    }
    let layers = configuration::layers(context);
    let after = TopicConfig::resolve(after, &layers);
    if after.remote_storage && !can_be_tiered(name) {
        return Err(CommandError::new(
            ErrorCode::InvalidConfig,
            "An internal topic cannot use remote storage.".to_owned(),
        ));
    }
    if !is_both(&after) {
        return Ok(());
    }
    let refuse = |reason: &str| {
        let message = format!("A compacted topic cannot use remote storage {reason}.");
        Err(CommandError::new(ErrorCode::InvalidConfig, message))
    };
    let before = before.map(|before| TopicConfig::resolve(before, &layers));

    // The topic has been compacted without tiering, so each replica has dropped tombstones at its own pace. Remote
    // segments from one replica could not be combined with the local segments of another.
    if before.as_ref().is_some_and(|before| before.cleanup_compact && !before.remote_storage) {
        return refuse("once it has been compacted without it: copy its records to a new topic");
    }
    if !after.remote_copy_disabled && after.local_retention_ms.or(after.local_retention_bytes).is_none() {
        return refuse(
            "without a limit in local.retention.ms or local.retention.bytes: only records that have left the \
             disks are compacted",
        );
    }
    let brokers = context.state.brokers().map(|broker| (broker.id, &broker.features));
    let controllers = context.state.controllers().map(|controller| (controller.id, &controller.features));
    match brokers.chain(controllers).find(|(_, features)| !has_tier_feature(features)) {
        Some((id, _)) if !before.as_ref().is_some_and(is_both) => {
            refuse(&format!("while node {id} is registered, which does not run Chronik with tiered storage"))
        }
        _ => Ok(()),
    }
}

/// Checks that a node that registers with these features can serve all topics.
pub(super) fn check_node(
    context: &Context<'_>,
    id: NodeId,
    features: &[FeatureRangeRecord],
) -> Result<(), CommandError> {
    if has_tier_feature(features) {
        return Ok(());
    }
    let layers = configuration::layers(context);
    let found = context.state.configs_of(ResourceKind::Topic).find(|(_, overrides)| {
        overrides.contains_key("remote.storage.enable") && is_both(&TopicConfig::resolve(*overrides, &layers))
    });
    let Some((topic, _)) = found else { return Ok(()) };
    let message = format!(
        "Node {id} does not run Chronik with tiered storage, and would lose the remote part of the compacted \
         topic {topic}. First run `chronik tier recall {topic} --disable`."
    );
    Err(CommandError::new(ErrorCode::UnsupportedVersion, message))
}
