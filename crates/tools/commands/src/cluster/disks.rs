//! `chronik cluster drain --dir` and `rebalance --disks`: move replicas between the log directories of a broker.
//!
//! All state is on the brokers. The moves that an interrupted run has started continue. The next run plans as if they
//! had finished, and waits for them.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, anyhow, bail};
use chronik_admin::balance::live_brokers;
use chronik_admin::text::{counted, named, size};
use chronik_admin::view::{Cell, View};
use chronik_admin::{Client, LogDir, Owner, Replica, Source, Space, Wanted, note, platform};
use chronik_types::{NodeId, SortedMap};
use serde_json::json;

use super::cordon;
use crate::Printer;
use crate::moves::disks::{self, Disk, DiskMove};
use crate::moves::execute::{Execution, POLL_INTERVAL};
use crate::options::partition_name::PartitionName;
use crate::terminal::interrupt;

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// The moves within one broker.
struct Plan {
    node: i32,
    dirs: Vec<LogDir>,
    waiting: VecDeque<DiskMove>,
    /// The moves in progress, each with the index of its destination.
    running: SortedMap<PartitionName, usize>,
}

impl Plan {
    fn observe(client: &mut Client, node: i32) -> Result<Plan> {
        let dirs = cordon::dirs_of(client, node)?;
        let arriving =
            dirs.iter().enumerate().flat_map(|(at, dir)| dir.arriving.iter().map(move |one| (name(one), at)));
        Ok(Plan { node, running: arriving.collect(), dirs, waiting: VecDeque::new() })
    }

    /// Returns the directories as they will be once the running moves have finished. A replica that is being moved may
    /// be moved again only if its destination is `emptied`, the directory to drain.
    fn disks(&self, emptied: Option<usize>) -> Vec<Disk> {
        let disks = self.dirs.iter().map(|dir| {
            let space = dir.space.unwrap_or(Space { total: u64::MAX / 2, free: u64::MAX / 2 });
            let free_bytes = space.free + dir.arriving.iter().map(|one| one.bytes).sum::<u64>();
            let is_open = !dir.is_offline && !dir.is_cordoned;
            Disk { total_bytes: space.total, free_bytes, is_open, ..Disk::default() }
        });
        let mut disks: Vec<Disk> = disks.collect();
        for (at, replica) in
            self.dirs.iter().enumerate().flat_map(|(at, dir)| dir.replicas.iter().map(move |one| (at, one)))
        {
            let heading = self.running.get(&name(replica)).copied();
            let disk = &mut disks[heading.unwrap_or(at)];
            disk.used_bytes += replica.bytes;
            disk.free_bytes = disk.free_bytes.saturating_sub(heading.map_or(0, |_| replica.bytes));
            if heading.is_none() || heading == emptied {
                disk.replicas.insert((replica.bytes, name(replica)));
            }
        }
        disks
    }

    /// Starts moves until `at_once` are in progress.
    fn submit(&mut self, client: &mut Client, at_once: usize) -> Result<()> {
        let count = at_once.saturating_sub(self.running.len()).min(self.waiting.len());
        let mut wanted: SortedMap<usize, Wanted> = SortedMap::new();
        for DiskMove { name, to, .. } in self.waiting.drain(..count) {
            wanted.entry(to).or_default().entry(name.topic.clone()).or_default().push(name.index);
            self.running.insert(name, to);
        }
        for (to, replicas) in wanted {
            client.retry(|client| client.move_replicas(NodeId(self.node), &self.dirs[to].path, &replicas))?;
        }
        Ok(())
    }

    /// Removes the moves that have ended from `running`. Returns the partitions that did not reach their destination.
    fn poll(&mut self, client: &mut Client) -> Result<Vec<PartitionName>> {
        let mut wanted = Wanted::new();
        for PartitionName { topic, index } in self.running.keys() {
            wanted.entry(topic.clone()).or_default().push(*index);
        }
        let dirs = client.retry(|client| client.log_dirs_with(NodeId(self.node), &wanted))?;
        if let Some(dir) = dirs.iter().find(|dir| dir.is_offline && self.needs(&dir.path)) {
            bail!("{} of node {} has gone offline: see the broker's log", dir.path, self.node);
        }
        let mut failed = Vec::new();
        self.running.retain(|moved, to| {
            let has = |replicas: &[Replica]| replicas.iter().any(|one| name(one) == *moved);
            let (there, others): (Vec<_>, Vec<_>) =
                dirs.iter().partition(|dir| dir.path == self.dirs[*to].path);
            let is_running = there.iter().any(|dir| has(&dir.arriving));
            if !is_running
                && !there.iter().any(|dir| has(&dir.replicas))
                && others.iter().any(|dir| has(&dir.replicas))
            {
                failed.push(moved.clone());
            }
            is_running
        });
        Ok(failed)
    }

