//! `chronik tier`: commands for tiered storage.

mod cat;
mod catalog;
mod kafka_config;
mod rebuild;
mod recall;
mod restore;
mod source;
mod status;
mod verify;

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
    /// Show how much of each tiered topic is local, remote and waiting for upload, and each broker's requests
    Status(status::Arguments),
    /// Compare the bucket with the cluster's catalog: holes; missing, damaged, unlisted and foreign objects
    Verify(verify::Arguments),
    /// Enter the bucket's segments that the cluster's catalog has lost, or that have replaced restored ones
    Rebuild(rebuild::Arguments),
    /// Print a topic's records from the bucket, without a cluster
    Cat(cat::Arguments),
    /// Give a cluster the topics, schemas and groups' offsets of another from its bucket, or follow them read-only
    Restore(restore::Arguments),
    /// Copy a topic's remote records back to the disks of all its replicas
    Recall(recall::Arguments),
    /// Print the lines of server.properties with which Kafka and Aiven's plugin use the same store
    KafkaConfig(kafka_config::Arguments),
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::Status(arguments) => status::run(arguments, printer),
        Command::Verify(arguments) => verify::run(arguments, printer),
        Command::Rebuild(arguments) => rebuild::run(arguments, printer),
        Command::Cat(arguments) => cat::run(arguments, printer),
        Command::Restore(arguments) => restore::run(arguments, printer),
        Command::Recall(arguments) => recall::run(arguments, printer),
        Command::KafkaConfig(arguments) => kafka_config::run(arguments, printer),
    }
}
