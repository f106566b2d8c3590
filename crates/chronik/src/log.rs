//! `chronik log`: works on the files of a data directory, without a broker.

use anyhow::Result;
use chronik_commands::{Printer, log_dump};
use clap::Subcommand;

use crate::replay;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Print and check the content of segments, indexes, snapshots and checkpoints
    Dump(log_dump::Arguments),
    /// Replay the journal of a crashed node into its logs, so that Apache Kafka can start on its directories
    Replay(chronik_loader::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::Dump(arguments) => log_dump::run(arguments, printer),
        Command::Replay(configuration) => replay::run(configuration, printer),
    }
}
