//! `chronik cluster recover-quorum`: rebuilds the quorum from one node's metadata, while all nodes are stopped.

use std::io::{Read, stdin};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::platform;
use chronik_admin::text::{counted, joined, time};
use chronik_broker_core::lifecycle::admission::other_controllers;
use chronik_broker_core::storage::{METADATA_LOG, MetadataCopy, RecoverQuorum, rejoin_quorum};
use chronik_config::NodeConfig;
use chronik_config_loader as loader;
use chronik_log::disk::real::RealDisk;
use chronik_log::{Files, LogBounds, MetaProperties};
use chronik_types::{NodeId, Offset};
use serde_json::json;

use crate::Printer;

/// What an operator must check after a recovery.
pub(super) const RISKS: [&str; 4] = [
    "Later changes of the metadata are lost. Deleted topics, users, passwords and tokens are back, and so are revoked rights.",
    "Settings are as they were then: a shorter retention applies again, and mirrors and schedules run as they did.",
    "The logs of topics and partitions created later are set aside. That excludes records that are only in the bucket: \
     read those with `chronik tier cat`.",
    "Records that the elected log lacks are set aside too. `chronik salvage DIRECTORY` lists both kinds on each broker.",
];

/// How long another controller may take to accept a connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    config: loader::Arguments,
    /// Use another node's copy: its data directory, a folder with its metadata log, or what --export has written (- for
    /// stdin)
    #[arg(long, value_name = "PATH")]
    from: Option<PathBuf>,
    /// Leave out the record at this offset of the metadata log, its batch, and all that follow
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    until: Option<i64>,
    /// Write the copy to stdout, for --from on another machine; it includes credentials
    #[arg(long, conflicts_with_all = ["execute", "wait_for"])]
    export: bool,
    /// Brokers that have joined after the copy was made, and that the elections must wait for too
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    wait_for: Vec<i32>,
    /// Instead, set this node's copy aside, so that it takes the metadata of a running or a recovered quorum
    #[arg(long, conflicts_with_all = ["from", "until", "export", "wait_for"])]
    rejoin: bool,
    /// Change the node's files; without this, only report
    #[arg(long)]
    execute: bool,
}

/// Runs `chronik cluster recover-quorum`.
///
/// # Errors
/// The copy is missing or damaged, a node is running, or the files cannot be written.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let config = loader::load_as_owner(&arguments.config)?.node;
    let source = arguments.from.as_ref().unwrap_or(&config.metadata_log_dir);
    let (copy, of_copy) = read(source, arguments.until.map(Offset))?;
    let own =
        cluster_of(&config.metadata_log_dir).or_else(|| config.cluster_id.as_deref().map(str::to_owned));
    if let Some((of_copy, own)) = of_copy.as_ref().zip(own.as_ref()).filter(|(of_copy, own)| of_copy != own) {
        bail!("{} is of cluster {of_copy}, but this node belongs to cluster {own}", source.display());
    }
    let cluster_id = of_copy.or(own).with_context(|| {
        format!(
            "{} has no meta.properties: name the node's configuration with --config, or set cluster.id",
            source.display()
        )
    })?;
    if arguments.export {
        ensure!(!printer.is_terminal(), "the copy is binary: redirect it to a file");
        check_usable(arguments, &copy)?;
        return printer.bytes(&copy.export(&cluster_id));
    }
    report(source, &copy, &cluster_id, printer)?;
    let kept = if arguments.rejoin {
        rejoin(arguments, &config, &cluster_id, printer)?
    } else {
        let awaited = arguments.wait_for.iter().copied().map(NodeId).collect();
        recover(
            arguments,
            &RecoverQuorum { config: &config, copy: &copy, cluster_id: &cluster_id, awaited },
            printer,
        )?
    };
    if let Some(kept) = &kept {
        printer.line(format!("The former files are kept in {}.", kept.display()))?;
    }
    printer.document(&json!({
        "clusterId": cluster_id,
        "historyBegan": copy.began().map(|began| began.0),
        "epoch": copy.end.epoch.0,
        "endOffset": copy.end.offset.0,
        "lastWritten": copy.written.0,
        "topics": copy.state.topics().len(),
        "brokers": copy.state.brokers().map(|broker| broker.id.0).collect::<Vec<_>>(),
        "damage": copy.damage,
        "executed": arguments.execute,
        "formerFiles": kept,
    }))
}

/// Reads a copy of the metadata from `source`. Also returns its cluster id, if that is recorded.
fn read(source: &Path, until: Option<Offset>) -> Result<(MetadataCopy, Option<String>)> {
    let is_stdin = source == Path::new("-");
    if !is_stdin && !source.is_file() {
        let folder = Some(source.join(METADATA_LOG)).filter(|folder| folder.is_dir());
        let folder = std::path::absolute(folder.as_deref().unwrap_or(source))?;
        // Look for `meta.properties` up to two levels up, because the files that an earlier recovery has set aside are
        // that far below the data directory.
        let cluster_id = folder.ancestors().take(3).find_map(cluster_of);
        return Ok((MetadataCopy::read(&*RealDisk::shared(), &folder, until)?, cluster_id));
    }
    ensure!(until.is_none(), "--until cannot be applied to an exported copy: give it together with --export");
    let mut bytes = Vec::new();
    let mut file: Box<dyn Read> =
        if is_stdin { Box::new(stdin()) } else { Box::new(std::fs::File::open(source)?) };
    file.read_to_end(&mut bytes).with_context(|| format!("read {}", source.display()))?;
    let (copy, cluster_id) = MetadataCopy::import(source, &bytes)?;
    Ok((copy, Some(cluster_id)))
}

