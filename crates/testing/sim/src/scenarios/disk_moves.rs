//! Every broker has two log directories, and an operator keeps moving replicas between them, and cancelling moves,
//! while faults of all kinds change leaders, truncate logs and fail disks. Nothing that was acknowledged may be lost,
//! and in the end every move has finished.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use chronik_log::disk::Disk;
use chronik_log::{DirKind, DirName};
use chronik_types::PartitionIndex;
use chronik_wire::messages::AlterReplicaLogDirsRequest;
use chronik_wire::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};

use super::cluster::SETTLE_MAX;
use super::workload::{self, PARTITIONS};
use crate::clients::Clients;
use crate::clients::produce::topic;
use crate::cluster::{Cluster, Tally};
use crate::node::{Death, SimNode};
use crate::plan::{DATA, Plan};
use crate::world::{CLIENTS, World};

const DIRS: [&str; 2] = [DATA, "/second"];
const FAULT_PHASE: Duration = Duration::from_secs(15);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::draw_redundant(world);
    plan.common.insert("log.dirs".to_owned(), DIRS.join(","));
    if world.chance(50) {
        plan.common.insert("replica.alter.log.dirs.io.max.bytes.per.second".to_owned(), "20000".to_owned());
    }
    workload::run(Cluster::new(world, plan)?, 3, &[], tally, |cluster, _| faults(cluster))
}

fn faults(cluster: &mut Cluster) -> Result<()> {
    let world = cluster.world.clone();
    let mut operator =
        Clients::new(&world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    operator.run("c3", move_logs);
    let end = world.now() + FAULT_PHASE;
    while world.now() < end {
        cluster.run_for(world.duration(Duration::from_millis(100), Duration::from_millis(2500)))?;
        cluster.tally.moves += cluster.nodes.values().filter(|node| has_future_log(node)).count() as u64;
        cluster.inject_random_fault()?;
    }
    operator.stop();
    cluster.heal()?;
    // A failed directory stays offline until its node restarts.
    for id in cluster.alive() {
        if cluster.nodes[&id].node().is_some_and(|node| node.health_problem().is_some()) {
            cluster.crash_for_a_while(id, Death::Killed);
        }
    }
    cluster.expect_within(SETTLE_MAX, "all moves have ended", |cluster| {
        !operator.are_busy() && cluster.nodes.values().all(|node| node.has_joined() && !has_future_log(node))
    })
}

async fn move_logs(operator: Clients) {
    let world = &operator.world;
    while !operator.is_stopping() {
        world.sleep(CLIENTS, world.duration(Duration::from_millis(20), Duration::from_millis(300))).await;
        let partitions = vec![PartitionIndex(world.below(PARTITIONS as u64) as i32)];
        let topics = vec![AlterReplicaLogDirTopic { name: topic(), partitions }];
        let dirs = vec![AlterReplicaLogDir { path: DIRS[world.below(2) as usize].into(), topics }];
        let _ = operator.open_any().await.call(2, &AlterReplicaLogDirsRequest { dirs }).await;
    }
}

fn has_future_log(node: &SimNode) -> bool {
    let mut entries = DIRS.iter().flat_map(|dir| node.disk.list(Path::new(dir)).unwrap_or_default());
    entries.any(|entry| DirName::parse(&entry.name).is_some_and(|name| name.kind == DirKind::Future))
}
