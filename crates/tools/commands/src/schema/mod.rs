//! `chronik schema`: the schema registry. The commands use its REST API, so they work with Confluent's too.

mod check;
mod config;
mod delete;
mod diff;
mod doctor;
mod export;
mod get;
mod import;
mod list;
mod register;
mod usage;

use anyhow::Result;
use chronik_admin::schemas::Registry;
use chronik_schema::Json;

use crate::Printer;
use crate::options::connect::Connect;
use crate::options::registry::Location;

crate::subcommands! {
    shared: Target;
    /// List the subjects with their latest versions
    List(list::Arguments) => list::run,
    /// Print a schema, by its subject or its id
    Get(get::Arguments) => get::run,
    /// Register a schema in a subject
    Register(register::Arguments) => register::run,
    /// Test a schema against its subject and a topic's recent records, without registering it; exit code 0 if it passes
    Check(check::Arguments) => check::run,
    /// Show the differences between two versions, and who can read what
    Diff(diff::Arguments) => diff::run,
    /// Show or change the compatibility level
    Config(config::Arguments) => config::run,
    /// Show which schemas the records of a topic name
    Usage(usage::Arguments) => usage::run,
    /// Delete a subject or a version, unless records of its topic still need it
    Delete(delete::Arguments) => delete::run,
    /// Print all schemas with their ids, and their settings, for `schema import`
    Export(export::Arguments) => export::run,
    /// Register exported schemas under their ids
    Import(import::Arguments) => import::run,
    /// Check the registry and its topic for problems; exit code 0 if there are none
    Doctor(doctor::Arguments) => doctor::run,
}

/// The registry, and the cluster whose topics use it.
#[derive(clap::Args)]
pub struct Target {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    connect: Connect,
}

impl Target {
    fn open(&self) -> Result<Registry> {
        self.location.open(&self.connect)
    }
}

/// Prints a command's result in JSON mode, with the order of members and the numbers as the registry has them.
fn document(printer: &mut Printer, json: &Json) -> Result<()> {
    if printer.is_json() { printer.write_line(&format!("{json:#}")) } else { Ok(()) }
}
