//! Under load, the controllers lose their disks or revert to old ones. The operator recovers from one metadata copy.
//!
//! Until then no node may halt, and no broker's metadata may change. Afterwards every acknowledged record must be at
//! its offset, even if replicas have moved since the copy was made, or if nodes crash during the recovery.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_broker::storage::{METADATA_LOG, MetadataCopy, RecoverQuorum, rejoin_quorum};
use chronik_config::NodeConfig;
use chronik_log::Files;
use chronik_log::disk::Disk;
use chronik_types::{Millis, NodeId, SortedSet};
use uuid::Uuid;

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::lost_writes::copy_folder;
use super::workload::{self, PARTITIONS};
use crate::clients::Clients;
use crate::cluster::{Cluster, Tally};
use crate::journal;
use crate::node::Death;
use crate::plan::{CLUSTER_ID, DATA, NodePlan, Plan};
use crate::world::World;

const COPY: &str = "/copy";
/// How long nodes with different metadata histories run side by side, in each of two rounds.
const MIXED: Duration = Duration::from_secs(4);

/// Runs the scenario. The seed chooses the accident.
///
/// # Errors
/// A node halts or loses metadata, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let (plan, accident): (_, fn(&mut Cluster) -> Result<()>) = match world.seed() % 3 {
        0 => (plan(world, true, world.chance(50)), set_controllers_back),
        1 => (plan(world, true, false), lose_all_controllers),
        _ => (plan(world, false, world.chance(50)), lose_two_of_three),
    };
    let cluster = Cluster::new(world, plan)?;
    workload::run(cluster, 3, &[("min.insync.replicas", "3")], tally, |cluster, records| {
        accident(cluster)?;
        cluster.expect_within(SETTLE_MAX, "recovered", is_fully_replicated)?;
        let before = records.acked_count();
        cluster.expect_within(SETTLE_MAX, "records are taken again", |_| records.acked_count() > before)?;
        ensure!(cluster.ends.is_empty(), "nodes have ended: {:?}", cluster.ends);
        Ok(())
    })
}

fn plan(world: &World, is_separate: bool, is_dynamic: bool) -> Plan {
    let voters = if is_separate && world.chance(50) { 1 } else { 3 };
    let node = |id| NodePlan {
        id: NodeId(id),
        is_broker: !is_separate || id > voters,
        is_controller: id <= voters,
        votes: id <= voters,
        directory: Uuid::from_u128(1000 + id as u128),
    };
    let nodes = (1..=if is_separate { voters + 4 } else { voters }).map(node).collect();
    let mut plan = Plan { nodes, is_dynamic, ..Plan::combined() };
    if world.chance(50) {
        plan.common.insert("metadata.log.max.record.bytes.between.snapshots".to_owned(), "500".to_owned());
    }
    plan
}

fn controllers(cluster: &Cluster) -> Vec<NodeId> {
    cluster.plan.nodes.iter().filter(|node| node.is_controller).map(|node| node.id).collect()
}

pub(super) fn copy_of(cluster: &Cluster, id: NodeId) -> Result<MetadataCopy> {
    Ok(MetadataCopy::read(&cluster.nodes[&id].disk, &Path::new(DATA).join(METADATA_LOG), None)?)
}

fn kill(cluster: &mut Cluster, ids: &[NodeId]) {
    for id in ids {
        cluster.crash(*id, Death::Killed);
    }
}

