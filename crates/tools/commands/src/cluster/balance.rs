//! `chronik cluster drain`, `rebalance` and `move`: show a reassignment plan and, with `--execute`, run it.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use chronik_admin::text::{counted, joined};
use chronik_admin::{Client, note};

use super::{cordon, disks};
use crate::Printer;
use crate::moves::execute::Execution;
use crate::moves::observe::{Observed, observe, open_brokers};
use crate::moves::plan::{self, Brokers, Move};
use crate::moves::{Plan, run};
use crate::options::partition_name::PartitionName;

#[derive(clap::Args)]
pub struct Drain {
    /// Id of the node to drain; leaderships move first, then replicas
    node: i32,
    /// Empty only this log directory, into the node's other ones
    #[arg(long, value_name = "PATH")]
    dir: Option<String>,
    #[command(flatten)]
    execution: Execution,
}

#[derive(clap::Args)]
pub struct Rebalance {
    /// Even out the log directories within each broker; no replica changes its broker
    #[arg(long)]
    disks: bool,
    #[command(flatten)]
    execution: Execution,
}

#[derive(clap::Args)]
pub struct MoveOne {
    /// The partition, such as orders-0
    partition: PartitionName,
    /// The brokers that are to hold its replicas, separated by commas; the first is the preferred leader
    #[arg(long, required = true, value_name = "BROKERS", value_delimiter = ',')]
    to: Vec<i32>,
    #[command(flatten)]
    execution: Execution,
}

pub fn drain(arguments: &Drain, printer: &mut Printer) -> Result<()> {
    match &arguments.dir {
        Some(path) => disks::drain(arguments.node, path, &arguments.execution, printer),
        None => drain_node(arguments.node, &[], &arguments.execution, printer),
    }
}

/// Moves everything off a broker, and to none of those that are `leaving` too.
pub fn drain_node(node: i32, leaving: &[i32], execution: &Execution, printer: &mut Printer) -> Result<()> {
    let mut client = execution.connect.client();
    let observed = observe(&mut client)?;
    check_known(&observed, node)?;
    let mut open = open_brokers(&mut client, &observed);
    open.rack_of.retain(|id, _| *id == node || !leaving.contains(id));
    let plan = plan_drain(node, &observed, &open)?;
    let mut is_cordoned = false;
    // Kafka's controller does not reorder a replica list that has a cordoned broker, so the leaderships go first.
    let cordon = |client: &mut Client| is_cordoned = cordon::cordon(client, node, None);
    run(execution, &mut client, printer, &observed, &plan, cordon)?;
    if !execution.execute {
        return Ok(());
    }
    // Topics created meanwhile may have replicas on the node.
    let again = observe(&mut client)?;
    let left: Vec<_> =
        again.partitions.iter().filter(|partition| partition.replicas.contains(&node)).collect();
    if !left.is_empty() {
        let leaderless = left.iter().filter(|partition| partition.leader.is_none()).count();
        bail!(
            "node {node} still has {}: {leaderless} without a leader to copy them from, and {} that were \
             added meanwhile; run this again once the brokers of those without a leader are back",
            counted(left.len(), "partition"),
            left.len() - leaderless
        );
    }
    printer.line(if is_cordoned {
        format!(
            "node {node} is empty and cordoned; `chronik cluster uncordon {node}` lets it take replicas again"
        )
    } else {
        format!("node {node} is empty; stop it before new topics are placed on it")
    })?;
    Ok(())
}

fn check_known(observed: &Observed, node: i32) -> Result<()> {
    if !observed.known.contains(&node) {
        bail!("there is no broker {node}; the brokers are {}", joined(&observed.known, ", "));
    }
    Ok(())
}

pub fn move_one(arguments: &MoveOne, printer: &mut Printer) -> Result<()> {
    let MoveOne { partition, to, execution } = arguments;
    let mut client = execution.connect.client();
    let observed = observe(&mut client)?;
    let name = partition.clone();
    let Some(placed) = observed.partitions.iter().find(|placed| placed.name == name) else {
        bail!("there is no partition {partition}; see `chronik topic describe {}`", partition.topic);
    };
    for (at, id) in to.iter().enumerate() {
        check_known(&observed, *id)?;
        if to[..at].contains(id) {
            bail!("--to names broker {id} twice");
        }
        if !placed.replicas.contains(id) && !observed.brokers.is_live(*id) {
            bail!("broker {id} is down, so nothing can be copied to it");
        }
    }
    if to.len() != placed.replicas.len() {
        note!("note: the replication factor changes from {} to {}", placed.replicas.len(), to.len());
    }
    let one = Move { name: name.clone(), from: placed.replicas.clone(), to: to.clone() };
    let moves = Vec::from_iter((one.from != one.to).then_some(one));
    let plan = Plan::of_some(&observed, [name].into(), moves, execution)?;
    let is_done = run(execution, &mut client, printer, &observed, &plan, |_| ())?;
    if execution.execute && !is_done {
        bail!("{partition} is not yet on the brokers that were asked for, or not led by the first");
    }
    Ok(())
}

fn plan_drain(node: i32, observed: &Observed, brokers: &Brokers) -> Result<Plan> {
    let partitions = &observed.partitions;
    let is_cordoned = |id: &i32| observed.brokers.is_live(*id) && !brokers.is_live(*id);
    let mut hand_over = plan::hand_over(node, brokers, partitions);
    hand_over.retain(|one| !one.to.iter().any(is_cordoned));
    let mut after = partitions.clone();
    let targets: BTreeMap<&PartitionName, &Vec<i32>> =
        hand_over.iter().map(|one| (&one.name, &one.to)).collect();
    for partition in &mut after {
        if let Some(target) = targets.get(&partition.name) {
            partition.replicas.clone_from(target);
        }
    }
    let moves = plan::drain(node, brokers, &after).map_err(|reason| anyhow::anyhow!(reason))?;
    Ok(Plan::new(observed, hand_over, moves))
}

pub fn rebalance(arguments: &Rebalance, printer: &mut Printer) -> Result<()> {
    if arguments.disks {
        return disks::rebalance(&arguments.execution, printer);
    }
    spread(&arguments.execution, printer)
}

/// Spreads replicas and leaderships evenly over the live brokers that are not cordoned.
pub fn spread(execution: &Execution, printer: &mut Printer) -> Result<()> {
    let mut client = execution.connect.client();
    let observed = observe(&mut client)?;
    let open = open_brokers(&mut client, &observed);
    for id in observed.brokers.rack_of.keys().filter(|id| !open.is_live(**id)) {
        note!(
            "left out: node {id}, which is cordoned; `chronik cluster uncordon {id}` lets it take replicas"
        );
    }
    let planned = plan::rebalance(&open, &observed.partitions);
    let (moves, hand_over) = planned.into_iter().partition(|one| one.added().next().is_some());
    let plan = Plan::new(&observed, hand_over, moves);
    let is_done = run(execution, &mut client, printer, &observed, &plan, |_| ())?;
    if is_done {
        printer.line("replicas and leaderships are spread evenly")?;
    }
    Ok(())
}
