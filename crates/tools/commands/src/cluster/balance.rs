//! `chronik cluster drain`, `rebalance` and `move`: show a reassignment plan and, with `--execute`, run it.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::balance::{Survey, layout};
use chronik_admin::text::{counted, joined};
use chronik_admin::{Client, note, platform};
use chronik_metadata::planner::{self, Blocked, Broker, BrokerState, Cluster, Goal, Obstacle, Partition};
use chronik_types::NodeId;

use super::{cordon, disks};
use crate::Printer;
use crate::moves::execute::{Execution, POLL_INTERVAL};
use crate::moves::{Move, Plan, ids, names, refused, run};
use crate::options::partition_name::PartitionName;

/// How long a broker's metadata may still list a replica after the controller has finished moving it away.
const METADATA_LAG: Duration = Duration::from_secs(5);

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

/// Moves all replicas and leaderships off a broker. The brokers in `leaving` receive none of them.
pub fn drain_node(node: i32, leaving: &[i32], execution: &Execution, printer: &mut Printer) -> Result<()> {
    let mut client = execution.connect.client();
    let mut cluster = Survey::ask(&mut client)?.cluster;
    find_broker(&cluster, node)?;
    let plan = plan_drain(&mut cluster, NodeId(node), leaving)?;
    let mut is_cordoned = false;
    // Cordon the broker only after the leaderships have moved, because Kafka's controller does not reorder a replica
    // list that contains a cordoned broker.
    let cordon = |client: &mut Client| is_cordoned = cordon::cordon(client, node, None);
    run(execution, &mut client, printer, &cluster, &plan, cordon)?;
    if !execution.execute {
        return Ok(());
    }
    // Check that the node is empty: topics that were created in the meantime may have replicas on it.
    let mut again = layout(&mut client)?;
    let deadline = platform::elapsed() + METADATA_LAG;
    let could_move = |_: &str, one: &Partition| one.leader.is_some() && one.replicas.contains(&NodeId(node));
    while !names(&again, could_move).is_empty() && platform::elapsed() < deadline {
        platform::sleep(POLL_INTERVAL);
        again = layout(&mut client)?;
    }
    let all = again.topics.iter().flat_map(|topic| &topic.partitions);
    let left: Vec<_> = all.filter(|partition| partition.replicas.contains(&NodeId(node))).collect();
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

fn find_broker(cluster: &Cluster, node: i32) -> Result<&Broker> {
    let Some(found) = cluster.brokers.iter().find(|broker| broker.id.0 == node) else {
        let known = joined(cluster.brokers.iter().map(|broker| broker.id), ", ");
        bail!("there is no broker {node}; the brokers are {known}");
    };
    Ok(found)
}

pub fn move_one(arguments: &MoveOne, printer: &mut Printer) -> Result<()> {
    let MoveOne { partition, to, execution } = arguments;
    let mut client = execution.connect.client();
    let survey = Survey::ask(&mut client)?;
    let cluster = &survey.cluster;
    let topic = cluster.topics.iter().find(|topic| *topic.name == *partition.topic);
    let Some(placed) =
        topic.and_then(|topic| topic.partitions.iter().find(|one| one.index.0 == partition.index))
    else {
        bail!("there is no partition {partition}; see `chronik topic describe {}`", partition.topic);
    };
    for (at, id) in to.iter().enumerate() {
        let broker = find_broker(cluster, *id)?;
        if to[..at].contains(id) {
            bail!("--to names broker {id} twice");
        }
        if !placed.replicas.contains(&broker.id) && broker.state == BrokerState::Down {
            bail!("broker {id} is down, so nothing can be copied to it");
        }
    }
    if to.len() != placed.replicas.len() {
        note!("note: the replication factor changes from {} to {}", placed.replicas.len(), to.len());
    }
    let mut plan = Plan::new(cluster, planner::Plan::default()).limited_to(
        [partition.clone()].into(),
        &survey,
        execution,
    )?;
    let one = Move {
        name: partition.clone(),
        from: ids(&placed.replicas),
        to: to.clone(),
        bytes: None,
        reason: None,
    };
    if one.from != one.to {
        match placed.leader {
            Some(_) => plan
                .moves
                .push(Move { bytes: placed.bytes.map(|bytes| bytes * one.added().count() as u64), ..one }),
            None => plan.left_out.push(one.name),
        }
    }
    let is_done = run(execution, &mut client, printer, cluster, &plan, |_| ())?;
    if execution.execute && !is_done {
        bail!("{partition} is not yet on the brokers that were asked for, or not led by the first");
    }
    Ok(())
}

/// Plans a drain. Leaderships are moved in separate, earlier steps, so that they do not wait for data to be copied.
fn plan_drain(cluster: &mut Cluster, node: NodeId, leaving: &[i32]) -> Result<Plan> {
    let cordoned: Vec<NodeId> = in_state(cluster, BrokerState::Cordoned).collect();
    for broker in &mut cluster.brokers {
        if broker.id == node {
            broker.state = BrokerState::Draining;
        } else if leaving.contains(&broker.id.0) {
            broker.state = BrokerState::Cordoned;
        }
    }
    let planned = planner::plan(cluster, Goal::Evacuate);
    let refused = refused(&planned);
    if let Some(first @ Blocked { topic, index, replicas, obstacle }) = refused.first() {
        let count = counted(refused.len(), "partition");
        if *obstacle != Obstacle::NoBroker {
            bail!(
                "node {node} cannot be drained of {count}. {first}. Add a broker, or disk space, in the node's rack first"
            );
        }
        bail!(
            "node {node} cannot be drained: {count}, such as {topic}-{index} with {} replicas, would have fewer; other \
             live brokers: {}. Start or uncordon another broker first",
            replicas.len(),
            in_state(cluster, BrokerState::Open).count(),
        );
    }
    let led = names(cluster, |_, partition| {
        (partition.leader == Some(node) || partition.replicas.first() == Some(&node))
            && !partition.is_moving
            && !partition.replicas.iter().any(|id| cordoned.contains(id))
    });
    let mut plan = Plan::new(cluster, planned);
    for one in plan.moves.iter_mut().filter(|one| led.contains(&one.name) && one.from.contains(&one.to[0])) {
        let kept = one.to.iter().copied().filter(|id| one.from.contains(id));
        let reordered: Vec<i32> = kept.chain([node.0]).collect();
        plan.hand_over.push(Move { to: reordered.clone(), bytes: Some(0), ..one.clone() });
        one.from = reordered;
    }
    Ok(plan)
}

fn in_state(cluster: &Cluster, state: BrokerState) -> impl Iterator<Item = NodeId> {
    cluster.brokers.iter().filter(move |broker| broker.state == state).map(|broker| broker.id)
}

pub fn rebalance(arguments: &Rebalance, printer: &mut Printer) -> Result<()> {
    if arguments.disks {
        return disks::rebalance(&arguments.execution, printer);
    }
    spread(&arguments.execution, printer)
}

/// Balances the live brokers that are not cordoned.
pub fn spread(execution: &Execution, printer: &mut Printer) -> Result<()> {
    let mut client = execution.connect.client();
    let mut survey = Survey::ask(&mut client)?;
    printer.line(survey.basis())?;
    for id in in_state(&survey.cluster, BrokerState::Cordoned) {
        note!(
            "left out: node {id}, which is cordoned; `chronik cluster uncordon {id}` lets it take replicas"
        );
    }
    for id in survey.close_damaged_brokers() {
        note!(
            "left out: node {id}, which has a failed log directory; repair that, or remove it from log.dirs"
        );
    }
    let cluster = &survey.cluster;
    let mut planned = planner::plan(cluster, Goal::Balance);
    let heals = planned.moves.iter().any(|one| matches!(one.reason, planner::Reason::Offline { .. }));
    if let Some(first) = std::mem::take(&mut planned.blocked).first() {
        note!("warning: lost replicas cannot be replaced; for example, {first}");
    }
    for full in &planned.full_disks {
        note!("warning: {full}");
    }
    let plan = Plan::new(cluster, planned);
    let is_done = run(execution, &mut client, printer, cluster, &plan, |_| ())?;
    if is_done && heals {
        printer.line("lost replicas have been replaced; run this again to even out the brokers")?;
    } else if is_done {
        printer.line("replicas and leaderships are spread evenly, as far as load, racks and disks allow")?;
    }
    Ok(())
}
