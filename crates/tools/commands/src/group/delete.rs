//! `chronik group delete`: DeleteGroups (42) for one or more groups.

use anyhow::{Context, Result, ensure};
use chronik_admin::group::streams::Topology;
use chronik_admin::group::{delete, describe_if_exists};
use chronik_admin::text::counted;
use chronik_admin::{Client, note};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::groups;
use crate::options::connect::Connect;
use crate::output::print::{NOTHING_CHANGED, printable};
use crate::terminal::confirm::confirm_deletion;

#[derive(clap::Args)]
pub struct Arguments {
    /// The groups; none of them may have members
    #[arg(required = true, add = groups())]
    groups: Vec<String>,
    /// Only check and show what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// Do not ask at a terminal
    #[arg(long, short)]
    yes: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    if arguments.dry_run {
        return preview(&mut client, &arguments.groups, printer);
    }
    confirm_deletion(arguments.yes, "group", &arguments.groups, "The committed offsets are lost.")?;
    for group in &arguments.groups {
        // Ignore errors here, so that a user who may delete the group but not describe it can still delete it.
        let topology = describe_if_exists(&mut client, group).ok().flatten().and_then(|found| found.topology);
        delete(&mut client, group)?;
        let internal: Vec<String> = topology.iter().flat_map(Topology::internal_topics).collect();
        if !internal.is_empty() {
            let note = format!(
                "note: its internal topics remain; see `chronik topic delete {}`",
                internal.join(" ")
            );
            note!("{}", printable(&note));
        }
        printer.line(format!("deleted group {group}"))?;
    }
    printer.document(&json!({ "deleted": arguments.groups }))
}

/// Shows the deletions, and fails where the coordinator would refuse one. DeleteGroups cannot only validate.
fn preview(client: &mut Client, groups: &[String], printer: &mut Printer) -> Result<()> {
    for group in groups {
        let found = describe_if_exists(client, group)?
            .with_context(|| format!("there is no group {group}; see `chronik group list`"))?;
        ensure!(
            found.members.is_empty(),
            "group {group} has {}, which must leave first; see `chronik group describe {group}`",
            counted(found.members.len(), "member")
        );
        printer.line(format!("would delete group {group}"))?;
    }
    printer.document(&json!({ "deleted": [], "wouldDelete": groups }))?;
    printer.line(NOTHING_CHANGED)
}
