//! `chronik format` and `chronik random-uuid`: the equivalents of `kafka-storage.sh`.
//!
//! `start` formats empty directories itself when the configuration is unambiguous. This command is for clusters that
//! are set up by hand, and for choosing the cluster id, the initial voters or the feature levels.

use anyhow::{Context, Result, anyhow, bail};
use chronik_admin::view::View;
use chronik_broker::storage::{Format, FormatOutcome, InitialVoters, format_directories, new_id};
use chronik_commands::Printer;
use chronik_commands::options::feature_level::FeatureLevel;
use chronik_config::NodeConfig;
use chronik_config_loader as loader;
use chronik_log::Files;
use chronik_log::disk::real::RealDisk;
use chronik_metadata::cluster::{InitialLevels, KRAFT_VERSION, METADATA_VERSION, MetadataVersion};
use chronik_types::uuid_to_text;
use serde_json::json;

use crate::first_users;

/// Formats a node's directories.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    configuration: loader::Arguments,
    /// The cluster's id: 22 characters, the same on every node [default: cluster.id; a new id for a
    /// standalone node]
    #[arg(long, short = 't', value_name = "ID")]
    cluster_id: Option<String>,
    /// Create a cluster whose only controller is this node
    #[arg(long, short = 's', group = "voters")]
    standalone: bool,
    /// Create a cluster with these controllers; give each of them the same list:
    /// id@host:port:directory-id,...
    #[arg(long, short = 'I', value_name = "CONTROLLERS", group = "voters")]
    initial_controllers: Option<String>,
    /// Join a cluster that exists already or is created on another controller
    #[arg(long, short = 'N', group = "voters")]
    no_initial_controllers: bool,
    /// Skip directories that are already formatted
    #[arg(long, short = 'g')]
    ignore_formatted: bool,
    /// The Kafka release whose features the cluster starts with, from 3.3 on, as 4.2 or 4.2-IV1. Kafka of that
    /// release can join the cluster and take it over [default: 4.4]
    #[arg(long, short = 'r', value_name = "VERSION")]
    release_version: Option<String>,
    /// Start with this level of a feature instead of the release's; can be repeated
    #[arg(long, short = 'f', value_name = "FEATURE=LEVEL")]
    feature: Vec<FeatureLevel>,
    /// An initial SCRAM user, as MECHANISM=[name=alice,password=secret]; only takes effect on the controller that is
    /// elected first
    #[arg(long, short = 'S', value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
}

impl Arguments {
    fn level_of(&self, feature: &str) -> Option<i16> {
        self.feature.iter().rfind(|one| one.name == feature).map(|one| one.level)
    }
}

/// Runs `chronik format`.
///
/// # Errors
/// The configuration is invalid, or a directory is already formatted, in use or not writable.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let (outcome, version) = format(arguments)?;
    report(&outcome, version, printer)
}

fn format(arguments: &Arguments) -> Result<(FormatOutcome, MetadataVersion)> {
    let levels = levels(arguments)?;
    let version = levels.version();
    let loaded = loader::load_for_format(&arguments.configuration, arguments.cluster_id.is_none())?;
    check_quorum(arguments, &loaded.node, version)?;
    let voters = voters(arguments, &loaded.node)?;
    let cluster_id = cluster_id(arguments, &loaded.node)?;
    let files = Files::new(RealDisk::shared(), 16);
    let format = Format {
        config: &loaded.node,
        cluster_id: cluster_id.as_deref(),
        voters,
        levels,
        users: arguments.add_scram.iter().map(|text| first_users::parse(text)).collect::<Result<_>>()?,
        ignore_formatted: arguments.ignore_formatted,
    };
    Ok((format_directories(&files, &format, chronik_net::clock::now(), &mut rand::random)?, version))
}

/// Runs `chronik random-uuid`, which prints a new id for a cluster or a directory.
///
/// # Errors
/// The output cannot be written.
pub fn random_uuid(printer: &mut Printer) -> Result<()> {
    let id = uuid_to_text(new_id(&mut rand::random));
    printer.document(&json!({ "uuid": id }))?;
    printer.line(id)
}