/// The controllers come back on old copies of their disks. The quorum is recovered from such a copy.
fn set_controllers_back(cluster: &mut Cluster) -> Result<()> {
    let stale = copy_of(cluster, NodeId(1))?;
    for id in controllers(cluster) {
        copy_folder(&cluster.nodes[&id].disk, Path::new(DATA), Path::new(COPY))?;
    }
    let brokers = cluster.plan.broker_ids();
    let mut admin =
        Clients::new(&cluster.world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    admin.run("c3", |here| here.move_replicas(PARTITIONS, brokers, Arc::default()));
    let replicas =
        |cluster: &Cluster| cluster.partitions().into_iter().map(|it| it.replicas).collect::<Vec<_>>();
    let before = replicas(cluster);
    cluster.expect_within(SETTLE_MAX, "replicas have moved", |cluster| replicas(cluster) != before)?;
    cluster.run_for(MIXED)?;
    admin.stop();
    cluster.expect_within(SETTLE_MAX, "the moves have ended", |it| {
        !admin.are_busy() && is_fully_replicated(it)
    })?;
    for id in controllers(cluster) {
        wipe(cluster, id)?;
        cluster.nodes[&id].disk.rename(Path::new(COPY), Path::new(DATA))?;
        cluster.nodes[&id].disk.sync_dir(Path::new("/"))?;
    }
    run_mixed(cluster)?;
    recover(cluster, &stale)
}

/// The controllers format empty disks. The quorum is recovered from a broker's copy.
fn lose_all_controllers(cluster: &mut Cluster) -> Result<()> {
    controllers(cluster).into_iter().try_for_each(|id| wipe(cluster, id))?;
    run_mixed(cluster)?;
    let broker = cluster.world.pick(&cluster.plan.broker_ids()).context("there are brokers")?;
    recover(cluster, &copy_of(cluster, broker)?)
}

/// Two combined nodes lose their disks, with their replicas.
fn lose_two_of_three(cluster: &mut Cluster) -> Result<()> {
    cluster.run_for(cluster.world.duration(Duration::ZERO, MIXED))?;
    cluster.crash(NodeId(1), Death::PowerLoss);
    [2, 3].into_iter().try_for_each(|id| wipe(cluster, NodeId(id)))?;
    recover(cluster, &copy_of(cluster, NodeId(1))?)
}

fn wipe(cluster: &mut Cluster, id: NodeId) -> Result<()> {
    kill(cluster, &[id]);
    journal::note(&format!("n{id} loses its disk"));
    cluster.invariants.has_several_histories = true;
    cluster.tally.disk_faults += 1;
    Ok(cluster.nodes[&id].disk.remove_dir_all(Path::new(DATA))?)
}

/// Starts the controllers, then restarts the brokers. Checks both times that no broker's metadata has changed.
fn run_mixed(cluster: &mut Cluster) -> Result<()> {
    // Responses from the lost controllers may still be in flight.
    cluster.run_for(Duration::from_millis(500))?;
    let brokers = cluster.plan.broker_ids();
    let before = brokers.iter().map(|id| copy_of(cluster, *id)).collect::<Result<Vec<_>>>()?;
    for _ in 0..2 {
        cluster.start_all()?;
        cluster.run_for(MIXED)?;
        kill(cluster, &brokers);
        for (id, before) in brokers.iter().zip(&before) {
            let now = copy_of(cluster, *id)?;
            let is_unchanged = now.damage.is_none() && now.state == before.state;
            ensure!(is_unchanged, "n{id} has taken metadata of another history");
        }
    }
    Ok(())
}

/// Follows docs/operate/disaster-recovery.md, on node 1.
fn recover(cluster: &mut Cluster, copy: &MetadataCopy) -> Result<()> {
    kill(cluster, &cluster.alive());
    journal::note(&format!("the quorum is recovered from {:?}", copy.end));
    let world = cluster.world.clone();
    recover_quorum(cluster, copy, Millis(copy.written.0 + 60_000))?;
    while let Some(id) = world.pick(&cluster.down()) {
        cluster.start(id)?;
        cluster.run_for(world.duration(Duration::from_millis(1), Duration::from_millis(600)))?;
        if let Some(victim) = world.pick(&cluster.alive())
            && world.chance(25)
        {
            cluster.crash(victim, if world.chance(50) { Death::Killed } else { Death::PowerLoss });
        }
    }
    Ok(())
}

/// Runs `recover-quorum` on the first controller, and with `--rejoin` on the others. All nodes are down.
pub(super) fn recover_quorum(cluster: &mut Cluster, copy: &MetadataCopy, now: Millis) -> Result<()> {
    cluster.invariants.has_several_histories = true;
    let world = cluster.world.clone();
    let random = &mut || u128::from(world.bits()) << 64 | u128::from(world.bits());
    let cluster_id = cluster.plan.common.get("cluster.id").map_or(CLUSTER_ID, String::as_str);
    for (at, id) in controllers(cluster).into_iter().enumerate() {
        let config = &NodeConfig::resolve(&cluster.nodes[&id].file)?;
        let files = Files::new(Arc::new(cluster.nodes[&id].disk.clone()), 8);
        if at == 0 {
            RecoverQuorum { config, copy, cluster_id, awaited: SortedSet::new() }.run(&files, now, random)?;
        } else {
            rejoin_quorum(&files, config, cluster_id, now, random)?;
        }
    }
    Ok(())
}
