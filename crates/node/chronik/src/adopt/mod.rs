//! `chronik adopt`: what would happen if Chronik took the place of a Kafka node.
//!
//! It reads the node's file ([`preflight`]), its log directories ([`directories`]) and its copy of the
//! metadata log ([`cluster`]), and the alerts and dashboards that watch it ([`monitoring`]). It writes nothing, takes
//! no lock and opens no connection, so Kafka may keep running.

mod cluster;
mod directories;
mod kafka3;
mod monitoring;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use chronik_admin::network::cost_of_buffers;
use chronik_admin::text::{counted, format_error};
use chronik_commands::Printer;
use chronik_commands::preflight;
use chronik_config::{BrokerConfig, Layers};
use chronik_config_loader::{self as loader, Loaded, Verdict};
use chronik_metadata::cluster::ConfigResource;
use serde::Serialize;

#[derive(clap::Args)]
pub struct Arguments {
    /// The server.properties of the Kafka node, which may be running
    #[arg(long, short, value_name = "FILE", required_unless_present = "monitoring")]
    config: Option<PathBuf>,
    /// Prometheus rule files and Grafana dashboards, or folders of them: lists the alerts and panels that would go
    /// silent
    #[arg(long, value_name = "PATH", num_args = 1..)]
    monitoring: Vec<PathBuf>,
}

/// The findings, one line each.
#[derive(Debug, Default, Serialize)]
struct Report {
    unchanged: Vec<String>,
    different: Vec<String>,
    missing: Vec<String>,
    warnings: Vec<String>,
    /// The alerts and panels that read a series which the node would not serve.
    silent: Vec<String>,
    /// Problems that must be resolved before the node is migrated.
    blockers: Vec<String>,
    migrate: Vec<String>,
    back: Vec<String>,
    /// What the node's file says about metrics.
    #[serde(skip)]
    exposition: monitoring::Exposition,
}

impl Report {
    fn setting(&mut self, verdict: Verdict, line: String) {
        match verdict {
            Verdict::Refused => self.blockers.push(line),
            Verdict::Ignored => self.different.push(line),
            Verdict::NotYet => self.missing.push(line),
        }
    }
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut report = arguments.config.as_deref().map(examine).transpose()?.unwrap_or_default();
    if !arguments.monitoring.is_empty() {
        monitoring::examine(&arguments.monitoring, &mut report)?;
    }
    printer.document(&report)?;
    let sections = [
        ("Runs as it is", &report.unchanged),
        ("Different", &report.different),
        ("Missing; the node runs without it", &report.missing),
        ("Warnings", &report.warnings),
        ("Would go silent", &report.silent),
        ("To resolve first", &report.blockers),
        ("To migrate this node", &report.migrate),
        ("To go back", &report.back),
    ];
    for (heading, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
        printer.line(format!("{heading}:\n  {}\n", lines.join("\n  ")))?;
    }
    let blockers = report.blockers.len();
    ensure!(blockers == 0, "this node cannot be migrated yet: {} to resolve", counted(blockers, "problem"));
    Ok(())
}

fn examine(file: &Path) -> Result<Report> {
    let mut report = Report::default();
    let (remarks, loaded) = loader::review(file, &chronik_net::jvm::environment())?;
    for remark in remarks {
        report.setting(remark.verdict, format!("{}: {remark}", preflight::place(&remark.origin)));
    }
    if !report.blockers.is_empty() {
        report.warnings.push("the log directories are not examined until the file is valid".to_owned());
    } else if let Err(error) = loaded.and_then(|loaded| node(&loaded, file, &mut report)) {
        report.blockers.push(format_error(&error));
    }
    Ok(report)
}

fn node(loaded: &Loaded, file: &Path, report: &mut Report) -> Result<()> {
    let config = BrokerConfig::resolve(&Layers { file: &loaded.file, ..Layers::none() });
    report.exposition = monitoring::Exposition::of(&loaded.node, &config);
    directories::examine(&loaded.node, report)?;
    let state = cluster::read(&loaded.node.metadata_log_dir)?;
    cluster::examine(&state, loaded.node.node_id, report);
    cluster::examine_tiering(&state, &loaded.node, report);
    cluster::examine_writers(&state, &loaded.node, report);
    let stored = |resource| state.config(&resource).cloned().unwrap_or_default();
    let own = stored(ConfigResource::broker(loaded.node.node_id));
    let all = stored(ConfigResource::all_brokers());
    // The node starts with only its config file and applies the dynamic configs later, so both must be valid.
    let at_start = preflight::on_this_machine(loaded, &Layers { file: &loaded.file, ..Layers::none() })?;
    let layers = Layers { broker: &own, cluster: &all, file: &loaded.file };
    let here = preflight::on_this_machine(loaded, &layers);
    let mut here = here.context("with the dynamic settings of this node, which kafka-configs.sh changes")?;
    if at_start.lacks_files {
        here = at_start;
    }
    report.warnings.extend(here.notes);
    ensure!(
        !here.lacks_files,
        "files are missing for a listener (keys, certificates or users) or for the object store: provide those that \
         the warnings name"
    );
    kafka3::examine(&state, loaded.node.node_id, &layers, report);
    if loaded.node.is_broker && !loaded.file.contains_key("log.flush.interval.messages") {
        let kafkas = format!("log.flush.interval.messages={}", i64::MAX);
        report.different.push(format!("acks=all waits for the disk; for Kafka's behaviour, set {kafkas}"));
    }
    let fixed = BrokerConfig::resolve(&layers).network.fixed_buffers();
    if loaded.node.is_broker
        && let Some(cost) = cost_of_buffers(&fixed)
    {
        report
            .different
            .push(format!("socket buffers fit each peer's distance, unless the file sets them: {cost}"));
    }
    let metrics = "no JMX: --set chronik.http.listener=localhost:9404 serves metrics and a console; \
                   `chronik adopt --monitoring` checks your alerts and dashboards";
    report.different.push(metrics.to_owned());
    if loaded.node.is_controller && loaded.node.feeds_changes {
        let feed =
            "as active controller it creates the topic __meta, unless chronik.change.feed.enable=false";
        report.different.push(feed.to_owned());
    }
    if report.blockers.is_empty() {
        commands(loaded, file, report);
    }
    Ok(())
}

fn commands(loaded: &Loaded, file: &Path, report: &mut Report) {
    let file = file.display();
    let id = loaded.node.node_id;
    let status =
        "chronik cluster status -b BROKER:PORT  # until all replicas are in sync; then the next node";
    report.migrate = vec![
        format!("kafka-server-stop.sh --node-id={id}  # or by its service; wait until the process has ended"),
        format!("chronik start --config {file}  # as Kafka's user"),
        status.to_owned(),
    ];
    report.back = vec![
        "kill PID  # of Chronik, or Ctrl-C; wait until the process has ended".to_owned(),
        format!("chronik log replay --config {file}  # needed only if Chronik did not stop cleanly"),
        format!("kafka-server-start.sh {file}"),
        status.to_owned(),
    ];
}