    /// Whether the directory was online when the plan was made.
    fn needs(&self, path: &str) -> bool {
        self.dirs.iter().any(|dir| dir.path == path && !dir.is_offline)
    }

    fn left(&self) -> usize {
        self.waiting.len() + self.running.len()
    }
}

fn name(replica: &Replica) -> PartitionName {
    PartitionName { topic: replica.topic.clone(), index: replica.partition }
}

/// Cordons a log directory, and moves its replicas to the broker's other directories.
pub fn drain(node: i32, path: &str, execution: &Execution, printer: &mut Printer) -> Result<()> {
    let client = &mut execution.connect.client();
    if !client.retry(live_brokers)?.contains(&node) {
        bail!("there is no live broker {node}");
    }
    let (plan, from) = plan_drain(client, node, path)?;
    let is_cordoned = execution.execute && cordon::cordon(client, node, Some((&plan.dirs, from)));
    run(vec![plan], execution, client, printer)?;
    if !execution.execute {
        return Ok(());
    }
    let (again, _) = plan_drain(client, node, path)?;
    if again.left() > 0 {
        bail!("{path} has received {} during the drain: run this again", counted(again.left(), "replica"));
    }
    // Fail if the broker has replicas that it cannot serve. DescribeLogDirs does not list them, so they may still be
    // in this directory.
    if let Some((reason, names)) = client.storage(Some(NodeId(node)))?.unserved.iter().next() {
        bail!(
            "{path} may still hold {}, which node {node} cannot serve or move: {reason}. Resolve that, and run this again",
            named(names)
        );
    }
    let rest = if is_cordoned { "and cordoned" } else { "but may get new ones" };
    printer.line(format!("{path} of node {node} is without replicas, {rest}"))?;
    Ok(())
}

/// Plans the moves that empty the directory `path`. Returns the plan, and the directory's index in it.
fn plan_drain(client: &mut Client, node: i32, path: &str) -> Result<(Plan, usize)> {
    let mut plan = Plan::observe(client, node)?;
    let from = cordon::find(&plan.dirs, node, path)?;
    if plan.dirs[from].is_offline {
        bail!(
            "{path} is offline, so nothing can be copied from it: replace its disk, and restart node {node}"
        );
    }
    let moves = disks::empty(&plan.disks(Some(from)), from).map_err(|(bytes, name)| {
        anyhow!(
            "{path} cannot be emptied: no other log directory of node {node} that is online and not cordoned has room \
             for {name} ({}). Add one, or drain the whole node",
            size(bytes)
        )
    })?;
    plan.running.retain(|_, to| *to != from);
    plan.waiting = moves.into();
    Ok((plan, from))
}

/// Evens out the log directories of each live broker.
pub fn rebalance(execution: &Execution, printer: &mut Printer) -> Result<()> {
    let client = &mut execution.connect.client();
    let mut plans = Vec::new();
    for node in client.retry(live_brokers)? {
        let mut plan = Plan::observe(client, node)?;
        plan.waiting = disks::even(&plan.disks(None)).into();
        plans.push(plan);
    }
    run(plans, execution, client, printer)?;
    if execution.execute {
        printer.line("the log directories of each broker are as even as their replicas allow")?;
    }
    Ok(())
}

fn set_rate(client: &mut Client, node: i32, rate: Option<String>) -> Result<()> {
    Ok(client.alter_settings(&[(Owner::Broker(NodeId(node)), vec![(RATE.to_owned(), rate)])])?)
}

