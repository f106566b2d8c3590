//! Failures that leave the process running, with Kafka's default timeouts: a hung or slow disk, a frozen process, a
//! broker that no node can connect to, or a follower cut off from one leader. Within seconds, the faulty node must lose
//! the leaderships and ISR memberships that the fault affects. Healthy nodes must keep theirs. The faulty node must
//! later recover on its own. If all disks are slow, nothing may change.

use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_metadata::cluster::Partition;
use chronik_types::NodeId;

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::workload;
use crate::clients::records::Oracle;
use crate::cluster::{Cluster, Repair, Tally};
use crate::plan::Plan;
use crate::world::World;

/// The deadline for moving leadership and shrinking the ISRs.
const HANDOVER_MAX: Duration = Duration::from_secs(3);
/// The deadline for every partition to accept records again. Clients time out after 4 s, and may retry the failed node
/// once.
const RECORDS_MAX: Duration = Duration::from_secs(20);
const SLOW_BY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Hang,
    Slow,
    Pause,
    Firewall,
    CutFromOneLeader,
    AllSlow,
}

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, the handover takes too long, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::draw_redundant(world);
    plan.common.retain(|key, _| {
        !["broker.", "controller.quorum.", "replica."].iter().any(|prefix| key.starts_with(prefix))
    });
    let faults =
        [Fault::Hang, Fault::Slow, Fault::Pause, Fault::Firewall, Fault::CutFromOneLeader, Fault::AllSlow];
    let fault = faults[world.below(faults.len() as u64) as usize];
    workload::run(
        Cluster::new(world, plan)?,
        3,
        &[("min.insync.replicas", "2")],
        tally,
        |cluster, records| {
            // A broker that started alone switches to fast heartbeats only after one slow interval.
            cluster
                .run_for(Duration::from_secs(2) + world.duration(Duration::ZERO, Duration::from_secs(1)))?;
            match fault {
                Fault::AllSlow => slow_down_all(cluster),
                Fault::CutFromOneLeader => cut_follower(cluster),
                _ => fail_one(cluster, records, fault),
            }
        },
    )
}

fn fail_one(cluster: &mut Cluster, records: &Oracle, fault: Fault) -> Result<()> {
    let before = cluster.partitions();
    let replicas: Vec<NodeId> = before.iter().flat_map(|partition| partition.replicas.to_vec()).collect();
    let victim = match replicas.iter().copied().find(|id| cluster.leads(*id)) {
        Some(controller) if cluster.world.chance(50) => Some(controller),
        _ => cluster.world.pick(&replicas),
    };
    let Some(victim) = victim else { return Ok(()) };
    let began = cluster.world.now();
    match fault {
        Fault::Hang => cluster.hang_disk(victim, HANDOVER_MAX + RECORDS_MAX),
        Fault::Slow => cluster.delay_disk(victim, SLOW_BY),
        Fault::Pause => cluster.set_paused(victim, true),
        _ => cluster.firewall(victim),
    }
    // A firewalled node may stay in the ISR, because a follower opens its own connections.
    let is_out_of_the_way = |partition: &Partition| {
        partition.has_leader()
            && partition.leader != victim
            && (fault == Fault::Firewall || !partition.isr.contains(&victim))
    };
    let has_handed_over = |cluster: &Cluster| cluster.partitions().iter().all(is_out_of_the_way);
    cluster.run_until(began + HANDOVER_MAX, has_handed_over)?;
    ensure!(has_handed_over(cluster), "{fault:?}: n{victim} is still in the way: {:?}", cluster.partitions());
    let acked = records.acked_by_partition();
    let all_take_records =
        |_: &Cluster| records.acked_by_partition().iter().all(|(index, count)| *count > acked[index] + 20);
    cluster.expect_within(RECORDS_MAX, "records in every partition", all_take_records)?;
    for (before, now) in before.iter().zip(cluster.partitions()) {
        let has_kept_place = |id: &NodeId| {
            *id == victim || now.isr.contains(id) && (*id != before.leader || *id == now.leader)
        };
        ensure!(
            before.isr.iter().all(has_kept_place),
            "{fault:?} of n{victim} has hit others: {before:?} is now {now:?}"
        );
    }
    cluster.heal()
}

fn cut_follower(cluster: &mut Cluster) -> Result<()> {
    let Partition { leader, replicas, .. } = cluster.partitions().swap_remove(0);
    // Neither node may be the controller, because both must still reach it.
    let Some(follower) = replicas.iter().copied().find(|id| *id != leader && !cluster.leads(*id)) else {
        return Ok(());
    };
    if cluster.leads(leader) {
        return Ok(());
    }
    cluster.network.cut(&cluster.nodes[&follower].machine.host, &cluster.nodes[&leader].machine.host);
    cluster.tally.cuts += 1;
    let has_left = |cluster: &Cluster| !cluster.partitions()[0].isr.contains(&follower);
    cluster.expect_within(HANDOVER_MAX * 2, "the follower is out of the way", has_left)?;
    ensure!(cluster.partitions()[0].leader == leader, "n{leader} was replaced, although all others reach it");
    cluster.heal()
}

fn slow_down_all(cluster: &mut Cluster) -> Result<()> {
    let before = cluster.partitions();
    let all = cluster.alive();
    for id in &all {
        cluster.delay_disk(*id, SLOW_BY);
    }
    cluster.run_for(HANDOVER_MAX * 3)?;
    ensure!(
        cluster.partitions() == before,
        "all disks are slow, and {before:?} is now {:?}",
        cluster.partitions()
    );
    all.into_iter().try_for_each(|id| cluster.repair(Repair::Disk(id)))?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)
}
