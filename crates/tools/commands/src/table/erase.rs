//! `chronik table erase`: removes rows from an append table, and says when their last copy is gone.

use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_admin::table::{Erased, Selection, Status, Table};
use chronik_admin::text::{counted, joined};
use chronik_admin::{Client, note, platform};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::terminal::confirm::confirm;

const POLL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Arguments {
    /// The table, or its topic
    #[arg(add = topics())]
    name: String,
    /// Erase the rows of the records whose key has exactly these bytes
    #[arg(long, required_unless_present = "offsets", conflicts_with = "offsets")]
    key: Option<String>,
    /// Erase the rows of these records, such as 0:17,2:5; a query of _kafka_partition and _kafka_offset finds them
    #[arg(long, value_name = "PARTITION:OFFSET", value_delimiter = ',', value_parser = place)]
    offsets: Vec<(i32, i64)>,
    /// Only count the rows
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,
    /// Wait until the earlier snapshots have expired, and no file of the table has the rows
    #[arg(long)]
    wait: bool,
    /// Do not ask
    #[arg(long, short)]
    yes: bool,
}

fn place(text: &str) -> Result<(i32, i64), &'static str> {
    let place = text
        .trim()
        .split_once(':')
        .and_then(|(partition, offset)| partition.parse().ok().zip(offset.parse().ok()));
    place.ok_or("write PARTITION:OFFSET, such as 0:17")
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let table = Table::named(&mut client, &arguments.name)?;
    let topic = table.status.topic.clone();
    // Only the current table passes the erased offsets on to the next one, so it must take part.
    ensure!(
        !table.status.is_replaced() || arguments.name == topic,
        "{} has been replaced: name {topic} to erase from all of its tables, or drop this one",
        table.status.name
    );
    let is_single = !table.has_topic() && arguments.name != topic;
    let mut tables = if is_single { vec![table] } else { table.with_former(&mut client)? };
    let mut obstacles = Vec::new();
    if arguments.key.is_none() {
        if tables.len() > 1 && !tables[0].has_topic() {
            let others = joined(tables[1..].iter().map(|it| &it.status.name), ", ");
            obstacles.push(format!(
                "{topic} is deleted, and has other tables too ({others}): run this for each table that has these \
                 records"
            ));
        }
        // With `--offsets`, skip the tables of deleted topics of this name: the same offset is a different record
        // there.
        let first = tables[0].status.id.clone();
        tables.retain(|one| one.status.id == first || one.status.is_replaced());
    }
    if tables.len() > 1 {
        note!("{topic} has the tables {}", joined(tables.iter().map(|it| &it.status.name), ", "));
    }
    let mut selection = Selection {
        key: arguments.key.clone().map(Into::into),
        offsets: arguments.offsets.clone(),
        is_dry_run: true,
    };
    if !arguments.yes && !arguments.dry_run {
        let mut parts = Vec::new();
        for table in &tables {
            let rows = table.erase(&mut client, &selection)?.rows;
            parts.push(format!("{} of {}", counted(rows as usize, "row"), table.status.name));
        }
        confirm(&format!("This erases {} for good.", parts.join(" and ")))?;
    }
    selection.is_dry_run = arguments.dry_run;
    let mut results = Vec::new();
    for table in &tables {
        let (erased, obstacle) = if arguments.dry_run {
            (table.erase(&mut client, &selection)?, None)
        } else {
            table.erase_all(&mut client, &selection)?
        };
        if erased.lacks_keys && arguments.key.is_some() {
            obstacles.push(format!(
                "{} lacks some keys, since it was closed without _kafka_key or has skipped bad records: find the \
                 offsets with `chronik consume --key`, and give --offsets",
                table.status.name
            ));
        }
        results.push(erased);
        obstacles.extend(obstacle);
    }
    let Status { id, name, .. } = &tables[0].status;
    if tables[0].has_topic() && !id.is_empty() && Table::named(&mut client, name)?.status.id != *id {
        obstacles.push(format!("the table of {topic} was replaced meanwhile: run this again"));
    }
    if results.iter().all(|one| one.rows == 0) && results.iter().any(|one| one.binary_keys > 0) {
        obstacles.push(
            "no row has that key, but some keys are not text: find the rows with a query, and give --offsets"
                .to_owned(),
        );
    }
    if !is_single && arguments.key.is_some() && results[0].tables > tables.len() {
        obstacles.push(format!(
            "a deleted topic named {topic} has left a table: run this again as a user with Alter on the cluster"
        ));
    }
    let mut documents = Vec::new();
    for (table, erased) in tables.iter().zip(&results) {
        documents.push(report(arguments, &mut client, (&table.status.name, erased), printer)?);
    }
    let mut document = documents.remove(0);
    document["formerTables"] = documents.into();
    let is_complete = obstacles.is_empty() && !arguments.dry_run;
    document["isComplete"] = is_complete.into();
    printer.document(&document)?;
    printer.flush()?;
    ensure!(obstacles.is_empty(), "the erasure is not complete: {}", obstacles.join("; "));
    let columns = if arguments.key.is_some() { "_kafka_key" } else { "_kafka_offset" };
    if results.iter().all(|one| one.rows == 0) {
        printer.line(format!("No row was found by {columns}."))?;
    } else if is_complete {
        printer.line(format!("Erased from the table: another search by {columns} finds no such row."))?;
    }
    printer
        .line("Not touched: the topic, its segments in the bucket, its mirrors, and data kept for undelete.")
}

/// Prints what has happened to one table, and returns that as JSON.
fn report(
    arguments: &Arguments,
    client: &mut Client,
    (name, erased): (&str, &Erased),
    printer: &mut Printer,
) -> Result<serde_json::Value> {
    let Erased { rows, .. } = erased;
    let verb = if arguments.dry_run { "would erase" } else { "erased" };
    printer.line(format!("{name}: {verb} {}", counted(*rows as usize, "row")))?;
    printer.flush()?;
    let mut after = Table::named(client, name)?;
    let is_pending = |table: &Table| {
        table.reported().is_none_or(|status| status.erasure.is_some_and(|last| last.gone_ms.is_none()))
    };
    while arguments.wait && is_pending(&after) {
        platform::sleep(POLL);
        after = Table::named(client, name)?;
    }
    if !arguments.dry_run
        && let Some(state) = after.erasure()
    {
        printer.line(format!("erased rows are {state}"))?;
    }
    let erasure = after.status.erasure.unwrap_or_default();
    Ok(json!({
        "name": name, "rows": rows, "deadlineMs": erasure.deadline_ms, "goneMs": erasure.gone_ms,
    }))
}