/// Returns the initial feature levels: the defaults of `--release-version`, with the `--feature` overrides applied.
fn levels(arguments: &Arguments) -> Result<InitialLevels> {
    let known = || format!("{} to {}", MetadataVersion::MIN.release(), MetadataVersion::LATEST.release());
    let version = match (&arguments.release_version, arguments.level_of(METADATA_VERSION)) {
        (Some(_), Some(_)) => bail!("give either --release-version or --feature {METADATA_VERSION}"),
        (Some(release), None) => MetadataVersion::from_name(release).with_context(|| {
            format!(
                "--release-version {release} is unknown: name a release from {}, as 4.2 or 4.2-IV1",
                known()
            )
        })?,
        (None, Some(level)) => MetadataVersion(level),
        (None, None) => MetadataVersion::LATEST,
    };
    if version.name().is_none() {
        bail!("--feature {METADATA_VERSION}={} is unknown: name a release from {}", version.0, known());
    }
    if !arguments.add_scram.is_empty() && !version.has_scram() {
        bail!("--add-scram needs --release-version 3.5 or newer");
    }
    let mut levels = InitialLevels::of(version);
    for FeatureLevel { name, level } in &arguments.feature {
        if ![METADATA_VERSION, KRAFT_VERSION].contains(&name.as_str()) {
            levels.set(name, *level).map_err(|why| anyhow!("--feature {name}={level}: {why}"))?;
        }
    }
    Ok(levels)
}

/// Checks that the release and `--feature kraft.version` fit the kind of quorum: the level must be 0 for a static
/// quorum, and 1 for a dynamic one.
fn check_quorum(arguments: &Arguments, node: &NodeConfig, version: MetadataVersion) -> Result<()> {
    let is_dynamic = node.quorum.voters.is_empty();
    if is_dynamic && node.is_controller && version.default_level(KRAFT_VERSION) == 0 {
        bail!(
            "Kafka {} has no dynamic quorum: set controller.quorum.voters, or choose --release-version 3.9 or newer",
            version.release()
        );
    }
    match arguments.level_of(KRAFT_VERSION) {
        Some(level) if node.is_controller && level != i16::from(is_dynamic) => bail!(
            "--feature {KRAFT_VERSION}={level} does not fit the quorum: the level is 0 with controller.quorum.voters, and 1 without"
        ),
        _ => Ok(()),
    }
}

fn voters(arguments: &Arguments, node: &NodeConfig) -> Result<InitialVoters> {
    let asked =
        arguments.standalone || arguments.initial_controllers.is_some() || arguments.no_initial_controllers;
    if !node.quorum.voters.is_empty() {
        if asked {
            bail!(
                "controller.quorum.voters names the voters: leave out --standalone, --initial-controllers and --no-initial-controllers, or use controller.quorum.bootstrap.servers"
            );
        }
        return Ok(InitialVoters::Elsewhere);
    }
    if let Some(text) = &arguments.initial_controllers {
        return Ok(InitialVoters::parse(text, &node.listeners.controller_names[0])?);
    }
    if arguments.standalone || node.quorum.is_standalone() && !asked {
        if !node.is_controller {
            bail!("--standalone needs process.roles to contain controller");
        }
        return Ok(InitialVoters::Standalone);
    }
    if node.is_controller && !arguments.no_initial_controllers {
        bail!(
            "controller.quorum.bootstrap.servers does not define the voters: give --standalone, --initial-controllers or --no-initial-controllers"
        );
    }
    Ok(InitialVoters::Elsewhere)
}

/// Returns the cluster id from `--cluster-id` or `cluster.id`, if either is set.
fn cluster_id(arguments: &Arguments, node: &NodeConfig) -> Result<Option<String>> {
    match (&arguments.cluster_id, &node.cluster_id) {
        (Some(given), Some(configured)) if **given != **configured => {
            bail!("--cluster-id {given} is not the configured cluster.id {configured}")
        }
        (Some(given), _) if given.is_empty() => bail!("--cluster-id must not be empty"),
        (Some(given), _) => Ok(Some(given.clone())),
        (None, configured) => Ok(configured.as_ref().map(ToString::to_string)),
    }
}

