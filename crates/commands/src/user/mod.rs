//! `chronik user`: SCRAM users.

mod add;
mod delete;
mod list;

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
    /// Add a user, or change a user's password
    Add(add::Arguments),
    /// List the users and their SCRAM mechanisms
    List(list::Arguments),
    /// Delete users' credentials; sessions that are open continue until they end
    Delete(delete::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::Add(arguments) => add::run(arguments, printer),
        Command::List(arguments) => list::run(arguments, printer),
        Command::Delete(arguments) => delete::run(arguments, printer),
    }
}
