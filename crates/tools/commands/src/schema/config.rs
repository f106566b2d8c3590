//! `chronik schema config`.

use anyhow::Result;
use chronik_admin::schemas::escape;
use chronik_schema::Json;

use super::{Target, document};
use crate::Printer;
use crate::options::registry::configure;

#[derive(clap::Args)]
pub struct Arguments {
    /// A subject, or a context as :.NAME: [default: the default context]
    subject: Option<String>,
    /// Set the level: NONE, BACKWARD, FORWARD or FULL, the last three also with _TRANSITIVE
    #[arg(long, value_name = "LEVEL")]
    compatibility: Option<String>,
    /// Whether to refuse all compatible changes that alter values, or none [default: only a new scale or time unit]
    #[arg(long, value_name = "true|false")]
    strict: Option<bool>,
}

pub fn run(arguments: &Arguments, target: &Target, printer: &mut Printer) -> Result<()> {
    let mut registry = target.open()?;
    let path = arguments
        .subject
        .as_ref()
        .map_or_else(|| "/config".to_owned(), |subject| format!("/config/{}", escape(subject)));
    if arguments.compatibility.is_some() || arguments.strict.is_some() {
        configure(&mut registry, &path, arguments.compatibility.as_deref(), arguments.strict)?;
    }
    let config = registry.get(&format!("{path}?defaultToGlobal=true"))?;
    document(printer, &config)?;
    let row = |(key, value): (&String, &Json)| {
        vec![key.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned)]
    };
    printer.table(&["KEY", "VALUE"], config.as_object().into_iter().flatten().map(row).collect())
}
