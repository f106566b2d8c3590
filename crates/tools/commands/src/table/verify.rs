//! `chronik table verify`: has a table's committer compare it with its topic.

use anyhow::{Result, ensure};
use chronik_admin::table::{Table, Verdict};
use chronik_admin::text::counted;
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::output::print::printable;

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
    let Verdict { files, rows, records, orphans, differences, examples } = table.verify(&mut client)?;
    printer.document(&json!({
        "name": name,
        "files": files,
        "rows": rows,
        "records": records,
        "orphans": orphans,
        "differences": differences,
        "examples": examples,
    }))?;
    let [files, rows, records, found] =
        [(files, "file"), (rows, "row"), (records, "record"), (differences, "difference")]
            .map(|(count, what)| counted(count as usize, what));
    printer.line(format!("{name}: read {rows} in {files}, and compared {records}: {found}"))?;
    examples.iter().try_for_each(|example| printer.line(format!("  {}", printable(example))))?;
    if orphans > 0 {
        printer.line(format!(
            "the next sweep is left {} that no snapshot names",
            counted(orphans as usize, "object")
        ))?;
    }
    printer.flush()?;
    ensure!(
        differences == 0,
        "{name} differs from its topic; `chronik table rebuild {name}` writes it again"
    );
    Ok(())
}
