//! `chronik transaction`: lists transactions, shows which ones block consumers, and aborts those that their producer
//! does not finish.

mod abort;
mod open;
mod why;

use anyhow::Result;
use chronik_admin::admin::transactions::{self, Listed, ONGOING, TransactionState, partitions};
use chronik_admin::text::time;
use chronik_types::Millis;
use clap::Subcommand;
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List transactional ids and the state of their transactions
    List(List),
    /// Show a transaction: when it was opened, its timeout, and the partitions that it has written to
    Describe(One),
    /// Abort an open transaction: read_committed consumers skip its records, and its producer is fenced
    Abort(abort::Arguments),
    /// Explain why consumers with isolation.level=read_committed wait: open and hanging transactions, and how to end
    /// them
    Why(why::Arguments),
}

#[derive(clap::Args)]
pub struct List {
    /// Only open transactions
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    connect: Connect,
}

#[derive(clap::Args)]
pub struct One {
    /// The producer's transactional.id
    id: String,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    match &arguments.command {
        Command::List(arguments) => list(arguments, printer),
        Command::Describe(arguments) => describe(arguments, printer),
        Command::Abort(arguments) => abort::run(arguments, printer),
        Command::Why(arguments) => why::run(arguments, printer),
    }
}

fn list(arguments: &List, printer: &mut Printer) -> Result<()> {
    let mut all = arguments.connect.client().retry(transactions::list)?;
    all.retain(|listed| !arguments.open || listed.state == ONGOING);
    if printer.is_json() {
        let json = |listed: &Listed| {
            json!({
                "transactionalId": listed.id, "state": listed.state, "producerId": listed.producer,
                "coordinator": listed.coordinator.0,
            })
        };
        return printer.document(&all.iter().map(json).collect::<Vec<_>>());
    }
    if all.is_empty() {
        return printer.line("no transactions");
    }
    let row = |listed: Listed| {
        vec![listed.id, listed.state, listed.producer.to_string(), listed.coordinator.to_string()]
    };
    printer.table(
        &["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "COORDINATOR"],
        all.into_iter().map(row).collect(),
    )
}

/// Returns the formatted start time of the open transaction, if there is one.
fn open_since(state: &TransactionState) -> Option<String> {
    let began = Some(state.transaction_start_time_ms).filter(|began| *began >= 0)?;
    Some(time::format(Millis(began)))
}

fn describe(arguments: &One, printer: &mut Printer) -> Result<()> {
    let state = transactions::describe(&mut arguments.connect.client(), &arguments.id)?;
    let (open, partitions) = (open_since(&state), partitions(&state));
    if printer.is_json() {
        return printer.document(&json!({
            "transactionalId": arguments.id,
            "state": state.transaction_state.to_string(),
            "producerId": state.producer_id.0,
            "producerEpoch": state.producer_epoch.0,
            "timeoutMs": state.transaction_timeout_ms,
            "openSince": open,
            "partitions": partitions,
        }));
    }
    printer.line(format!("{}: {}", arguments.id, &*state.transaction_state))?;
    printer.line(format!("producer {}, epoch {}", state.producer_id.0, state.producer_epoch))?;
    if let Some(open) = open {
        let timeout = f64::from(state.transaction_timeout_ms) / 1000.0;
        printer.line(format!("open since {open}; it is aborted after {timeout:.1} s"))?;
    }
    if partitions.is_empty() {
        Ok(())
    } else {
        printer.line(format!("has written to {}", partitions.join(", ")))
    }
}
