//! `chronik doctor`: checks the machine, a node's configuration and the cluster, and says how to fix problems.
//!
//! Each check is a function from observations to findings. The command changes nothing.

mod cluster;
mod dead_letters;
mod machine;
mod node;
mod tier;

use anyhow::{Result, bail};
use chronik_server::config;
use serde_json::json;

use super::Printer;
use super::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    config: config::Arguments,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Fine,
    Warning,
    Wrong,
}

impl Severity {
    fn word(self) -> &'static str {
        match self {
            Severity::Fine => "ok",
            Severity::Warning => "warning",
            Severity::Wrong => "wrong",
        }
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Finding {
    severity: Severity,
    /// The area that was checked, such as "disk" or "quorum".
    about: &'static str,
    text: String,
    /// How to fix the problem; empty if there is none.
    remedy: String,
}

impl Finding {
    fn fine(about: &'static str, text: impl Into<String>) -> Finding {
        Finding { severity: Severity::Fine, about, text: text.into(), remedy: String::new() }
    }

    fn warning(about: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Warning, about, text: text.into(), remedy: remedy.into() }
    }

    fn wrong(about: &'static str, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { severity: Severity::Wrong, about, text: text.into(), remedy: remedy.into() }
    }
}

/// Runs `chronik doctor`.
///
/// # Errors
/// A check failed. Warnings alone are not an error.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let loaded = config::load(&arguments.config);
    let is_named = arguments.config.config.is_some() || !arguments.config.set.is_empty();
    let mut findings = machine::check(&loaded, is_named);
    if is_named && !arguments.connect.names_cluster() {
        // Skip the cluster checks if the file is invalid: the node's address is unknown, and localhost:9092 may be
        // another node.
        findings.extend(loaded.iter().flat_map(|loaded| node::check(loaded, &arguments.connect)));
    } else {
        findings.extend(cluster::check(&arguments.connect));
    }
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
        for Finding { severity, about, text, remedy } in &findings {
            printer.line(format!("{:<9}{about:<14}{}", severity.word(), super::print::printable(text)))?;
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
