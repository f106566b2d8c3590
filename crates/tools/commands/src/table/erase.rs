//! `chronik table erase`: removes rows from an append table, and says when their last copy is gone.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use chronik_admin::table::{Erased, Selection, Table};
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
    /// Erase the rows of the records with this key
    #[arg(long, required_unless_present = "conditions")]
    key: Option<String>,
    /// Erase the rows with this value, such as customer.id=7; a row must match all that are given
    #[arg(long = "where", value_name = "COLUMN=VALUE", value_parser = condition)]
    conditions: Vec<(String, String)>,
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

fn condition(text: &str) -> Result<(String, String), &'static str> {
    let (column, value) = text.split_once('=').ok_or("write COLUMN=VALUE, such as customer.id=7")?;
    Ok((column.to_owned(), value.to_owned()))
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let table = Table::named(&mut client, &arguments.name)?;
    let topic = table.status.topic.clone();
    let mut conditions = arguments.conditions.clone();
    conditions.extend(arguments.key.clone().map(|key| ("_kafka_key".to_owned(), key)));
    // An offset means another record in another table.
    let is_single =
        conditions.iter().any(|(column, _)| ["_kafka_partition", "_kafka_offset"].contains(&&**column))
            || table.status.name.starts_with(&format!("{}__", topic.replace('.', "_")))
                && arguments.name != topic;
    let tables = if is_single { vec![table] } else { table.with_former(&mut client)? };
    if tables.len() > 1 {
        note!(
            "{topic} has the tables {}; name a former one to erase only from that",
            joined(tables.iter().map(|it| &it.status.name), ", ")
        );
    }
    let mut selection = Selection { conditions, is_dry_run: true };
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
    let mut obstacles = Vec::new();
    for table in &tables {
        let (erased, obstacle) = if arguments.dry_run {
            (table.erase(&mut client, &selection)?, None)
        } else {
            table.erase_all(&mut client, &selection)?
        };
        results.push(erased);
        obstacles.extend(obstacle);
    }
    if let Some(misfit) = &results[0].misfit
        && obstacles.is_empty()
        && results.iter().all(|one| one.rows == 0 && one.misfit.is_some() && one.suspects.is_empty())
    {
        bail!("no row was found: {misfit}");
    }
    if !is_single && results[0].tables > tables.len() {
        obstacles
            .push(format!("a deleted topic {topic} has left a table: repeat this with Alter on the cluster"));
    }
    let mut documents = Vec::new();
    for (table, erased) in tables.iter().zip(&results) {
        documents.push(report(arguments, &mut client, (&table.status.name, erased), printer)?);
    }
    let mut document = documents.remove(0);
    document["formerTables"] = documents.into();
    let is_complete =
        obstacles.is_empty() && !arguments.dry_run && results.iter().all(|one| one.suspects.is_empty());
    document["isComplete"] = is_complete.into();
    printer.document(&document)?;
    printer.flush()?;
    ensure!(obstacles.is_empty(), "the erasure is not complete: {}", obstacles.join("; "));
    let columns = joined(selection.conditions.iter().map(|(column, _)| column), " and ");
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
    let Erased { rows, undecoded, suspects, .. } = erased;
    let verb = if arguments.dry_run { "would erase" } else { "erased" };
    printer.line(format!("{name}: {verb} {}", counted(*rows as usize, "row")))?;
    printer.flush()?;
    if *undecoded > 0 {
        note!(
            "warning: {} of {name} could not be checked: the field is null there, or not decoded",
            counted(*undecoded as usize, "other row")
        );
    }
    if let Some((partition, offset)) = suspects.first() {
        note!(
            "the bytes at {} contain that text; look at each, and erase it as in `chronik table erase {name} --where \
             _kafka_partition={partition} --where _kafka_offset={offset}`",
            joined(
                suspects
                    .iter()
                    .map(|(partition, offset)| format!("offset {offset} of partition {partition}")),
                ", "
            )
        );
    }
    let mut after = Table::named(client, name)?;
    let is_pending = |table: &Table| {
        table.reported().is_none_or(|status| status.erasure.is_some_and(|last| last.gone_ms.is_none()))
    };
    while arguments.wait && is_pending(&after) {
        platform::sleep(POLL);
        after = Table::named(client, name)?;
    }
    if let Some(state) = after.erasure().filter(|_| !arguments.dry_run) {
        printer.line(format!("erased rows are {state}"))?;
    }
    let erasure = after.status.erasure.unwrap_or_default();
    Ok(json!({
        "name": name, "rows": rows, "undecoded": undecoded, "suspects": suspects,
        "deadlineMs": erasure.deadline_ms, "goneMs": erasure.gone_ms,
    }))
}
