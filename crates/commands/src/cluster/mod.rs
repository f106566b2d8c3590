//! `chronik cluster`: its nodes, its voters, the history of partitions, and moving partitions between nodes.

mod balance;
mod can_stop;
mod cordon;
mod disks;
mod execute;
mod features;
mod observe;
mod plan;
mod resize;
mod status;
mod throttle;
mod unregister;
mod voters;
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
    /// Show nodes, quorum and partitions, and any problems with them; exit code 1 if there are any
    Status(status::Arguments),
    /// Check whether a node can be stopped without an outage; exit code 1 if not, with what to wait for
    CanStop(can_stop::Arguments),
    /// Promote a controller from observer to voter
    AddVoter(voters::Add),
    /// Remove a voter from the quorum; the node may continue as an observer
    RemoveVoter(voters::Remove),
    /// Cordon a node or one of its disks and move everything off it, before long maintenance or decommissioning
    Drain(balance::Drain),
    /// Let a drained node or disk take new replicas again
    Uncordon(cordon::Uncordon),
    /// Spread replicas and leaderships evenly over the nodes, or over each node's disks, with as few moves as possible
    Rebalance(balance::Rebalance),
    /// Make the listed nodes the whole cluster: drain, remove and unregister the others, and rebalance
    Resize(resize::Arguments),
    /// Move one partition to other brokers, or change its preferred leader
    Move(balance::MoveOne),
    /// Unregister a broker or a controller that will not come back
    Unregister(unregister::Arguments),
    /// Show the levels of the cluster's features, such as metadata.version, and change them after an upgrade
    Features(features::Arguments),
    /// Show which node leads a partition, since when, and why
    Why(why::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::Status(arguments) => status::run(arguments, printer),
        Command::CanStop(arguments) => can_stop::run(arguments, printer),
        Command::Resize(arguments) => resize::run(arguments, printer),
        Command::AddVoter(arguments) => voters::add(arguments, printer),
        Command::RemoveVoter(arguments) => voters::remove(arguments, printer),
        Command::Drain(arguments) => balance::drain(arguments, printer),
        Command::Uncordon(arguments) => cordon::uncordon(arguments, printer),
        Command::Rebalance(arguments) => balance::rebalance(arguments, printer),
        Command::Move(arguments) => balance::move_one(arguments, printer),
        Command::Unregister(arguments) => unregister::run(arguments, printer),
        Command::Features(arguments) => features::run(arguments, printer),
        Command::Why(arguments) => why::run(arguments, printer),
    }
}
