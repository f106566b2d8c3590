//! The results of checks, as `doctor` and `schema doctor` print them.

use anyhow::{Result, bail};
use serde_json::json;

use crate::Printer;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Fine,
    Warning,
    Wrong,
}

impl Severity {
    pub fn word(self) -> &'static str {
        match self {
            Severity::Fine => "ok",
            Severity::Warning => "warning",
            Severity::Wrong => "wrong",
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// The area that was checked, such as "disk" or "quorum".
    pub about: &'static str,
    pub text: String,
    /// How to fix the problem; empty if there is none.
    pub remedy: String,
}

impl Finding {
    pub fn fine(about: &'static str, text: impl Into<String>) -> Finding {
        Finding { severity: Severity::Fine, about, text: text.into(), remedy: String::new() }
    }

    pub fn warning(about: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Warning, about, text: text.into(), remedy: remedy.into() }
    }

    pub fn wrong(about: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Wrong, about, text: text.into(), remedy: remedy.into() }
    }
}

/// Prints findings.
///
/// # Errors
/// One of them is wrong. Warnings alone are not an error.
pub fn report(findings: &[Finding], printer: &mut Printer) -> Result<()> {
    if printer.is_json() {
        let shown = findings.iter().map(|finding| {
            json!({
                "about": finding.about,
                "state": finding.severity.word(),
                "text": finding.text,
                "remedy": Some(&finding.remedy).filter(|remedy| !remedy.is_empty()),
            })
        });
        printer.document(&shown.collect::<Vec<_>>())?;
    } else {
        for Finding { severity, about, text, remedy } in findings {
            printer.line(format!(
                "{:<9}{about:<14}{}",
                severity.word(),
                crate::output::print::printable(text)
            ))?;
            if !remedy.is_empty() {
                printer.line(format!("{:<23}-> {remedy}", ""))?;
            }
        }
    }
    printer.flush()?;
    match findings.iter().filter(|finding| finding.severity == Severity::Wrong).count() {
        0 => Ok(()),
        1 => bail!("1 problem found"),
        count => bail!("{count} problems found"),
    }
}
