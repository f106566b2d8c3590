//! `chronik salvage`: shows and restores records that were truncated because the leader, or the source of a mirror,
//! did not have them, and the records of stray logs.
//!
//! The command works on the files of a data directory, and is safe while the node runs: the node never touches a saved
//! file again until its partition is deleted.

mod find;
mod replay;
mod stray;

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use chronik_admin::text::counted;
use chronik_admin::view::{Cell, View};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::output::record::{Column, Layout, Place, print};
use find::Truncated;

#[derive(clap::Args)]
pub struct Arguments {
    /// Data directories, as in log.dirs, or partition folders in them
    #[arg(required = true, value_name = "DIRECTORY")]
    dirs: Vec<PathBuf>,
    /// Only records of this topic
    #[arg(long, short)]
    topic: Option<String>,
    /// Only records of this partition
    #[arg(long, short, requires = "topic")]
    partition: Option<i32>,
    /// Print the records
    #[arg(long, group = "action")]
    print: bool,
    /// Write the records to this topic, with their timestamps, each to the partition with the same number as
    /// before
    #[arg(long, group = "action", value_name = "TOPIC")]
    to: Option<String>,
    /// Delete the files and the stray logs permanently
    #[arg(long, group = "action")]
    delete: bool,
    #[command(flatten)]
    connect: Connect,
}

/// Runs `chronik salvage`.
///
/// # Errors
/// A directory or a file cannot be read, a file is damaged, or the records cannot be written.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut found = find::find(&arguments.dirs)?;
    let is_wanted = |one: &Truncated| {
        arguments.topic.as_ref().is_none_or(|topic| *topic == one.topic)
            && arguments.partition.is_none_or(|partition| partition == one.partition)
    };
    found.retain(is_wanted);
    if arguments.print {
        found.iter().try_for_each(|one| print_records(one, printer))
    } else if let Some(topic) = &arguments.to {
        replay(arguments, topic, &found, printer)
    } else if arguments.delete {
        delete(&found, printer)
    } else {
        list(&found, printer)
    }
}

fn list(found: &[Truncated], printer: &mut Printer) -> Result<()> {
    let no_report = "no report: the broker crashed before the truncation";
    let view = View::of(found)
        .json("topic", |one| &one.topic)
        .json("partition", |one| one.partition)
        .json("firstOffset", |one| one.first)
        .json("endOffset", |one| one.end)
        .json("highWatermark", |one| one.high_watermark)
        .json("committed", Truncated::was_committed)
        .json("stray", |one| one.stray_segments.is_some())
        .json("reason", |one| &one.reason)
        .column("Partition", Cell::Text, |one| format!("{}-{}", one.topic, one.partition))
        .column("Offsets", Cell::Text, |one| format!("{}..{}", one.first, one.end - 1))
        .column("Committed", Cell::Text, |one| one.was_committed().map_or("unknown", |_| "yes"))
        .field("timestamp", "Truncated at", Cell::Time, |one| one.when.map(|when| when.0))
        .field("leader", "Leader", Cell::Id, |one| one.leader)
        .field("bytes", "Bytes", Cell::Count, |one| one.bytes)
        .column("Why", Cell::Text, |one| one.reason.as_deref().unwrap_or(no_report))
        .field("file", "File", Cell::Code, |one| one.path.to_string_lossy());
    printer.list(&view, "no truncated records were found")
}

fn print_records(one: &Truncated, printer: &mut Printer) -> Result<()> {
    let columns =
        vec![Column::Topic, Column::Partition, Column::Offset, Column::Timestamp, Column::Key, Column::Value];
    let layout = Layout { columns, separator: "\t".into(), null: "NULL".into(), format: None };
    find::records(one, false, &mut |kind, record| {
        let place =
            Place { topic: &one.topic, partition: one.partition, timestamp_type: kind, delivery_count: None };
        print(printer, &layout, place, record)
    })
}

fn replay(arguments: &Arguments, topic: &str, found: &[Truncated], printer: &mut Printer) -> Result<()> {
    if found.is_empty() {
        bail!("no truncated records were found: there is nothing to write");
    }
    let records = replay::replay(arguments.connect.client(), topic, found)?;
    printer.document(&json!({ "topic": topic, "records": records, "files": found.len() }))?;
    printer.line(format!(
        "wrote {} of {} to {topic}; the files are kept, `--delete` removes them",
        counted(records as usize, "record"),
        counted(found.len(), "file")
    ))
}

fn delete(found: &[Truncated], printer: &mut Printer) -> Result<()> {
    let (strays, files): (Vec<_>, Vec<_>) = found.iter().partition(|one| one.stray_segments.is_some());
    for one in &files {
        for path in [Some(&one.path), one.report.as_ref()].into_iter().flatten() {
            std::fs::remove_file(path).with_context(|| format!("delete {}", path.display()))?;
        }
    }
    for one in &strays {
        std::fs::remove_dir_all(&one.path).with_context(|| format!("delete {}", one.path.display()))?;
    }
    let paths: Vec<_> = found.iter().map(|one| one.path.to_string_lossy()).collect();
    printer.document(&json!({ "deleted": paths }))?;
    printer.line(format!(
        "deleted {} and {}",
        counted(files.len(), "file"),
        counted(strays.len(), "stray log")
    ))
}
