//! `chronik table rebuild`.

use anyhow::Result;
use chronik_admin::note;
use chronik_admin::table::{Rebuilt, Table};
use chronik_admin::text::counted;
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The table, or its topic
    #[arg(add = topics())]
    name: String,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let table = Table::named(&mut client, &arguments.name)?;
    let name = &table.status.name;
    note!("rebuilding {name} ({}); it stays readable, and gets no new rows meanwhile", table.summary());
    let Rebuilt { rows, kept_rows } = table.rebuild(&mut client)?;
    printer.document(&json!({ "name": name, "rows": rows, "keptRows": kept_rows }))?;
    printer.line(format!(
        "rebuilt {name}: {}, {kept_rows} of them from its old files",
        counted(rows as usize, "row")
    ))
}