fn cluster_of(directory: &Path) -> Option<String> {
    MetaProperties::parse(&std::fs::read_to_string(directory.join("meta.properties")).ok()?).ok()?.cluster_id
}

fn report(source: &Path, copy: &MetadataCopy, cluster_id: &str, printer: &mut Printer) -> Result<()> {
    if copy.state.is_empty() {
        return printer.line(format!("{} has no metadata of cluster {cluster_id}.", source.display()));
    }
    let brokers = joined(copy.state.brokers().map(|broker| broker.id), ",");
    printer.line(format!("The metadata of cluster {cluster_id} in {}:", source.display()))?;
    printer
        .line(format!("  began at    {}", copy.began().map_or("an unknown time".to_owned(), time::format)))?;
    printer.line(format!("  ends at     epoch {}, offset {}", copy.end.epoch, copy.end.offset))?;
    printer.line(format!("  written at  {}", time::format(copy.written)))?;
    printer.line(format!("  has         {}; brokers {brokers}", counted(copy.state.topics().len(), "topic")))
}

fn check_usable(arguments: &Arguments, copy: &MetadataCopy) -> Result<()> {
    if let Some(damage) = &copy.damage {
        bail!(
            "{damage}. Use another node's copy, or accept this one as far as it goes with --until {}",
            copy.end.offset
        );
    }
    ensure!(
        !copy.state.is_empty() || arguments.until == Some(0),
        "there is nothing to recover here: name another node's copy with --from. If no node has one, --until 0 begins \
         without topics, users and ACLs, and sets all logs aside"
    );
    Ok(())
}

fn recover(
    arguments: &Arguments,
    recovery: &RecoverQuorum<'_>,
    printer: &mut Printer,
) -> Result<Option<PathBuf>> {
    let RecoverQuorum { config, copy, .. } = *recovery;
    let usable = check_usable(arguments, copy).and_then(|()| {
        ensure!(
            config.is_controller,
            "this node is no controller: take its copy to one with --export and --from"
        );
        Ok(())
    });
    match usable {
        Err(error) if !arguments.execute => return printer.line(format!("note: {error}")).map(|()| None),
        usable => usable?,
    }
    let files = Files::new(RealDisk::shared(), 16);
    let directory = &config.metadata_log_dir;
    let bounds = LogBounds::open(files.disk(), directory);
    let (id, margins) = copy.plan(&**files.disk(), &directory.join(METADATA_LOG), &bounds)?;
    let voters = if recovery.is_static() {
        format!("the voters {}", joined(config.quorum.voters.iter().map(|voter| voter.id), ","))
    } else {
        format!("node {} as its only voter", config.node_id)
    };
    printer.line(format!(
        "The recovered quorum begins at epoch {}, offset {}, with {voters}.",
        id.epoch, id.offset
    ))?;
    printer.line(format!(
        "The partitions' epochs rise by {}, and producer ids by {}.",
        margins.partition_epochs, margins.producer_ids
    ))?;
    RISKS.iter().try_for_each(|risk| printer.line(format!("- {risk}")))?;
    if !arguments.execute {
        printer.line(
            "Nothing was changed. Of the copies that have your topics, choose the one with the highest epoch; if \
             epochs are equal, the highest offset. Stop all nodes, and add --execute on one controller.",
        )?;
        return Ok(None);
    }
    for (host, port) in other_controllers(config) {
        ensure!(
            !chronik_net::is_listening(&host, port, PROBE_TIMEOUT),
            "the controller at {host}:{port} is running: stop all nodes first. Nothing was changed"
        );
    }
    let kept = recovery.run(&files, platform::now(), &mut platform::random)?;
    printer.line("Recovered. Run this command with --rejoin --execute on each other controller. Then start all nodes, and run \
         `chronik cluster review-recovery`.")?;
    Ok(kept)
}

fn rejoin(
    arguments: &Arguments,
    config: &NodeConfig,
    cluster_id: &str,
    printer: &mut Printer,
) -> Result<Option<PathBuf>> {
    ensure!(
        !other_controllers(config).is_empty(),
        "the configuration names no other controller, so there is no quorum to rejoin. If there are others, add them to \
         controller.quorum.bootstrap.servers, and run this again"
    );
    if !arguments.execute {
        printer.line(
            "Nothing was changed. With --execute, this node gives up that copy for the quorum's, and sets aside the logs \
             and records that the quorum does not know.",
        )?;
        return Ok(None);
    }
    let files = Files::new(RealDisk::shared(), 16);
    let kept = rejoin_quorum(&files, config, cluster_id, platform::now(), &mut platform::random)?;
    printer.line("This node fetches the quorum's metadata at its next start.")?;
    Ok(kept)
}
