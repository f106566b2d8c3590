//! Runs a classic group and a consumer or streams group under faults. Nodes, often the coordinators, are killed,
//! frozen or disconnected, or lose power or disk space. Then the faults stop.
//!
//! A group's coordinator moves with its partition of `__consumer_offsets`. Within a bounded time after the last fault,
//! each group is stable, each partition has exactly one owner, and the committed offsets match the responses that the
//! members received.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_types::NodeId;

use super::cluster::{SETTLE_MAX, is_settled};
use crate::clients::Clients;
use crate::clients::groups::{Group, Protocol, SESSION_TIMEOUT_MS};
use crate::cluster::{Cluster, Tally};
use crate::plan::Plan;
use crate::world::World;

pub(super) const OFFSETS_TOPIC: &str = "__consumer_offsets";
const PARTITIONS: i32 = 5;
/// How long faults are injected.
const FAULT_PHASE: Duration = Duration::from_secs(30);
/// The instance ids available to each group's static members.
const INSTANCES: [&str; 2] = ["first", "second"];
/// How long groups may take to stabilize once the cluster has settled: a session timeout, a rebalance, and some slack.
const STABLE_MAX: Duration = Duration::from_secs(20);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let plan = draw(world);
    let mut cluster = Cluster::new(world, plan)?;
    let clients = Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let modern = if world.chance(35) { Protocol::Streams } else { Protocol::Consumer };
    let mut work = Work {
        clients,
        groups: [("readers", Protocol::Classic), ("listeners", modern)]
            .map(|(name, protocol)| Group::new(name, protocol, PARTITIONS)),
    };
    work.start(&cluster);
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    for id in ids {
        cluster.start(id)?;
    }
    let pause_max = Duration::from_millis([600, 1500, 4000, 8000][world.below(4) as usize]);
    let found = cluster
        .inject_faults(FAULT_PHASE, pause_max, &[OFFSETS_TOPIC])
        .and_then(|()| rest(&mut cluster, &mut work));
    *tally = cluster.tally.clone();
    tally.elections = cluster.invariants.elections;
    tally.snapshots = cluster.invariants.snapshots;
    tally.changes = cluster.invariants.committed.end().0 as u64;
    for counts in work.groups.iter().map(Group::counts) {
        tally.members += counts.members;
        tally.generations += counts.generations;
        tally.commits += counts.commits;
        tally.refused += counts.refused;
    }
    found
}

fn draw(world: &World) -> Plan {
    let mut plan = Plan::draw(world);
    let copies = plan.brokers().len().min(3);
    let session_ms = SESSION_TIMEOUT_MS.to_string();
    let partitions = 1 + world.below(3);
    for (key, value) in [
        ("offsets.topic.num.partitions", partitions.to_string()),
        ("offsets.topic.replication.factor", copies.to_string()),
        ("group.initial.rebalance.delay.ms", "100".to_owned()),
        ("group.min.session.timeout.ms", session_ms.clone()),
        ("group.consumer.min.session.timeout.ms", session_ms.clone()),
        ("group.consumer.session.timeout.ms", session_ms.clone()),
        ("group.streams.min.session.timeout.ms", session_ms.clone()),
        ("group.streams.session.timeout.ms", session_ms),
        ("group.streams.min.heartbeat.interval.ms", "200".to_owned()),
        ("group.streams.heartbeat.interval.ms", "200".to_owned()),
        ("group.streams.initial.rebalance.delay.ms", "100".to_owned()),
        ("group.streams.num.standby.replicas", "1".to_owned()),
        ("group.consumer.min.heartbeat.interval.ms", "200".to_owned()),
        ("group.consumer.heartbeat.interval.ms", "200".to_owned()),
        // With half of the seeds, every assignment takes the code path for large groups.
        ("chronik.group.inline.assignment.max", (world.seed() % 2 * 2000).to_string()),
        // Make `__consumer_offsets` roll often, so that it is compacted while in use.
        ("log.roll.ms", "2000".to_owned()),
        ("log.cleaner.backoff.ms", "500".to_owned()),
        ("log.cleaner.min.cleanable.ratio", "0.1".to_owned()),
    ] {
        plan.common.insert(key.to_owned(), value);
    }
    plan
}

struct Work {
    clients: Clients,
    groups: [Group; 2],
}

impl Work {
    fn start(&mut self, cluster: &Cluster) {
        let copies = cluster.plan.brokers().len().min(3) as i16;
        let mut slot = 0;
        for group in self.groups.clone() {
            let members = 2 + cluster.world.below(3) as usize;
            let statics = cluster.world.below(1 + INSTANCES.len() as u64) as usize;
            for at in 0..members {
                slot += 1;
                let group = group.clone();
                let instance = INSTANCES[..statics].get(at).copied();
                self.clients.run(&format!("c{}", 1 + slot % 3), |here| async move {
                    here.create_topic(PARTITIONS, copies).await;
                    here.run_member(group, slot, instance).await;
                });
            }
        }
    }

    fn client_violations(&self) -> Vec<String> {
        let mut wrong: Vec<String> = self.groups.iter().flat_map(Group::violations).collect();
        wrong.truncate(5);
        wrong
    }

    fn describe(&self) -> String {
        let groups: Vec<String> = self.groups.iter().map(Group::describe).collect();
        format!("{} {groups:?} {:?}", self.clients.describe(), self.client_violations())
    }
}

fn rest(cluster: &mut Cluster, work: &mut Work) -> Result<Vec<String>> {
    cluster.expect_within(SETTLE_MAX, "settled", is_settled)?;
    work.groups.iter().for_each(Group::keep_membership);
    let are_stable = work.groups.clone().map(|group| {
        let is_stable = Arc::new(AtomicBool::new(false));
        let found = Arc::clone(&is_stable);
        work.clients.run("c2", |here| async move {
            here.await_stable(&group).await;
            found.store(true, Ordering::Relaxed);
        });
        is_stable
    });
    let is_stable = |_: &Cluster| are_stable.iter().all(|found| found.load(Ordering::Relaxed));
    cluster.expect_within(STABLE_MAX, "groups are stable", is_stable).with_context(|| work.describe())?;
    work.clients.stop();
    let finished = cluster.expect_within(SETTLE_MAX, "members have finished", |_| !work.clients.are_busy());
    finished.with_context(|| work.describe())?;
    cluster.expect_within(SETTLE_MAX, "settled again", is_settled)?;
    Ok(work.client_violations())
}