fn report(outcome: &FormatOutcome, version: MetadataVersion, printer: &mut Printer) -> Result<()> {
    let cluster_id = &outcome.cluster_id;
    let formatted = View::of(&outcome.formatted)
        .json("directory", |(path, _)| path)
        .json("directory_id", |(_, id)| uuid_to_text(*id));
    let already = &outcome.left_alone;
    printer.document(
        &json!({ "cluster_id": cluster_id, "formatted": formatted, "already_formatted": already }),
    )?;
    for path in &outcome.left_alone {
        printer.line(format!("{} is already formatted.", path.display()))?;
    }
    for (path, _) in &outcome.formatted {
        printer.line(format!(
            "Formatted {} for cluster {cluster_id} with metadata.version {}.",
            path.display(),
            version.name().unwrap_or_default()
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use chronik_metadata::cluster::restore;
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn format_in(dir: &Path, options: &[&str]) -> Result<FormatOutcome> {
        let logs = format!("log.dirs={}", dir.join("data").display());
        let line = ["format", "--set", &logs].into_iter().chain(options.iter().copied());
        Ok(format(&Line::try_parse_from(line)?.arguments)?.0)
    }

    fn refusal(options: &[&str]) -> String {
        let dir = tempfile::tempdir().unwrap();
        format_in(dir.path(), options).unwrap_err().to_string()
    }

    #[test]
    fn a_directory_is_formatted_once() {
        let dir = tempfile::tempdir().unwrap();
        let outcome = format_in(dir.path(), &["--standalone", "-t", "5L6g3nShT-eMCtK--X86sw"]).unwrap();
        assert_eq!((outcome.cluster_id.as_str(), outcome.formatted.len()), ("5L6g3nShT-eMCtK--X86sw", 1));
        let meta = std::fs::read_to_string(dir.path().join("data/meta.properties")).unwrap();
        assert!(meta.contains("cluster.id=5L6g3nShT-eMCtK--X86sw") && meta.contains("node.id=1"), "{meta}");
        let error = format_in(dir.path(), &[]).unwrap_err().to_string();
        assert!(error.contains("already formatted: use --ignore-formatted"), "{error}");
        let outcome = format_in(dir.path(), &["--ignore-formatted"]).unwrap();
        assert_eq!((outcome.formatted.len(), outcome.left_alone.len()), (0, 1));
        assert_eq!(outcome.cluster_id, "5L6g3nShT-eMCtK--X86sw");
    }

    #[test]
    fn a_release_and_features_choose_the_levels() {
        let chosen = |options: &str| {
            let line = Line::try_parse_from(["format"].into_iter().chain(options.split(' '))).unwrap();
            let state = restore(&levels(&line.arguments).unwrap().records());
            state.features().map(|(name, level)| format!("{name}={level}")).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(chosen("-r=3.9.1"), "metadata.version=21");
        assert_eq!(chosen("-r 4.0-IV1"), "group.version=1 metadata.version=23");
        let features = "-f metadata.version=25 -f group.version=0 --feature share.version=1";
        assert_eq!(chosen(features), "metadata.version=25 share.version=1 transaction.version=2");
    }

    #[test]
    fn invalid_options_are_explained() {
        for (options, expected) in [
            ("-r 3.2", "name a release from 3.3 to 4.4"),
            ("-f metadata.version=34", "name a release from 3.3 to 4.4"),
            ("-r 4.0 -f metadata.version=25", "give either"),
            ("-f group=1", "there is no feature group; the features are eligible."),
            ("-f group.version=2", "the levels of group.version are 0 to 1"),
            ("-r 3.9 -f eligible.leader.replicas.version=1", "needs metadata.version 23"),
            ("-r 3.4 -S x", "--add-scram needs --release-version 3.5"),
            ("-r 3.8", "Kafka 3.8 has no dynamic quorum"),
            ("-f kraft.version=0", "does not fit the quorum"),
        ] {
            let said = refusal(&options.split(' ').collect::<Vec<_>>());
            assert!(said.contains(expected), "{options}: {said}");
        }
        assert!(refusal(&["--add-scram", "x"]).contains("MECHANISM=[name="));
        for joining in [&["--no-initial-controllers"][..], &["-I", "1@localhost:9093:AAAAAAAAQACAAAAAAAAAAQ"]]
        {
            let without_id = refusal(joining);
            assert!(without_id.contains("give --cluster-id"), "{without_id}");
        }
        assert!(refusal(&["--standalone", "--no-initial-controllers"]).contains("cannot be used with"));
        let voters = ["--set", "controller.quorum.voters=1@localhost:9093", "--set", "node.id=1"];
        let roles =
            ["--set", "process.roles=broker,controller", "--set", "controller.listener.names=CONTROLLER"];
        let listeners =
            ["--set", "listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093", "--standalone"];
        let all: Vec<&str> = [&voters[..], &roles[..], &listeners[..]].concat();
        assert!(refusal(&all).contains("controller.quorum.voters names the voters"));
    }
}
