//! `chronik mirror recover`: lets failed partitions follow the source again.

use anyhow::{Result, bail};
use chronik_admin::group::GroupOffsets;
use chronik_admin::health::{self, Finding};
use chronik_admin::mirror::{Mirror, Mirrored, Recovery, names};
use chronik_admin::table::Table;
use chronik_admin::text::named;
use chronik_admin::{Client, note};
use chronik_config::RegistryConfig;
use serde_json::json;

use super::selection::Selection;
use crate::Printer;
use crate::terminal::confirm::confirm;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    selection: Selection,
    /// Delete and copy again the topics that have failed, and named ones that start later than their source
    #[arg(long, conflicts_with = "accept_gaps")]
    anew: bool,
    /// Go on although the source may have compacted away tombstones that were not copied
    #[arg(long)]
    accept_gaps: bool,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let (mut client, mirror) = arguments.selection.open()?;
    let name = mirror.name();
    let wanted_whole = if arguments.anew { &arguments.selection.topics[..] } else { &[] };
    let failed = mirror.failed_or_short(&mirror.progress(&mut client)?, wanted_whole);
    let topics = names(&failed);
    if topics.is_empty() {
        printer.document(&json!({ "name": name, "topics": topics }))?;
        return printer.line(format!("no partition has failed: {}", mirror.states()));
    }
    let (recovery, effect) = match (arguments.anew, arguments.accept_gaps) {
        (true, _) => (Recovery::Anew, "are deleted with their groups' offsets, and copied again in full"),
        (_, true) => (Recovery::AcceptGaps, "resume copying, and may keep keys that the source has deleted"),
        _ => (Recovery::Truncate, "are truncated where they differ from the source"),
    };
    if recovery == Recovery::Anew {
        warn_of_losses(&mut client, &failed);
    }
    if !arguments.yes {
        confirm(&format!(
            "These topics {effect}: {}. They may hold the only copy of some records.",
            named(&topics)
        ))?;
    }
    mirror.recover(&mut client, &failed, recovery)?;
    // Skip this check after `--anew`. The new copy has not been compared yet, and a lagging broker could still report
    // the failure of the deleted topic.
    if recovery != Recovery::Anew {
        ensure_recovered(&mut client, name, &topics)?;
    }
    printer.document(&json!({ "name": name, "topics": topics }))?;
    printer.line(format!("following the source again: {}", named(&topics)))?;
    if recovery == Recovery::Truncate {
        printer.line("`chronik salvage DIRECTORY`, on each broker's machine, lists the truncated records")?;
    }
    Ok(())
}

/// Warns about the group offsets, tables and schemas that are lost or replaced when `--anew` deletes the topics.
fn warn_of_losses(client: &mut Client, failed: &[&Mirrored]) {
    let topics: Vec<&str> = failed.iter().map(|one| &*one.topic.name).collect();
    note!(
        "the groups' offsets in these topics are deleted; only offsets that the source has are copied again"
    );
    for Mirrored { topic, .. } in failed {
        match GroupOffsets::all(client, topic.id, &topic.name) {
            Ok(groups) => groups.iter().for_each(|one| note!("{} has {one}", topic.name)),
            Err(error) => note!("warning: {error}"),
        }
    }
    for table in Table::concerning(client, &topics) {
        note!(
            "{} gets a new table, made from the source's records; `chronik table list` then also shows the old one",
            table.status.topic
        );
        if table.status.erasure.is_some() {
            note!(
                "warning: the new table has the rows that were erased from {}; erase them again",
                table.status.name
            );
        }
    }
    if topics.contains(&RegistryConfig::DEFAULT_TOPIC) {
        note!(
            "the registry gets the source's schemas, and loses the others; `chronik schema export` saves them first"
        );
    }
}

/// Fails with the reasons and remedies if a recovery has left a partition of these topics failed.
pub(super) fn ensure_recovered(client: &mut Client, name: &str, topics: &[String]) -> Result<()> {
    let mirror = Mirror::named(client, name, topics)?;
    let progress = mirror.progress(client)?;
    if mirror.failed(&progress).is_empty() {
        return Ok(());
    }
    let findings = health::mirror(&mirror, &progress);
    let left: Vec<String> = findings.iter().filter(|one| one.is_wrong()).map(Finding::with_remedy).collect();
    bail!("{}", left.join("\n"))
}
