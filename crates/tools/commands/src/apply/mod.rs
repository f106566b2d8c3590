//! `chronik apply`: reconciles the cluster with a file of mirrors, topics, schemas, queues, users, quotas and ACLs.
//!
//! Resources that the file does not declare are kept, unless `--prune` lists their kind. The whole plan is made before
//! the first change, so most mistakes in the file are caught before anything is changed. Deletions come last.

mod access;
mod change;
mod file;
mod mirrors;
mod planner;
mod queues;
mod schemas;
mod topics;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use chronik_admin::retention::Loss;
use chronik_admin::text::time;
use chronik_admin::{Client, Error, note, platform};
use chronik_types::ErrorCode;
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::options::registry::Location;
use crate::output::print::{NOTHING_CHANGED, printable};
use crate::terminal::confirm::confirm;
use change::Change;
use file::Declared;
use planner::{Kind, Planner, Pruning};

const PAUSE: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub struct Arguments {
    /// YAML or JSON with the lists mirrors, topics, schemas, queues, users, userGroups, quotas and acls
    file: PathBuf,
    /// Only show the differences
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before shortening retention or switching compaction on
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    pruning: Pruning,
    /// Wait up to this long, such as 5m, for a cluster that does not answer or has too few brokers yet
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    connect: Connect,
}

/// # Errors
/// The file is invalid, the cluster cannot be read, or a change fails. Earlier changes then stay in effect.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let declared = Declared::read(&arguments.file, &arguments.pruning.lists())?;
    let deadline = platform::elapsed() + arguments.wait.unwrap_or_default();
    let Planner { mut client, mut registry, steps, .. } = loop {
        match plan(arguments, &declared) {
            Err(error) if is_starting(&error) && platform::elapsed() < deadline => platform::sleep(PAUSE),
            planner => break planner?,
        }
    };
    let mut losses = Vec::new();
    if arguments.dry_run || !arguments.yes {
        for (_, change) in &steps {
            if let Change::Configure(owner, changes) = change {
                losses.extend(Loss::of(&mut client, owner, changes)?.map(|loss| loss.to_string()));
            }
        }
    }
    match (losses.is_empty(), arguments.dry_run) {
        (true, _) => {}
        (false, true) => note!("warning: {}", losses.join("\n")),
        (false, false) => confirm(&losses.join("\n"))?,
    }
    for (line, change) in &steps {
        if !arguments.dry_run {
            change.execute(&mut client, registry.as_mut())?;
        }
        if !line.is_empty() {
            printer.line(printable(line))?;
        }
    }
    let changes: Vec<&String> = steps.iter().map(|(line, _)| line).filter(|line| !line.is_empty()).collect();
    printer.document(&json!({ "executed": !arguments.dry_run, "changes": changes }))?;
    match (changes.is_empty(), arguments.dry_run) {
        (true, _) => printer.line("nothing to change"),
        (false, true) => printer.line(NOTHING_CHANGED),
        (false, false) => Ok(()),
    }
}

/// Whether the error suggests that the cluster is still starting: it does not answer yet, or has too few brokers.
fn is_starting(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(Error::Refused { code, .. }) => {
            code.is_retriable() || *code == ErrorCode::InvalidReplicationFactor
        }
        Some(Error::Login { .. } | Error::Tls { .. }) | None => false,
        Some(_) => true,
    }
}

fn plan<'a>(arguments: &'a Arguments, declared: &'a Declared) -> Result<Planner<'a>> {
    let Arguments { connect, pruning, location, .. } = arguments;
    let mut planner =
        Planner { client: connect.client(), registry: None, connect, declared, pruning, steps: Vec::new() };
    let mut existing = planner.client.retry(Client::all_topics)?;
    planner.client.note_arriving(&mut existing);
    mirrors::plan(&mut planner, &existing)?;
    topics::plan(&mut planner, &existing)?;
    if !declared.schemas.is_empty() || pruning.has(Kind::Schemas) {
        let mut registry = location.open(connect)?;
        schemas::plan(&mut planner, &mut registry)?;
        planner.registry = Some(registry);
    }
    queues::plan(&mut planner, &existing)?;
    access::plan(&mut planner)?;
    planner.steps.sort_by_key(|(_, change)| change.is_deletion());
    Ok(planner)
}
