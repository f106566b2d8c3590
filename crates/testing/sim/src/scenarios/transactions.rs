//! Transactional producers and consume-transform-produce clients of both protocols, on a cluster whose nodes are
//! killed, frozen, disconnected, and lose power or disk space; then the faults stop.
//!
//! Coordinators die between a decision and its markers, and markers are lost and repeated. Within a bounded time after
//! the last fault every transaction ends, and each is visible completely or not at all.

use std::time::Duration;

use anyhow::{Context, Result};
use chronik_types::NodeId;

use super::cluster::{SETTLE_MAX, TRANSACTIONS_END_MAX, is_settled};
use crate::clients::Clients;
use crate::clients::transactions::Transactions;
use crate::cluster::{Cluster, Tally};
use crate::plan::Plan;
use crate::world::World;

/// The number of partitions that the producers write to.
const PARTITIONS: i32 = 3;
/// The input and output partition of each consume-transform-produce client.
const COPIED: [(i32, i32); 2] = [(0, PARTITIONS), (1, PARTITIONS + 1)];
/// How long faults are injected.
const FAULT_PHASE: Duration = Duration::from_secs(20);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut cluster = Cluster::new(world, draw(world))?;
    let mut clients =
        Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let transactions = Transactions::default();
    start(&cluster, &mut clients, &transactions);
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    for id in ids {
        cluster.start(id)?;
    }
    let found = fault_phase(&mut cluster).and_then(|()| rest(&mut cluster, &mut clients, &transactions));
    *tally = cluster.tally.clone();
    tally.elections = cluster.invariants.elections;
    tally.snapshots = cluster.invariants.snapshots;
    tally.changes = cluster.invariants.committed.end().0 as u64;
    tally.transactions = transactions.committed_count();
    found
}

fn draw(world: &World) -> Plan {
    let mut plan = Plan::draw(world);
    let copies = plan.brokers().len().min(3);
    for (key, value) in [
        ("transaction.state.log.num.partitions", (1 + world.below(3)).to_string()),
        ("transaction.state.log.replication.factor", copies.to_string()),
        ("transaction.state.log.min.isr", copies.min(2).to_string()),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500".to_owned()),
        ("offsets.topic.num.partitions", (1 + world.below(2)).to_string()),
        ("offsets.topic.replication.factor", copies.to_string()),
        ("offsets.retention.check.interval.ms", "100".to_owned()),
        // Make `__transaction_state` roll often, so that it is compacted while in use.
        ("log.roll.ms", "2000".to_owned()),
        ("log.cleaner.backoff.ms", "500".to_owned()),
        ("log.cleaner.min.cleanable.ratio", "0.1".to_owned()),
    ] {
        plan.common.insert(key.to_owned(), value);
    }
    plan
}

fn start(cluster: &Cluster, clients: &mut Clients, transactions: &Transactions) {
    let copies = cluster.plan.brokers().len().min(3) as i16;
    for slot in 0..4 {
        let oracle = transactions.clone();
        clients.run(&format!("c{}", 1 + slot % 3), |here| async move {
            here.create_topic(PARTITIONS + COPIED.len() as i32, copies).await;
            here.transact(oracle, slot, PARTITIONS, slot % 2 == 0).await;
        });
    }
    for (slot, (from, to)) in (4..).zip(COPIED) {
        let oracle = transactions.clone();
        clients.run("c1", |here| here.copy(oracle, slot, from, to, slot % 2 == 0));
    }
    let oracle = transactions.clone();
    let is_newer = cluster.world.chance(50);
    clients.run("c3", |here| here.outlast_offsets(oracle, 6, is_newer));
    for partition in 0..PARTITIONS {
        let oracle = transactions.clone();
        clients.run("c2", |here| here.read_committed_records(oracle, partition));
    }
}

fn fault_phase(cluster: &mut Cluster) -> Result<()> {
    let most = [600, 1500, 4000, 8000][cluster.world.below(4) as usize];
    while cluster.world.now() < FAULT_PHASE {
        let interval = cluster.world.duration(Duration::from_millis(20), Duration::from_millis(most));
        cluster.run_until(cluster.world.now() + interval, |_| false)?;
        cluster.inject_random_fault()?;
    }
    cluster.heal()
}

fn rest(cluster: &mut Cluster, clients: &mut Clients, transactions: &Transactions) -> Result<Vec<String>> {
    cluster.expect_within(SETTLE_MAX, "settled", is_settled)?;
    clients.stop();
    let told =
        |clients: &Clients| format!("clients still {} {:?}", clients.describe(), transactions.violations());
    let finished = cluster.expect_within(SETTLE_MAX, "clients have finished", |_| !clients.are_busy());
    finished.with_context(|| told(clients))?;
    let oracle = transactions.clone();
    clients.run("c2", |here| here.judge_transactions(oracle, PARTITIONS));
    for (from, to) in COPIED {
        let oracle = transactions.clone();
        clients.run("c2", |here| here.judge_copy(oracle, from, to));
    }
    let judged =
        cluster.expect_within(TRANSACTIONS_END_MAX, "every transaction has ended", |_| !clients.are_busy());
    judged.with_context(|| told(clients))?;
    let mut wrong = transactions.violations();
    wrong.truncate(5);
    Ok(wrong)
}
