//! `chronik schema list`.

use anyhow::Result;
use chronik_admin::schemas::escape;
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
    #[command(flatten)]
    target: Target,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let prefix = escape(arguments.prefix.as_deref().unwrap_or(":*:"));
    let query = format!(
        "subjectPrefix={prefix}&latestOnly={}&deleted={}",
        !arguments.all_versions, arguments.deleted
    );
    let versions = arguments.target.open()?.list(&query)?;
    if printer.is_json() {
        return document(printer, &Json::array(versions.into_iter().map(|version| version.json)));
    }
    if versions.is_empty() {
        return printer.line("no subjects; `chronik schema register` adds one");
    }
    let rows = versions.into_iter().map(|stored| {
        let version = format!("{}{}", stored.version, if stored.is_deleted { " (deleted)" } else { "" });
        vec![stored.subject, version, stored.id.to_string(), stored.content.format.to_string()]
    });
    printer.table(&["SUBJECT", "VERSION", "ID", "FORMAT"], rows.collect())
}
