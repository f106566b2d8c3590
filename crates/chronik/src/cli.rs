//! The command line: lists the commands, runs one, and turns its error into a message and an exit code.

use std::process::ExitCode;

use anyhow::Result;
use chronik_admin::text::format_error;
use chronik_commands::output::print::{self, Output};
use chronik_commands::{
    Printer, acl, apply, cluster, completions, config, consume, debug, doctor, group, health, metadata,
    produce, quota, recover, schema, strimzi, tier, top, topic, transaction, user,
};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::{adopt, dev, examples, format, log, start};

/// Apache Kafka, node for node, in one small binary.
#[derive(Parser)]
#[command(name = "chronik", version, arg_required_else_help = true)]
struct Cli {
    /// Output format
    #[arg(long, short, global = true, value_enum, default_value_t = Output::Text)]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node; without configuration, a broker on localhost:9092 with its data in ./chronik-data
    Start(start::Arguments),
    /// Run a whole cluster in one process, for development and tests; its data is deleted when it stops
    Dev(dev::Arguments),
    /// Check whether Chronik can replace a Kafka node, and show the commands to migrate and to roll back; changes
    /// nothing
    Adopt(adopt::Arguments),
    /// Format the data directories of a node, as kafka-storage.sh format does
    Format(format::Arguments),
    /// Print a new random id, for a cluster or a directory
    RandomUuid,
    /// Create, list, describe, alter and delete topics
    Topic(topic::Arguments),
    /// Create and change topics, users and ACLs until they are as a file declares them
    Apply(apply::Arguments),
    /// Write lines from stdin or a file to a topic
    Produce(produce::Arguments),
    /// Read records of a topic and print them
    Consume(consume::Arguments),
    /// List, register, check, compare, export and import the schemas of the registry
    Schema(schema::Arguments),
    /// List, describe, configure, reset and delete consumer, share and streams groups; show their lag; put dead
    /// letters back
    Group(group::Arguments),
    /// Show the cluster's nodes and quorum, change voters, move replicas, and explain the state of a
    /// partition
    Cluster(cluster::Arguments),
    /// List, describe and abort transactions, and explain which ones block consumers
    Transaction(transaction::Arguments),
    /// Tiered storage: show its state, verify and read the bucket, restore a cluster from it, and recall topics
    Tier(tier::Arguments),
    /// List, add and delete ACLs, and explain why an operation is allowed or denied
    Acl(acl::Arguments),
    /// Show live write and read rates and the lag of each topic; q quits
    Top(top::Arguments),
    /// Check whether a node serves requests; exit code 0 if it does
    Health(health::Arguments),
    /// Check this machine, a configuration and the cluster for problems, and say how to fix them; exit code 0
    /// if there are none
    Doctor(doctor::Arguments),
    /// Collect what a bug report needs
    Debug(debug::Arguments),
    /// Inspect the cluster's metadata log
    Metadata(metadata::Arguments),
    /// Inspect the files of a data directory or replay its journal, without a broker
    Log(log::Arguments),
    /// Show records that were truncated because the leader did not have them; print them, write them to a
    /// topic, or delete them
    Recover(recover::Arguments),
    /// Add, list and delete SCRAM users
    User(user::Arguments),
    /// List, set and delete quotas of users, clients and addresses
    Quota(quota::Arguments),
    /// Show and change the settings of brokers, check a configuration file, and explain a key
    Config(config::Arguments),
    /// Print a completion script for a shell
    Completions(completions::Arguments),
    /// Act as one of the scripts that Strimzi's operator runs
    #[command(hide = true)]
    Strimzi(strimzi::Arguments),
}

/// Returns the description of the command line, with the examples.
pub fn command() -> clap::Command {
    examples::attach(Cli::command())
}

/// Parses the command line, runs the command, and prints any error.
pub fn main() -> ExitCode {
    completions::answer(command);
    let cli = match Cli::from_arg_matches(&command().get_matches()) {
        Ok(cli) => cli,
        Err(error) => error.exit(),
    };
    let output = cli.output;
    match run(cli) {
        Ok(code) => code,
        // The reader closed our stdout, as in `chronik consume ... | head`. That is not a failure.
        Err(error) if print::is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            let text = format_error(&error);
            match output {
                Output::Text => eprintln!("error: {}", print::printable_lines(&text)),
                Output::Json => {
                    eprintln!("{}", print::printable(&serde_json::json!({ "error": text }).to_string()));
                }
            }
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli) -> Result<ExitCode> {
    if matches!(cli.command, Command::Start(_) | Command::Dev(_)) {
        chronik_server::prepare_descriptors();
    }
    // These commands log from many threads while they run, so no `Printer` may hold the stdout lock.
    match &cli.command {
        Command::Start(arguments) => {
            return start::run(arguments, cli.output).map(|()| ExitCode::SUCCESS);
        }
        Command::Dev(arguments) => return dev::run(arguments, cli.output),
        _ => {}
    }
    let mut printer = Printer::stdout(cli.output);
    match cli.command {
        Command::Start(_) | Command::Dev(_) => {}
        Command::Adopt(arguments) => adopt::run(&arguments, &mut printer)?,
        Command::Format(arguments) => format::run(&arguments, &mut printer)?,
        Command::RandomUuid => format::random_uuid(&mut printer)?,
        Command::Topic(arguments) => topic::run(&arguments, &mut printer)?,
        Command::Apply(arguments) => apply::run(&arguments, &mut printer)?,
        Command::Debug(arguments) => debug::run(&arguments, &mut printer)?,
        Command::Strimzi(arguments) => strimzi::run(&arguments)?,
        Command::Produce(arguments) => produce::run(&arguments, &mut printer)?,
        Command::Consume(arguments) => consume::run(&arguments, &mut printer)?,
        Command::Schema(arguments) => schema::run(&arguments, &mut printer)?,
        Command::Group(arguments) => group::run(&arguments, &mut printer)?,
        Command::Cluster(arguments) => cluster::run(&arguments, &mut printer)?,
        Command::Tier(arguments) => tier::run(&arguments, &mut printer)?,
        Command::Transaction(arguments) => transaction::run(&arguments, &mut printer)?,
        Command::Acl(arguments) => acl::run(&arguments, &mut printer)?,
        Command::Top(arguments) => top::run(&arguments, &mut printer)?,
        Command::Health(arguments) => health::run(&arguments, &mut printer)?,
        Command::Doctor(arguments) => doctor::run(&arguments, &mut printer)?,
        Command::Metadata(arguments) => metadata::run(&arguments, &mut printer)?,
        Command::Log(arguments) => log::run(&arguments, &mut printer)?,
        Command::Recover(arguments) => recover::run(&arguments, &mut printer)?,
        Command::User(arguments) => user::run(&arguments, &mut printer)?,
        Command::Quota(arguments) => quota::run(&arguments, &mut printer)?,
        Command::Config(arguments) => config::run(&arguments, &mut printer)?,
        Command::Completions(arguments) => completions::run(&arguments, &mut printer)?,
    }
    printer.flush()?;
    Ok(ExitCode::SUCCESS)
}
