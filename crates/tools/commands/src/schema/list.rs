//! `chronik schema list`.

use anyhow::Result;
use chronik_admin::schemas::{Stored, escape};
use chronik_admin::view::{Cell, View};
use chronik_schema::Json;

use super::{Target, document};
use crate::Printer;

#[derive(clap::Args)]
pub struct Arguments {
    /// Only subjects that begin with this; :.NAME: selects a context [default: all, in all contexts]
    prefix: Option<String>,
    /// List every version, not only the latest
    #[arg(long)]
    all_versions: bool,
    /// Include soft-deleted versions
    #[arg(long)]
    deleted: bool,
}

pub fn run(arguments: &Arguments, target: &Target, printer: &mut Printer) -> Result<()> {
    let prefix = escape(arguments.prefix.as_deref().unwrap_or(":*:"));
    let query = format!(
        "subjectPrefix={prefix}&latestOnly={}&deleted={}",
        !arguments.all_versions, arguments.deleted
    );
    let versions = target.open()?.list(&query)?;
    if printer.is_json() {
        return document(printer, &Json::array(versions.into_iter().map(|version| version.json)));
    }
    let view = View::of(&versions)
        .column("Subject", Cell::Text, |stored| &stored.subject)
        .column("Version", Cell::Text, version)
        .column("Id", Cell::Id, |stored| stored.id.0)
        .column("Format", Cell::Text, |stored| stored.content.format.to_string());
    printer.list(&view, "no subjects; `chronik schema register` adds one")
}

/// Formats the number of a version, and says if it is soft-deleted.
pub(super) fn version(stored: &Stored) -> String {
    format!("{}{}", stored.version, if stored.is_deleted { " (deleted)" } else { "" })
}
