//! `chronik metadata`: inspects the metadata log of a running cluster or of a data directory.

mod dump;

use anyhow::Result;
use clap::Subcommand;

use crate::Printer;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print the records of the metadata log as JSON, as Kafka's tools do
    Dump(dump::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::Dump(arguments) => dump::run(arguments, printer),
    }
}
