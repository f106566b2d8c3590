//! `chronik table drop`.

use anyhow::Result;
use chronik_admin::table::Table;
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::terminal::confirm::confirm;

#[derive(clap::Args)]
pub struct Arguments {
    /// The table, or its topic
    #[arg(add = topics())]
    name: String,
    /// Do not ask
    #[arg(long, short)]
    yes: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let table = Table::named(&mut client, &arguments.name)?;
    let name = &table.status.name;
    if !arguments.yes {
        confirm(&format!(
            "This deletes the table {name} ({}), also the rows whose records the topic no longer has.",
            table.summary()
        ))?;
    }
    table.delete(&mut client)?;
    printer.document(&json!({ "name": name, "topic": table.status.topic, "dropped": true }))?;
    if table.status.catalog.is_some() {
        printer.line(
            "if its catalog keeps the history itself, as Nessie does, the files are left to that catalog",
        )?;
    }
    printer.line(format!("dropped table {name}; it is listed until its files are deleted"))
}
