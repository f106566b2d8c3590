//! `chronik schema register`.

use anyhow::Result;

use super::{Target, document};
use crate::Printer;
use crate::options::registry::{SchemaFile, register};

#[derive(clap::Args)]
pub struct Arguments {
    /// The subject; serializers use TOPIC-value and TOPIC-key
    subject: String,
    #[command(flatten)]
    schema: SchemaFile,
    /// Store the schema in its normalized form
    #[arg(long)]
    normalize: bool,
}

pub fn run(arguments: &Arguments, target: &Target, printer: &mut Printer) -> Result<()> {
    let content = arguments.schema.read()?;
    let stored = register(&mut target.open()?, &arguments.subject, &content, arguments.normalize)?;
    document(printer, &stored.json)?;
    printer.line(format!(
        "the schema is version {} of {}, with id {}",
        stored.version, stored.subject, stored.id
    ))
}
