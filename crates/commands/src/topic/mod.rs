//! `chronik topic`: create, list, describe, alter, trim and delete topics.

mod alter;
mod create;
mod delete;
mod describe;
mod list;
mod trim;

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
    /// Create topics
    Create(create::Arguments),
    /// List the topics of the cluster
    List(list::Arguments),
    /// Show partitions, offsets and configuration of topics
    Describe(describe::Arguments),
    /// Change the settings of a topic, or add partitions
    Alter(alter::Arguments),
    /// Delete the oldest records of a topic, or all of them; a dry run unless --execute is given
    Trim(trim::Arguments),
    /// Delete topics and all their records
    Delete(delete::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::Create(arguments) => create::run(arguments, printer),
        Command::List(arguments) => list::run(arguments, printer),
        Command::Describe(arguments) => describe::run(arguments, printer),
        Command::Alter(arguments) => alter::run(arguments, printer),
        Command::Trim(arguments) => trim::run(arguments, printer),
        Command::Delete(arguments) => delete::run(arguments, printer),
    }
}
