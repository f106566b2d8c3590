//! UpdateFeatures (57): changes finalized feature levels (KIP-584, KIP-778, KIP-1022).
//!
//! The updates succeed or fail together. Every registered broker and controller must support the new level. A downgrade
//! must be requested explicitly, and `metadata.version` can be downgraded only if no metadata would be lost.
//! `kraft.version` belongs to the Raft layer and is never changed here.

use chronik_types::{ErrorCode, SortedMap};

use super::activate::min_insync_replicas;
use super::supported_levels;
use super::{Change, CommandError, Context, Decision, MIN_INSYNC_REPLICAS};
use crate::cluster::{
    ConfigResource, ELIGIBLE_LEADER_REPLICAS_VERSION, KRAFT_VERSION, METADATA_VERSION, MetadataVersion,
    SUPPORTED_FEATURES, missing_dependency,
};
use crate::records::{FeatureLevelRecord, Name};

/// Change levels of features, all or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateFeatures {
    /// The features and their new levels.
    pub updates: Vec<FeatureUpdate>,
    /// Validate the request without changing anything.
    pub validate_only: bool,
    /// This controller's id. Its levels are taken from [`SUPPORTED_FEATURES`], and not from its registration.
    pub controller: chronik_types::NodeId,
}

/// A level for one feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// The feature.
    pub name: Name,
    /// The new level; 0 disables the feature.
    pub level: i16,
    /// Whether a downgrade is allowed.
    pub upgrade: FeatureUpgrade,
}

/// The kind of level change that an update allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureUpgrade {
    /// No downgrade.
    Upgrade,
    /// A downgrade that loses no metadata.
    SafeDowngrade,
    /// A downgrade that may lose metadata. For `metadata.version`, it is still rejected if any would be lost.
    UnsafeDowngrade,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: UpdateFeatures,
) -> Decision<Change, Result<(), CommandError>> {
    let mut changes = Vec::new();
    let mut levels: SortedMap<Name, i16> =
        context.state.features().map(|(name, level)| (name.clone(), level)).collect();
    for update in &command.updates {
        levels.insert(update.name.clone(), update.level);
    }
    for update in &command.updates {
        let outcome = check(context, &command, update).and_then(|()| check_dependencies(update, &levels));
        if let Err(why) = outcome {
            let message = format!(
                "No feature was changed, because {} cannot go to level {}: {why}",
                update.name, update.level
            );
            return Decision::reply(Err(CommandError::new(ErrorCode::InvalidUpdateVersion, message)));
        }
        if &*update.name != KRAFT_VERSION {
            changes.push(Change::new(FeatureLevelRecord {
                name: update.name.clone(),
                feature_level: update.level,
                ..Default::default()
            }));
        }
        changes.extend(changes_to_enable_elr(context, update));
    }
    if command.validate_only {
        changes.clear();
    }
    Decision { changes, reply: Ok(()) }
}

/// Returns the extra records needed when ELR is enabled, which requires one cluster-wide `min.insync.replicas`: sets
/// the cluster default if it is missing, and removes per-broker overrides.
fn changes_to_enable_elr(context: &Context<'_>, update: &FeatureUpdate) -> Vec<Change> {
    let was_off = context.state.feature_level(&update.name) == 0;
    if &*update.name != ELIGIBLE_LEADER_REPLICAS_VERSION || update.level == 0 || !was_off {
        return Vec::new();
    }
    let mut changes = Vec::new();
    let is_set = |resource: &ConfigResource| {
        context.state.config(resource).is_some_and(|o| o.contains_key(MIN_INSYNC_REPLICAS))
    };
    if !is_set(&ConfigResource::all_brokers()) {
        changes.push(min_insync_replicas(context));
    }
    let brokers = context.state.configs().map(|(resource, _)| resource);
    let own =
        brokers.filter(|r| r.kind == crate::cluster::ResourceKind::Broker && !r.name.is_empty() && is_set(r));
    changes.extend(own.map(|resource| super::alter_configs::record(resource, MIN_INSYNC_REPLICAS, None)));
    changes
}

