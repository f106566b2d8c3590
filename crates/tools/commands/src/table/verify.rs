//! `chronik table verify`: asks the broker that writes a table to compare the table with its topic.

use anyhow::{Result, ensure};
use chronik_admin::table::{Status, Table, TableState, Verdict};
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
    let Verdict { files, rows, records, orphans, differences, examples, incomplete, unchecked } =
        table.verify(&mut client)?;
    let Status { warnings, totals, state, .. } = Table::named(&mut client, name)?.status;
    let doubts = [
        (incomplete, "records with values that the table lacks; see _kafka_error"),
        (unchecked, "not checked, since the records to compare with are gone, too old, or cannot be decoded"),
        (totals.missed_offsets, "offsets that were deleted before the table had them"),
    ];
    let doubts =
        doubts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{what}: {count}"));
    let mut doubts: Vec<String> =
        doubts.chain(warnings.iter().map(|text| format!("warning: {text}"))).collect();
    doubts.extend(
        (state == TableState::Off).then(|| "not checked: the records since it was switched off".to_owned()),
    );
    printer.document(&json!({
        "name": name,
        "files": files,
        "rows": rows,
        "records": records,
        "orphans": orphans,
        "differences": differences,
        "examples": examples,
        "incomplete": incomplete,
        "unchecked": unchecked,
        "warnings": warnings,
        "isRight": differences == 0 && doubts.is_empty(),
    }))?;
    let [files, rows, records, found] =
        [(files, "file"), (rows, "row"), (records, "record"), (differences, "difference")]
            .map(|(count, what)| counted(count as usize, what));
    let found = if differences > 0 || doubts.is_empty() { &found } else { "the result is inconclusive" };
    printer.line(format!("{name}: read {rows} in {files}, and compared {records}: {found}"))?;
    examples
        .iter()
        .chain(&doubts)
        .try_for_each(|example| printer.line(format!("  {}", printable(example))))?;
    if orphans > 0 {
        printer.line(format!(
            "the next cleanup will delete {} that no snapshot refers to",
            counted(orphans as usize, "object")
        ))?;
    }
    printer.flush()?;
    ensure!(
        differences == 0,
        "{name} differs from its topic; `chronik table recreate {name}` makes a new table from the topic"
    );
    ensure!(incomplete == 0 && warnings.is_empty(), "queries of {name} may differ from its source");
    Ok(())
}
