//! The results of checks, as `doctor` and `schema doctor` print them.

use anyhow::{Result, bail};
use chronik_admin::health::Finding;
use chronik_admin::view::View;

use super::print::printable;
use crate::Printer;

/// Prints findings.
///
/// # Errors
/// One of them is wrong. Warnings alone are not an error.
pub fn report(findings: &[Finding], printer: &mut Printer) -> Result<()> {
    let view = View::of(findings)
        .json("about", |finding| finding.about)
        .json("state", |finding| finding.severity.word())
        .json("text", Finding::to_string)
        .json("remedy", |finding| Some(&finding.remedy).filter(|remedy| !remedy.is_empty()));
    printer.document(&view)?;
    for finding in findings {
        printer.line(format!(
            "{:<9}{:<14}{}",
            finding.severity.word(),
            finding.about,
            printable(&finding.to_string())
        ))?;
        if !finding.remedy.is_empty() {
            printer.line(format!("{:<23}-> {}", "", finding.remedy))?;
        }
    }
    printer.flush()?;
    match findings.iter().filter(|finding| finding.is_wrong()).count() {
        0 => Ok(()),
        1 => bail!("1 problem found"),
        count => bail!("{count} problems found"),
    }
}
