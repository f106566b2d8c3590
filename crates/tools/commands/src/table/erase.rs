//! `chronik table erase`: removes rows from an append table, and says when their last copy is gone.

use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_admin::table::{Erased, Selection, Table};
use chronik_admin::text::counted;
use chronik_admin::{note, platform};
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::terminal::confirm::confirm;

const POLL: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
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
    /// Also erase the rows that have those values somewhere in bytes that were not decoded into columns
    #[arg(long)]
    undecoded: bool,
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
    let name = &table.status.name;
    let mut conditions = arguments.conditions.clone();
    conditions.extend(arguments.key.clone().map(|key| ("_kafka_key".to_owned(), key)));
    let mut selection = Selection { conditions, includes_undecoded: arguments.undecoded, is_dry_run: true };
    if !arguments.yes && !arguments.dry_run {
        let rows = table.erase(&mut client, &selection)?.rows;
        confirm(&format!("This erases {} of {name} for good.", counted(rows as usize, "row")))?;
    }
    selection.is_dry_run = arguments.dry_run;
    let Erased { rows, undecoded, lag } = table.erase(&mut client, &selection)?;
    let verb = if arguments.dry_run { "would erase" } else { "erased" };
    printer.line(format!("{name}: {verb} {}; the topic keeps its records", counted(rows as usize, "row")))?;
    printer.flush()?;
    let mut after = Table::named(&mut client, name)?;
    let is_pending = |table: &Table| {
        table.reported().is_none_or(|status| status.erasure.is_some_and(|last| last.gone_ms.is_none()))
    };
    while arguments.wait && is_pending(&after) {
        platform::sleep(POLL);
        after = Table::named(&mut client, name)?;
    }
    let erasure = after.status.erasure.unwrap_or_default();
    printer.document(&json!({
        "name": name, "rows": rows, "undecoded": undecoded, "lag": lag,
        "deadlineMs": erasure.deadline_ms, "goneMs": erasure.gone_ms,
    }))?;
    if let Some(state) = after.erasure().filter(|_| !arguments.dry_run) {
        printer.line(format!("erased rows are {state}"))?;
    }
    if undecoded > 0 {
        let rows = counted(undecoded as usize, "other row");
        note!("warning: the undecoded bytes of {rows} contain that text; --undecoded erases those too");
    }
    printer.flush()?;
    ensure!(lag == 0, "{name} lacks {}: repeat this once it has caught up", counted(lag as usize, "offset"));
    Ok(())
}