/// Refuses to disable the ELR feature while a partition has an ELR. Nothing would update that ELR afterwards, so a
/// stale replica in it could be elected as if it were complete.
fn check_no_elr(context: &Context<'_>) -> Result<(), String> {
    for topic in context.state.topics() {
        if let Some((index, _)) = topic.partitions.iter().find(|(_, it)| it.has_eligibility()) {
            return Err(format!(
                "{}-{index} has fewer than min.insync.replicas in sync, and relies on its eligible leader replicas; start \
                 their brokers first",
                topic.name
            ));
        }
    }
    Ok(())
}

/// Checks one update. The error is the reason for the refusal, worded as the end of a sentence.
fn check(context: &Context<'_>, command: &UpdateFeatures, update: &FeatureUpdate) -> Result<(), String> {
    let FeatureUpdate { name, level, upgrade } = update;
    if *level < 0 {
        return Err("levels begin at 0".to_owned());
    }
    check_supported(context, command, update)?;
    if &**name == ELIGIBLE_LEADER_REPLICAS_VERSION && *level == 0 {
        check_no_elr(context)?;
    }
    let current = context.state.feature_level(name);
    let is_lossy = || MetadataVersion(current).changed_since(MetadataVersion(*level));
    Err(match (&**name, upgrade) {
        (KRAFT_VERSION, _) if *level == 0 => {
            "voters that are stored in the log cannot become static again".to_owned()
        }
        (KRAFT_VERSION, _) => return Ok(()),
        (_, FeatureUpgrade::Upgrade) if *level < current => {
            format!("it is at {current}, and the request does not ask for a downgrade")
        }
        (_, FeatureUpgrade::SafeDowngrade | FeatureUpgrade::UnsafeDowngrade) if *level > current => {
            format!("it is at {current}, and the request asks for a downgrade")
        }
        (METADATA_VERSION, _) if *level < current && is_lossy() => {
            format!("that level cannot hold all metadata of level {current}")
        }
        _ => return Ok(()),
    })
}

/// Checks that this controller and every registered node know the new level.
fn check_supported(
    context: &Context<'_>,
    command: &UpdateFeatures,
    update: &FeatureUpdate,
) -> Result<(), String> {
    let own = SUPPORTED_FEATURES.iter().find(|feature| *feature.name == *update.name);
    let controllers = context.state.controllers().filter(|controller| controller.id != command.controller);
    let controllers = controllers.map(|controller| (controller.id, &controller.features));
    let others = controllers.chain(context.state.brokers().map(|broker| (broker.id, &broker.features)));
    let others = others.map(|(id, features)| (id, supported_levels(features, &update.name)));
    for (id, levels) in [(command.controller, own.map(|own| (own.min, own.max)))].into_iter().chain(others) {
        match levels {
            None if update.level != 0 => return Err(format!("node {id} does not know the feature")),
            Some((min, max)) if !(min..=max).contains(&update.level) => {
                return Err(format!("node {id} knows only the levels {min} to {max}"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks the dependencies between feature levels (`FeatureVersion.dependencies`).
fn check_dependencies(update: &FeatureUpdate, levels: &SortedMap<Name, i16>) -> Result<(), String> {
    let metadata = MetadataVersion::from_level(levels.get(METADATA_VERSION).copied().unwrap_or(0));
    let elr = levels.get(ELIGIBLE_LEADER_REPLICAS_VERSION).copied().unwrap_or(0);
    if ![METADATA_VERSION, ELIGIBLE_LEADER_REPLICAS_VERSION].contains(&&*update.name) {
        return Ok(());
    }
    missing_dependency(ELIGIBLE_LEADER_REPLICAS_VERSION, elr, metadata).map_or(Ok(()), Err)
}
