//! `chronik cluster resize`: drains, removes and unregisters every node that is not in a given list, and then
//! rebalances.
//!
//! The caller lists the nodes to keep, because no timeout can distinguish a node that is gone permanently from one that
//! is being repaired. Each step starts from the state that it finds, so the command can be run again.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::balance::{is_cordoned, live_brokers};
use chronik_admin::text::time;
use chronik_admin::{Client, Wanted, facts, note, platform, quorum};
use chronik_types::NodeId;

use super::{balance, cordon, unregister, voters};
use crate::Printer;
use crate::moves::execute::{Execution, POLL_INTERVAL};

#[derive(clap::Args)]
pub struct Arguments {
    /// Ids of the brokers that the cluster is to have, separated by commas
    #[arg(long, required = true, value_name = "IDS", value_delimiter = ',')]
    keep: Vec<i32>,
    /// Ids of the controllers that stay voters; the others are removed from the quorum [default: all]
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    keep_voters: Vec<i32>,
    /// How long to wait for the listed brokers to run and, once the others are empty, for those to stop [default:
    /// they are left registered if they still run]
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    execution: Execution,
}

/// Runs `chronik cluster resize`.
///
/// # Errors
/// A listed broker is not running, there are too few of them for a partition's replicas, or a step fails.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let Arguments { keep, keep_voters, wait, execution } = arguments;
    printer.stream_documents();
    let mut client = execution.connect.client();
    if let Some(id) = wait_for(&mut client, keep, true, *wait)?.first() {
        bail!("broker {id} is not running: start it, or leave it out of --keep");
    }
    let known: Vec<i32> = client.retry(facts::brokers)?.all.keys().map(|id| id.0).collect();
    let leaving: Vec<i32> = known.into_iter().filter(|id| !keep.contains(id)).collect();
    for id in keep {
        let dirs = client.log_dirs_with(NodeId(*id), &Wanted::new()).unwrap_or_default();
        if is_cordoned(&dirs) && is_due(execution, &format!("uncordon broker {id}")) {
            cordon::lift(&mut client, *id, None, printer)?;
        }
    }
    for id in &leaving {
        note!("draining broker {id}");
        balance::drain_node(*id, &leaving, execution, printer)?;
    }
    if !keep_voters.is_empty() {
        remove_voters(&mut client, keep_voters, execution)?;
    }
    let running = wait_for(&mut client, &leaving, false, if execution.execute { *wait } else { None })?;
    for id in &leaving {
        if running.contains(id) {
            note!("broker {id} still runs: stop it once it is empty, and run this again to unregister it");
        } else if is_due(execution, &format!("unregister broker {id}")) {
            unregister::unregister_broker(&mut client, NodeId(*id), false)?;
        }
    }
    // Rebalance only once all leaving brokers have stopped. One that still runs may not be cordoned, and would get
    // replicas back.
    if running.is_empty() && (execution.execute || leaving.is_empty()) {
        balance::spread(execution, printer)?;
    }
    Ok(())
}

/// Announces a step, and returns whether to take it.
fn is_due(execution: &Execution, step: &str) -> bool {
    note!("{}{step}", if execution.execute { "" } else { "with --execute: " });
    execution.execute
}

fn remove_voters(client: &mut Client, keep: &[i32], execution: &Execution) -> Result<()> {
    let current = quorum::describe(client)?.voters;
    if let Some(id) = keep.iter().find(|id| !current.iter().any(|voter| voter.id.0 == **id)) {
        bail!(
            "node {id} is not a voter: see `chronik cluster add-voter`, or controller.quorum.auto.join.enable"
        );
    }
    for voter in current.iter().filter(|voter| !keep.contains(&voter.id.0)) {
        if is_due(execution, &format!("remove voter {}", voter.id)) {
            voters::remove_voter(client, voter.id, voter.directory)?;
        }
    }
    Ok(())
}

/// Waits for up to `limit` until all of `ids` are live, or until all are down if `is_live` is false. Returns the
/// brokers that have not reached that state.
fn wait_for(client: &mut Client, ids: &[i32], is_live: bool, limit: Option<Duration>) -> Result<Vec<i32>> {
    let deadline = platform::elapsed() + limit.unwrap_or_default();
    loop {
        let live = client.retry(live_brokers)?;
        let others: Vec<i32> = ids.iter().copied().filter(|id| live.contains(id) != is_live).collect();
        if others.is_empty() || platform::elapsed() >= deadline {
            return Ok(others);
        }
        platform::sleep(POLL_INTERVAL);
    }
}
