//! `chronik transaction`: lists transactions, shows which ones block consumers, and aborts those that their producer
//! does not finish.

mod abort;
mod why;

use anyhow::Result;
use chronik_admin::text::time;
use chronik_admin::transactions::{self, ONGOING, TransactionState, partitions};
use chronik_admin::{facts, view};
use chronik_types::Millis;
use serde_json::json;

use crate::Printer;
use crate::options::connect::Connect;

crate::subcommands! {
    shared: Connect;
    /// List transactional ids and the state of their transactions
    List(Filter) => list,
    /// Show a transaction: when it was opened, its timeout, and the partitions that it has written to
    Describe(One) => describe,
    /// Abort an open transaction: read_committed consumers skip its records, and its producer is fenced
    Abort(abort::Arguments) => abort::run,
    /// Explain why consumers with isolation.level=read_committed wait: open and hanging transactions, and how to end
    /// them
    Why(why::Arguments) => why::run,
}

#[derive(clap::Args)]
pub struct Filter {
    /// Only open transactions
    #[arg(long)]
    open: bool,
}

#[derive(clap::Args)]
pub struct One {
    /// The producer's transactional.id
    id: String,
}

fn list(arguments: &Filter, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let mut client = connect.client();
    let brokers = client.reachable_brokers("transactions")?;
    let mut all = client.retry(|client| transactions::list_at(client, &brokers))?;
    client.note_missing_coordinators("__transaction_state", "transactions");
    all.retain(|listed| !arguments.open || listed.state == ONGOING);
    printer.list(
        &view::cluster::transactions(&all),
        &facts::if_empty(&mut client, "transactions", "no transactions"),
    )
}

/// Returns the formatted start time of the open transaction, if there is one.
fn open_since(state: &TransactionState) -> Option<String> {
    let began = Some(state.transaction_start_time_ms).filter(|began| *began >= 0)?;
    Some(time::format(Millis(began)))
}

fn describe(arguments: &One, connect: &Connect, printer: &mut Printer) -> Result<()> {
    let state = transactions::describe(&mut connect.client(), &arguments.id)?;
    let open = open_since(&state);
    let partitions = partitions(&state);
    printer.document(&json!({
        "transactionalId": arguments.id,
        "state": state.transaction_state.to_string(),
        "producerId": state.producer_id.0,
        "producerEpoch": state.producer_epoch.0,
        "timeoutMs": state.transaction_timeout_ms,
        "openSince": open,
        "partitions": partitions,
    }))?;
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
