//! `chronik acl`: lists and changes ACLs, and explains them.

mod change;
mod list;
mod why;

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
    /// List ACLs: all of them, or those for a user or a resource
    List(list::Arguments),
    /// Add an ACL that allows or denies an operation: `chronik acl add alice read,write topic:orders`
    Add(change::Arguments),
    /// Delete an ACL; takes the same arguments as `add`
    Delete(change::Arguments),
    /// Show whether a user is authorized for an operation, which ACL decides that, and how to allow it
    Why(why::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::List(arguments) => list::run(arguments, printer),
        Command::Add(arguments) => change::add(arguments, printer),
        Command::Delete(arguments) => change::delete(arguments, printer),
        Command::Why(arguments) => why::run(arguments, printer),
    }
}
