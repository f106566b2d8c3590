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
use clap::Subcommand;

use crate::Printer;
use crate::options::connect::Connect;
use crate::options::registry::Location;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List the subjects with their latest versions
    List(list::Arguments),
    /// Print a schema, by its subject or its id
    Get(get::Arguments),
    /// Register a schema in a subject
    Register(register::Arguments),
    /// Test a schema against its subject and a topic's recent records, without registering it; exit code 0 if it passes
    Check(check::Arguments),
    /// Show the differences between two versions, and who can read what
    Diff(diff::Arguments),
    /// Show or change the compatibility level
    Config(config::Arguments),
    /// Show which schemas the records of a topic name
    Usage(usage::Arguments),
    /// Delete a subject or a version, unless records of its topic still need it
    Delete(delete::Arguments),
    /// Print all schemas with their ids, and their settings, for `schema import`
    Export(export::Arguments),
    /// Register exported schemas under their ids
    Import(import::Arguments),
    /// Check the registry and its topic for problems; exit code 0 if there are none
    Doctor(doctor::Arguments),
}

/// The registry, and the cluster whose topics use it.
#[derive(clap::Args)]
struct Target {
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
    printer.line(format!("{json:#}"))
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::List(arguments) => list::run(arguments, printer),
        Command::Get(arguments) => get::run(arguments, printer),
        Command::Register(arguments) => register::run(arguments, printer),
        Command::Check(arguments) => check::run(arguments, printer),
        Command::Diff(arguments) => diff::run(arguments, printer),
        Command::Config(arguments) => config::run(arguments, printer),
        Command::Usage(arguments) => usage::run(arguments, printer),
        Command::Delete(arguments) => delete::run(arguments, printer),
        Command::Export(arguments) => export::run(arguments, printer),
        Command::Import(arguments) => import::run(arguments, printer),
        Command::Doctor(arguments) => doctor::run(arguments, printer),
    }
}
