//! `chronik topic trim`: raises the log start offsets of a topic with DeleteRecords (21).

use anyhow::{Result, bail};
use chronik_admin::group::Offsets;
use chronik_admin::records::{From, Span, positions};
use chronik_admin::schedule::TARGET_KEY;
use chronik_admin::table::Table;
use chronik_admin::view::{Cell, View};
use chronik_admin::{Error, Isolation, Owner, note};
use chronik_types::Offset;
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The topic
    #[arg(add = topics())]
    topic: String,
    /// The first record to keep: an offset, -N (keeps the last N committed records of each partition), a time
    /// such as -7d or 2026-03-01T12:00 (UTC), or end (keeps none)
    #[arg(long, allow_hyphen_values = true, value_name = "PLACE")]
    before: From,
    /// Partitions to trim, separated by commas [default: all]
    #[arg(long, short, value_delimiter = ',')]
    partition: Vec<i32>,
    /// Delete the records; without this, the change is only shown
    #[arg(long)]
    execute: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let (topic, _) = client.topic_in_part(&arguments.topic, &arguments.partition)?;
    let mut indexes: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
    if let Some(missing) = arguments.partition.iter().find(|index| !indexes.contains(index)) {
        bail!(Error::MissingPartition { topic: topic.name, partition: *missing, count: indexes.len() });
    }
    indexes.retain(|index| arguments.partition.is_empty() || arguments.partition.contains(index));
    let span = Span { from: From::Beginning, until: Some(arguments.before), committed: &Offsets::new() };
    // Aborted and open records must not count among those that are kept: some consumers never get them.
    let counts_records = matches!(arguments.before, From::Last(_));
    let isolation = if counts_records { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
    let mut doomed = positions(&mut client, &topic, &indexes, &span, isolation)?;
    for range in &mut doomed {
        if let From::Offset(offset) = arguments.before
            && offset > range.end
        {
            bail!(
                "{}-{} ends at offset {}; use --before end to delete all records",
                topic.name,
                range.partition,
                range.end
            );
        }
        range.end = range.end.max(range.next);
    }
    let policy = client.setting(Owner::Topic(topic.name.clone()), "cleanup.policy").unwrap_or_default();
    if policy.is_some_and(|policy| !policy.contains("delete")) {
        bail!("topic {} cannot be trimmed, because its cleanup.policy does not include delete", topic.name);
    }
    if client.setting(Owner::Topic(topic.name.clone()), TARGET_KEY).unwrap_or_default().is_some() {
        bail!("topic {} is a schedule, and cannot be trimmed; see `chronik schedule cancel`", topic.name);
    }
    for table in Table::concerning(&client, &[&topic.name]) {
        if let Some(warning) =
            table.trim_warning(doomed.iter().map(|range| (range.partition, range.next, range.end)))
        {
            note!("warning: {warning}");
        }
    }
    if arguments.execute {
        let starts = doomed.iter().map(|range| (range.partition, Offset(range.end)));
        client.delete_records(&topic, &starts.collect())?;
    }
    let view = View::of(&doomed)
        .field("partition", "Partition", Cell::Id, |range| range.partition)
        .field("from", "Start", Cell::Count, |range| range.next)
        .field("to", "New start", Cell::Count, |range| range.end)
        .column("Offsets deleted", Cell::Count, |range| range.end - range.next);
    printer.document(&json!({ "topic": topic.name, "executed": arguments.execute, "starts": view }))?;
    printer.rows(&view)?;
    if arguments.execute { Ok(()) } else { printer.line("nothing was deleted; use --execute to do it") }
}
