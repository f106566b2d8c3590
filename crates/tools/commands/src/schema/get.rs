//! `chronik schema get`.

use anyhow::Result;
use chronik_admin::schemas::{Stored, escape, pretty};

use super::{Target, document};
use crate::Printer;

#[derive(clap::Args)]
pub struct Arguments {
    /// The subject; with --id, it only selects the context
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// The version's number
    #[arg(long, default_value = "latest", conflicts_with = "id")]
    version: String,
    /// The schema's id or GUID
    #[arg(long)]
    id: Option<String>,
}

pub fn run(arguments: &Arguments, target: &Target, printer: &mut Printer) -> Result<()> {
    let mut registry = target.open()?;
    let subject = arguments.subject.as_deref().unwrap_or_default();
    let stored = match &arguments.id {
        None => registry.version(subject, &arguments.version)?,
        Some(id) => {
            let kind = if id.parse::<i32>().is_ok() { "ids" } else { "guids" };
            let path = format!("/schemas/{kind}/{}?subject={}", escape(id), escape(subject));
            Stored::new(registry.get(&path)?)?
        }
    };
    document(printer, &stored.json)?;
    printer.line(pretty(stored.content.format, &stored.content.text).trim_end())
}
