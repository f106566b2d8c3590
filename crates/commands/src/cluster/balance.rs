//! `chronik cluster drain`, `rebalance` and `move`: show a reassignment plan and, with `--execute`, run it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use chronik_admin::text::{counted, joined};
use chronik_admin::view::{Cell, View};
use chronik_admin::{Client, note};
use serde_json::json;

use super::execute::{self, Execution};
use super::observe::{Observed, observe};
use super::plan::{self, Brokers, Move, Placed};
use super::{cordon, disks, throttle};
use crate::Printer;
use crate::options::partition_name::PartitionName;
use crate::output::print::headings;
use crate::terminal::interrupt;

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

/// A plan's steps: leader changes that copy no data, moves that copy data, and reassignments already in progress.
struct Plan {
    hand_over: Vec<Move>,
    moves: Vec<Move>,
    in_progress: BTreeSet<PartitionName>,
    /// Moves that are skipped because the partition has no leader to copy from.
    left_out: Vec<Move>,
    /// Set if the plan is for one partition. The leaders of others are then left as they are.
    only: Option<PartitionName>,
}

impl Plan {
    fn new(observed: &Observed, hand_over: Vec<Move>, moves: Vec<Move>) -> Plan {
        let names = |is_so: fn(&Placed) -> bool| {
            let found = observed.partitions.iter().filter(|partition| is_so(partition));
            found.map(|partition| partition.name.clone()).collect::<BTreeSet<PartitionName>>()
        };
        let leaderless = names(|partition| partition.leader.is_none());
        let (left_out, moves) = moves.into_iter().partition(|one| leaderless.contains(&one.name));
        Plan { hand_over, moves, in_progress: names(|partition| partition.is_moving), left_out, only: None }
    }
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
    let mut plan = Plan::new(&observed, Vec::new(), Vec::from_iter((one.from != one.to).then_some(one)));
    if execution.throttle.is_some() && plan.in_progress.iter().any(|other| *other != name) {
        bail!(
            "other partitions are being moved, and the end of this move would lift their throttle: wait for them"
        );
    }
    plan.in_progress.retain(|other| *other == name);
    plan.only = Some(name);
    let is_done = run(execution, &mut client, printer, &observed, &plan, |_| ())?;
    if execution.execute && !is_done {
        bail!("{partition} is not yet on the brokers that were asked for, or not led by the first");
    }
    Ok(())
}

/// Returns the live brokers that are not cordoned.
fn open_brokers(client: &mut Client, observed: &Observed) -> Brokers {
    let mut open = observed.brokers.clone();
    open.rack_of.retain(|id, _| !cordon::is_cordoned(client, *id));
    open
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

/// Shows the plan, and executes it if requested. Returns whether it was completed: false for a dry run, if a leaderless
/// partition was left out, or if a preferred leader could not be elected. `before_copying` is called once the
/// leaderships are handed over.
fn run(
    execution: &Execution,
    client: &mut Client,
    printer: &mut Printer,
    observed: &Observed,
    plan: &Plan,
    before_copying: impl FnOnce(&mut Client),
) -> Result<bool> {
    show(plan, execution.execute, printer)?;
    printer.flush()?;
    if !execution.execute {
        return Ok(false);
    }
    let interrupted = interrupt::watch()?;
    execute::hand_over(client, &plan.hand_over)?;
    before_copying(client);
    match execution.throttle {
        Some(rate) => throttle::limit(client, observed, &plan.moves, rate)?,
        None if plan.only.is_some() => {}
        // Remove any throttle that an interrupted run left behind.
        None => throttle::lift(client, observed)?,
    }
    let at_once = usize::from(execution.at_once);
    let carried_out = execute::run_moves(client, &plan.moves, &plan.in_progress, at_once, &interrupted);
    // Fetch the state again, since topics may have been created or deleted meanwhile.
    let after = carried_out.and_then(|()| {
        let after = observe(client)?;
        if execution.throttle.is_some() {
            throttle::lift(client, &after)?;
        }
        Ok(after)
    });
    if after.is_err() {
        note!("{}", leftovers_message(execution.throttle));
    }
    // Elect preferred leaders for all partitions that need it, not only the moved ones: an earlier run may have been
    // interrupted before this step.
    let partitions = after?.partitions;
    let moved: BTreeSet<&PartitionName> = plan.moves.iter().map(|one| &one.name).collect();
    let to_elect = partitions.iter().filter(|partition| {
        partition.leader != partition.replicas.first().copied() || moved.contains(&partition.name)
    });
    let to_elect = to_elect.filter(|partition| plan.only.as_ref().is_none_or(|only| *only == partition.name));
    let unable = execute::elect(client, to_elect.map(|partition| &partition.name))?;
    if let Some(name) = unable.first() {
        note!(
            "left out: {}, such as {name}, not led by the preferred leader, which is down or not in sync; run this \
             again when it is",
            counted(unable.len(), "partition")
        );
    }
    Ok(unable.is_empty() && plan.left_out.is_empty())
}

/// Returns a message about the reassignments and the throttle that an aborted run leaves in the cluster.
fn leftovers_message(throttle: Option<u64>) -> String {
    let go_on = "moves in progress continue by themselves; run this again for the rest";
    let Some(rate) = throttle else { return go_on.to_owned() };
    format!(
        "{go_on}. The limit of {rate} bytes per second stays until a run with --throttle ends, or one without it starts"
    )
}

fn show(plan: &Plan, executes: bool, printer: &mut Printer) -> Result<()> {
    let added: usize = plan.moves.iter().map(|one| one.added().count()).sum();
    let hand_over = view_of(&plan.hand_over, "hand over");
    let moves = view_of(&plan.moves, "move");
    printer.document(&json!({
        "executes": executes,
        "handOver": hand_over,
        "moves": moves,
        "replicasToCopy": added,
        "underWay": plan.in_progress.len(),
        "withoutLeader": view_of(&plan.left_out, ""),
    }))?;
    if hand_over.len + moves.len > 0 {
        printer.table(&headings(&moves), [hand_over.lines(), moves.lines()].concat())?;
    }
    printer.line(format!(
        "{} to hand over, {} to move (new replicas: {added}), {} already in progress",
        counted(plan.hand_over.len(), "leadership"),
        counted(plan.moves.len(), "partition"),
        plan.in_progress.len(),
    ))?;
    if let Some(Move { name, .. }) = plan.left_out.first() {
        printer.line(format!(
            "left out: {}, such as {name}, without a leader to copy from",
            counted(plan.left_out.len(), "partition")
        ))?;
    }
    if !(executes || plan.hand_over.is_empty() && plan.moves.is_empty()) {
        printer.line("nothing was changed; use --execute to do it")?;
    }
    Ok(())
}

fn view_of<'a>(moves: &'a [Move], step: &'a str) -> View<'a, Move> {
    View::of(moves)
        .json("topic", |one| &one.name.topic)
        .json("partition", |one| one.name.index)
        .column("Partition", Cell::Text, |one| one.name.to_string())
        .field("from", "Replicas", Cell::Nodes, |one| &one.from)
        .field("to", "Target", Cell::Nodes, |one| &one.to)
        .column("Step", Cell::Text, move |_| step)
}
