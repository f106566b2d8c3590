//! `chronik config`: shows and changes the configs of running brokers, and checks and explains config files.

mod brokers;
pub mod check;
mod explain;

use anyhow::Result;
use chronik_config::{Key, Scope, Support, keys, reference_page, valid_values};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::Printer;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show the settings of one broker or of all brokers, and where each was set
    Describe(brokers::Describe),
    /// Change settings of running brokers; the changes survive restarts
    Set(brokers::Set),
    /// Check whether a node can start with a file, and list the settings that Chronik refuses, ignores or
    /// treats differently
    Check(check::Arguments),
    /// Explain a key: what it means, its default and its valid values
    Explain(explain::Arguments),
    /// Print every key with type, default and meaning, as Markdown or JSON
    Reference,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::Describe(arguments) => brokers::describe(arguments, printer),
        Command::Set(arguments) => brokers::set(arguments, printer),
        Command::Check(arguments) => check::run(arguments, printer),
        Command::Explain(arguments) => explain::run(arguments, printer),
        Command::Reference if printer.is_json() => printer.document(&reference()),
        Command::Reference => printer.bytes(reference_page().as_bytes()),
    }
}

fn reference() -> Vec<Value> {
    let scopes = [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics];
    scopes.into_iter().flat_map(keys).map(row).collect()
}

fn row(key: &Key) -> Value {
    json!({
        "scope": key.scope.word(),
        "name": key.name,
        "type": key.kind.name().to_lowercase(),
        "default": key.default,
        "valid": valid_values(key.valid),
        "dynamic": key.is_dynamic(),
        "update_mode": key.update.name(),
        "internal": key.internal,
        "acts": key.support == Support::Acts,
        "doc": key.doc,
    })
}
