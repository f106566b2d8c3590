//! Reassignments, for the commands that move replicas: observe the cluster, plan, show the plan, and carry it out.

pub mod execute;
pub mod observe;
pub mod plan;
mod throttle;

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use chronik_admin::text::counted;
use chronik_admin::view::{Cell, View};
use chronik_admin::{Client, note};
use serde_json::json;

use crate::Printer;
use crate::options::partition_name::PartitionName;
use crate::output::print::headings;
use crate::terminal::interrupt;
use execute::Execution;
use observe::{Observed, observe};
use plan::{Move, Placed};

/// A plan's steps: leader changes that copy no data, moves that copy data, and reassignments already in progress.
pub struct Plan {
    hand_over: Vec<Move>,
    moves: Vec<Move>,
    in_progress: BTreeSet<PartitionName>,
    /// Moves that are skipped because the partition has no leader to copy from.
    pub left_out: Vec<Move>,
    /// Set if the plan is for some partitions. The leaders of others are then left as they are.
    only: Option<BTreeSet<PartitionName>>,
}

impl Plan {
    pub fn new(observed: &Observed, hand_over: Vec<Move>, moves: Vec<Move>) -> Plan {
        let names = |is_so: fn(&Placed) -> bool| {
            let found = observed.partitions.iter().filter(|partition| is_so(partition));
            found.map(|partition| partition.name.clone()).collect::<BTreeSet<PartitionName>>()
        };
        let leaderless = names(|partition| partition.leader.is_none());
        let (left_out, moves) = moves.into_iter().partition(|one| leaderless.contains(&one.name));
        Plan { hand_over, moves, in_progress: names(|partition| partition.is_moving), left_out, only: None }
    }

    /// Returns a plan that leaves all partitions but those in `only` alone.
    ///
    /// # Errors
    /// The plan has a throttle, and so would lift that of other moves.
    pub fn of_some(
        observed: &Observed,
        only: BTreeSet<PartitionName>,
        moves: Vec<Move>,
        execution: &Execution,
    ) -> Result<Plan> {
        let mut plan = Plan::new(observed, Vec::new(), moves);
        if execution.throttle.is_some() && !plan.in_progress.is_subset(&only) {
            bail!(
                "other partitions are being moved, and the end of this move would lift their throttle: wait for them"
            );
        }
        plan.in_progress.retain(|name| only.contains(name));
        Ok(Plan { only: Some(only), ..plan })
    }
}

/// Shows the plan, and calls [`carry_out`] if requested. Returns false for a dry run.
pub fn run(
    execution: &Execution,
    client: &mut Client,
    printer: &mut Printer,
    observed: &Observed,
    plan: &Plan,
    before_copying: impl FnOnce(&mut Client),
) -> Result<bool> {
    show(plan, execution.execute, printer)?;
    printer.flush()?;
    if execution.execute { carry_out(execution, client, observed, plan, before_copying) } else { Ok(false) }
}

/// Executes the plan. Returns whether it was completed: false if a leaderless partition was left out, or if a preferred
/// leader could not be elected. `before_copying` is called once the leaderships are handed over.
pub fn carry_out(
    execution: &Execution,
    client: &mut Client,
    observed: &Observed,
    plan: &Plan,
    before_copying: impl FnOnce(&mut Client),
) -> Result<bool> {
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
    let to_elect =
        to_elect.filter(|partition| plan.only.as_ref().is_none_or(|only| only.contains(&partition.name)));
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