fn run(
    mut plans: Vec<Plan>,
    execution: &Execution,
    client: &mut Client,
    printer: &mut Printer,
) -> Result<()> {
    show(&plans, execution.execute, printer)?;
    printer.flush()?;
    if !execution.execute {
        return Ok(());
    }
    let interrupted = interrupt::watch()?;
    plans.retain(|plan| plan.left() > 0);
    // Remember each broker's previous rate limit, to restore it afterwards.
    let mut former = SortedMap::new();
    if let Some(rate) = execution.throttle {
        for plan in &plans {
            let found = client.settings_of(&[Owner::Broker(NodeId(plan.node))], Some(&[RATE]))?;
            let own = found.into_iter().flatten().find(|setting| setting.source == Source::Broker);
            former.insert(plan.node, own.and_then(|setting| setting.value));
            set_rate(client, plan.node, Some(rate.to_string()))?;
        }
    }
    let failed = run_moves(&mut plans, client, execution.at_once.into(), &interrupted).inspect_err(|_| {
        note!("moves in progress continue by themselves; run this again for the rest");
        for (node, rate) in &former {
            let undo =
                rate.as_ref().map_or_else(|| format!("--unset {RATE}"), |rate| format!("{RATE}={rate}"));
            note!("the throttle stays in place; to undo it, run: chronik config set --broker {node} {undo}");
        }
    })?;
    for (node, rate) in former {
        if let Some(rate) = &rate {
            note!("broker {node} gets its former limit back: {RATE}={rate}");
        }
        set_rate(client, node, rate)?;
    }
    if let Some((node, name)) = failed.first() {
        bail!(
            "{} did not move, such as {name} of node {node}: the broker's log has the reason",
            counted(failed.len(), "replica")
        );
    }
    Ok(())
}

/// Runs all moves to their end. Returns those that failed, each with its broker.
fn run_moves(
    plans: &mut [Plan],
    client: &mut Client,
    at_once: usize,
    interrupted: &AtomicBool,
) -> Result<Vec<(i32, PartitionName)>> {
    let left = |plans: &[Plan]| plans.iter().map(Plan::left).sum::<usize>();
    let total = left(plans);
    let mut reported = None;
    let mut failed = Vec::new();
    while left(plans) > 0 {
        if interrupted.load(Ordering::Relaxed) {
            bail!("interrupted with {} not moved yet", counted(left(plans), "replica"));
        }
        for plan in plans.iter_mut().filter(|plan| plan.left() > 0) {
            plan.submit(client, at_once)?;
            failed.extend(plan.poll(client)?.into_iter().map(|name| (plan.node, name)));
        }
        let done = total - left(plans) - failed.len();
        if reported.replace(done) != Some(done) {
            note!("{done} of {} moved", counted(total, "replica"));
        }
        if plans.iter().any(|plan| !plan.running.is_empty()) {
            platform::sleep(POLL_INTERVAL);
        }
    }
    Ok(failed)
}

fn show(plans: &[Plan], executes: bool, printer: &mut Printer) -> Result<()> {
    let moves: Vec<_> =
        plans.iter().flat_map(|plan| plan.waiting.iter().map(move |one| (plan, one))).collect();
    let bytes: u64 = moves.iter().map(|(_, one)| one.bytes).sum();
    let running: usize = plans.iter().map(|plan| plan.running.len()).sum();
    let view = View::of(&moves)
        .field("node", "Node", Cell::Id, |(plan, _)| plan.node)
        .json("topic", |(_, one)| &one.name.topic)
        .json("partition", |(_, one)| one.name.index)
        .column("Partition", Cell::Text, |(_, one)| one.name.to_string())
        .field("bytes", "Size", Cell::Bytes, |(_, one)| one.bytes)
        .field("from", "From", Cell::Code, |(plan, one)| &plan.dirs[one.from].path)
        .field("to", "To", Cell::Code, |(plan, one)| &plan.dirs[one.to].path);
    printer.document(
        &json!({ "executes": executes, "moves": view, "bytesToCopy": bytes, "underWay": running }),
    )?;
    let count = moves.len();
    if count > 0 {
        printer.rows(&view)?;
    }
    printer.line(format!(
        "{} to move ({}), {running} already in progress",
        counted(count, "replica"),
        size(bytes)
    ))?;
    if count > 0 && !executes {
        printer.line("nothing was changed; use --execute to do it")?;
    }
    Ok(())
}
