//! `chronik group`: lists, describes, configures and deletes groups of every type, shows their lag, resets their
//! offsets, and puts dead letters back.

mod alter;
mod delete;
mod describe;
mod lag;
mod list;
mod offsets;
mod queue;
mod redrive;
mod reset;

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
    /// List the groups of the cluster, with their members and lag
    List(list::Arguments),
    /// Show the state of groups, their members and settings, the queue of a share group, and the tasks and topology of
    /// a streams group
    Describe(describe::Arguments),
    /// Show the lag of groups, by partition; for share groups also what is in flight and dead
    Lag(lag::Arguments),
    /// Change the settings of a group, which need not exist yet
    Alter(alter::Arguments),
    /// Put the dead letters of a share group back into their topics; all groups that read those topics get them again
    Redrive(redrive::Arguments),
    /// Reset the offsets of a group without members; a dry run unless --execute is given
    Reset(reset::Arguments),
    /// Copy the committed offsets of a group to another one, which has no members
    CopyOffsets(offsets::Copy),
    /// Delete a group's committed offsets for topics that its members no longer read
    DeleteOffsets(offsets::Delete),
    /// Delete groups without members, and their offsets
    Delete(delete::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::List(arguments) => list::run(arguments, printer),
        Command::Describe(arguments) => describe::run(arguments, printer),
        Command::Lag(arguments) => lag::run(arguments, printer),
        Command::Alter(arguments) => alter::run(arguments, printer),
        Command::Redrive(arguments) => redrive::run(arguments, printer),
        Command::Reset(arguments) => reset::run(arguments, printer),
        Command::CopyOffsets(arguments) => offsets::copy(arguments, printer),
        Command::DeleteOffsets(arguments) => offsets::delete(arguments, printer),
        Command::Delete(arguments) => delete::run(arguments, printer),
    }
}
