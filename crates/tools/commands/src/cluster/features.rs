//! `chronik cluster features`: shows the cluster's finalized feature levels, and raises them after all nodes have been
//! upgraded.

use anyhow::{Result, bail};
use chronik_admin::Feature;
use chronik_admin::view::{Cell, View};
use chronik_metadata::cluster::{KRAFT_VERSION, METADATA_VERSION, MetadataVersion};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::options::feature_level::FeatureLevel;

#[derive(clap::Args)]
pub struct Arguments {
    /// Upgrade these features, or all but kraft.version to the newest level if none is named. A level is a number;
    /// metadata.version also accepts a release such as 4.4
    #[arg(long, value_name = "FEATURE=LEVEL", num_args = 0..)]
    upgrade: Option<Vec<FeatureLevel>>,
    /// Downgrade these features, if no metadata is lost
    #[arg(long, value_name = "FEATURE=LEVEL", num_args = 1.., conflicts_with = "upgrade")]
    downgrade: Vec<FeatureLevel>,
    /// Apply the change; without this, the cluster only validates it
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    connect: Connect,
}

/// Runs `chronik cluster features`.
///
/// # Errors
/// The cluster rejects the change: a node does not support the level, or metadata would be lost.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let features = client.features()?;
    let levels = wanted(arguments, &features)?;
    let is_down = !arguments.downgrade.is_empty();
    if !levels.is_empty() {
        client.update_features(&levels, is_down, !arguments.execute)?;
    }
    let to_be =
        |feature: &Feature| levels.iter().find(|(name, _)| *name == feature.name).map(|(_, level)| *level);
    let after = if arguments.execute { "New level" } else { "Target" };
    let target =
        |feature: &Feature| to_be(feature).map_or_else(String::new, |level| shown(&feature.name, level));
    let view = View::of(&features)
        .field("name", "Feature", Cell::Text, |feature| &feature.name)
        .json("level", |feature| feature.level)
        .json("toBe", to_be)
        .json("min", |feature| feature.min)
        .json("max", |feature| feature.max)
        .column("Level", Cell::Text, |feature| shown(&feature.name, feature.level))
        .column(after, Cell::Text, target)
        .column("Supported", Cell::Text, |feature| format!("{} to {}", feature.min, feature.max))
        .shown_if(!levels.is_empty(), &[after]);
    printer.document(&json!({ "features": view, "changed": arguments.execute }))?;
    printer.rows(&view)?;
    if let Some(kraft) = features.iter().find(|feature| feature.name == KRAFT_VERSION && feature.level == 0) {
        if to_be(kraft).is_some_and(|level| level > 0) {
            printer.line(
                "kraft.version=1 turns the static quorum into a dynamic one, which cannot be undone. Afterwards \
                 replace controller.quorum.voters with controller.quorum.bootstrap.servers on all nodes",
            )?;
        } else if arguments.upgrade.as_ref().is_some_and(Vec::is_empty) {
            printer.line("the quorum stays static; --upgrade kraft.version=1 would make it dynamic")?;
        }
    }
    match (levels.is_empty(), arguments.execute) {
        (true, _) if arguments.upgrade.is_some() => printer.line("nothing to raise"),
        (false, false) => printer.line(
            "nothing was changed; use --execute to do it. Some levels cannot be lowered again, so run the new version for a while first",
        ),
        _ => Ok(()),
    }
}

/// Returns the features to change, with their target levels.
fn wanted(arguments: &Arguments, features: &[Feature]) -> Result<Vec<(String, i16)>> {
    let named = arguments.upgrade.iter().flatten().chain(&arguments.downgrade);
    let named: Vec<(String, i16)> = named.map(|one| (one.name.clone(), one.level)).collect();
    if let Some((unknown, _)) =
        named.iter().find(|(name, _)| features.iter().all(|known| known.name != *name))
    {
        let known: Vec<&str> = features.iter().map(|feature| &*feature.name).collect();
        bail!("there is no feature {unknown}; there are {}", known.join(", "));
    }
    if arguments.upgrade.as_ref().is_some_and(Vec::is_empty) {
        // Raising `kraft.version` changes how the quorum is operated, so it must be requested explicitly.
        let lower =
            features.iter().filter(|feature| feature.level < feature.max && feature.name != KRAFT_VERSION);
        return Ok(lower.map(|feature| (feature.name.clone(), feature.max)).collect());
    }
    Ok(named)
}

/// Formats a level, with Kafka's release name if it has one.
fn shown(name: &str, level: i16) -> String {
    match MetadataVersion(level).name() {
        Some(release) if name == METADATA_VERSION => format!("{level} ({release})"),
        _ => level.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_may_be_a_release() {
        let level = |text: &str| text.parse::<FeatureLevel>().map(|one| one.level);
        assert_eq!(level("metadata.version=4.3"), Ok(30));
        assert_eq!(level("kraft.version=1"), Ok(1));
        assert!(level("kraft.version=4.3").is_err() && level("kraft.version").is_err());
        assert_eq!(shown("metadata.version", 30), "30 (4.3-IV0)");
    }
}
