//! `chronik table rebuild`: writes a table again, and replaces it once the user has accepted what differs.

use anyhow::Result;
use chronik_admin::note;
use chronik_admin::table::{Rebuilt, Rewrite, Table};
use chronik_admin::text::counted;
use serde_json::json;

use crate::Printer;
use crate::options::candidates::topics;
use crate::options::connect::Connect;
use crate::output::print::printable;
use crate::terminal::confirm::confirm;

#[derive(clap::Args)]
pub struct Arguments {
    /// The table, or its topic
    #[arg(add = topics())]
    name: String,
    /// Give a column this type, as in price=string, or else that of the newest record; takes patterns, and may be
    /// repeated
    #[arg(long, value_name = "COLUMN[=TYPE]")]
    retype: Vec<String>,
    /// Only show what would differ
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Accept whatever differs
    #[arg(long, short)]
    yes: bool,
}

pub fn run(arguments: &Arguments, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let table = Table::named(&mut client, &arguments.name)?;
    let name = &table.status.name;
    let mut rewrite = Rewrite {
        retyped: arguments.retype.clone(),
        accepted: (!arguments.yes).then(Vec::new),
        is_dry_run: arguments.dry_run,
    };
    loop {
        note!("rebuilding {name} ({}); it stays readable, and gets no new rows meanwhile", table.summary());
        let Rebuilt { rows, kept_rows, differences, is_replaced } = table.rebuild(&mut client, &rewrite)?;
        printer.document(&json!({
            "name": name, "rows": rows, "keptRows": kept_rows, "differences": differences, "isReplaced": is_replaced,
        }))?;
        let verb = if is_replaced { "rebuilt" } else { "would rebuild" };
        printer.line(format!(
            "{verb} {name}: {}, {kept_rows} of them from its old files",
            counted(rows as usize, "row")
        ))?;
        for (subject, text) in &differences {
            printer.line(format!("  {}: {}", printable(subject), printable(text)))?;
        }
        if is_replaced || arguments.dry_run {
            return Ok(());
        }
        printer.flush()?;
        confirm(&format!(
            "{name} is as it was. A rebuild would change the answers to its queries as shown."
        ))?;
        rewrite.accepted.get_or_insert_default().extend(differences.into_keys());
    }
}
