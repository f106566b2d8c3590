//! Failures that leave the process running, with Kafka's default timeouts: a hung or slow disk, a frozen process, a
//! broker that no node can connect to, or a follower cut off from one leader. Soon after the failure timeout, the
//! faulty node must lose the leaderships and ISR memberships that the fault affects. Healthy nodes must keep theirs.
//! The faulty node must later recover on its own. If all disks are slow, nothing may change. With the default timeout,
//! nothing may change either if a fault ends within six seconds.

use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_metadata::cluster::Partition;
use chronik_types::NodeId;

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::workload;
use crate::clients::records::Oracle;
use crate::cluster::{Cluster, Repair, Tally};
use crate::plan::{Plan, QUICK_FAILOVER, has_quick_failover, host};
use crate::world::World;

/// The longest fault that the default timeout must sit out.
const HICCUP_MAX: Duration = Duration::from_secs(6);
/// The deadline for every partition to accept records again. Clients time out after 4 s, and may retry the failed node
/// once.
const RECORDS_MAX: Duration = Duration::from_secs(20);
/// How long the brokers that follow none of a suspect's partitions try to reach it: half of the default timeout.
const SECOND_OPINION: Duration = Duration::from_secs(5);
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
            if !has_quick_failover(world) {
                sit_out_hiccup(cluster)?;
            }
            match fault {
                Fault::AllSlow => slow_down_all(cluster),
                Fault::CutFromOneLeader => cut_follower(cluster),
                _ => fail_one(cluster, records, fault),
            }
        },
    )
}

/// Returns the deadline for moving leadership and shrinking the ISRs. With the default timeout, the quorum replaces a
/// silent controller first, and the new one gives each broker a whole session.
fn handover_max(cluster: &Cluster) -> Duration {
    if has_quick_failover(&cluster.world) { QUICK_FAILOVER * 2 } else { Duration::from_secs(14) }
}

fn sit_out_hiccup(cluster: &mut Cluster) -> Result<()> {
    let world = cluster.world.clone();
    let before = cluster.partitions();
    let all = cluster.alive();
    let Some(victim) = world.pick(&all) else { return Ok(()) };
    let lasts = world.duration(HICCUP_MAX / 2, HICCUP_MAX * 3 / 2).min(HICCUP_MAX);
    match world.below(3) {
        0 => cluster.hang_disk(victim, lasts),
        1 => {
            cluster.set_paused(victim, true);
            cluster.repair_in(lasts, Repair::Resume(victim));
        }
        _ => {
            for other in all.into_iter().filter(|id| *id != victim) {
                cluster.network.cut(&host(victim), &host(other));
                cluster.network.cut(&host(other), &host(victim));
            }
            cluster.repair_in(lasts, Repair::Network);
        }
    }
    cluster.run_for(HICCUP_MAX * 2)?;
    let after = cluster.partitions();
    ensure!(after == before, "a fault of n{victim} for {lasts:?} has changed {before:?} to {after:?}");
    Ok(())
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
    let mut handover_max = handover_max(cluster);
    if fault == Fault::Firewall && !has_quick_failover(&cluster.world) {
        handover_max += SECOND_OPINION;
    }
    match fault {
        Fault::Hang => cluster.hang_disk(victim, handover_max + RECORDS_MAX),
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
    cluster.run_until(began + handover_max, has_handed_over)?;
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
    cluster.expect_within(handover_max(cluster) * 2, "the follower is out of the way", has_left)?;
    ensure!(cluster.partitions()[0].leader == leader, "n{leader} was replaced, although all others reach it");
    cluster.heal()
}

fn slow_down_all(cluster: &mut Cluster) -> Result<()> {
    let before = cluster.partitions();
    let all = cluster.alive();
    for id in &all {
        cluster.delay_disk(*id, SLOW_BY);
    }
    cluster.run_for(handover_max(cluster) * 3)?;
    ensure!(
        cluster.partitions() == before,
        "all disks are slow, and {before:?} is now {:?}",
        cluster.partitions()
    );
    all.into_iter().try_for_each(|id| cluster.repair(Repair::Disk(id)))?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)
}
