//! One broker of three or more has a full disk for a long time, and must not delay the others. Every partition accepts
//! records throughout, and the broker catches up once there is space.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_replica::view::ReplicaView;
use chronik_types::PartitionIndex;

use super::workload;
use crate::clients::produce::TOPIC;
use crate::clients::records::Oracle;
use crate::cluster::{Cluster, Tally};
use crate::journal;
use crate::plan::Plan;
use crate::world::World;

/// The longest that a partition may go without an acknowledgement, allowing for clients to find its new leader.
const GAP_MAX: Duration = Duration::from_secs(5);
const GAPS: u32 = 8;
const RESERVE_BYTES: u64 = 64 << 10;

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, a partition stops accepting records, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::draw_redundant(world);
    // Make the lag timeout too long to be what removes the replica from the ISR.
    plan.common.insert("replica.lag.time.max.ms".to_owned(), "30000".to_owned());
    let mut cluster = Cluster::new(world, plan)?;
    cluster.nodes.values_mut().for_each(|node| node.reserve_bytes = RESERVE_BYTES);
    workload::run(cluster, 3, &[], tally, fill_one)
}

/// Describes a partition's replicas and ISR on every node, for failure messages.
fn describe(cluster: &Cluster, partition: i32) -> String {
    let nodes = cluster.nodes.iter().filter_map(|(id, node)| Some((id, node.node()?)));
    let lines = nodes.flat_map(|(id, node)| {
        let here = move |copy: &ReplicaView| *copy.name.topic == *TOPIC && copy.name.partition.0 == partition;
        let image = node.inspect().image;
        let registered = image.state.topic_named(TOPIC).and_then(|topic| {
            let found = topic.partition(PartitionIndex(partition))?;
            Some(format!("leader {}, in sync {:?}", found.leader, found.isr))
        });
        let copies = node.replicas().into_iter().filter(here);
        copies.map(move |copy| format!("n{id}: {registered:?} {copy:?}")).collect::<Vec<_>>()
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn fill_one(cluster: &mut Cluster, records: &Oracle) -> Result<()> {
    let Some(victim) = cluster.world.pick(&cluster.plan.broker_ids()) else { return Ok(()) };
    let disk = cluster.nodes[&victim].disk.clone();
    disk.set_capacity(disk.used_bytes() + cluster.world.below(2000));
    journal::note(&format!("the disk of n{victim} is full"));
    cluster.tally.disk_faults += 1;
    for _ in 0..GAPS {
        let before = records.acked_by_partition();
        cluster.run_until(cluster.world.now() + GAP_MAX, |_| false)?;
        let after = records.acked_by_partition();
        if let Some((partition, _)) = before.iter().find(|(partition, count)| after[*partition] == **count) {
            bail!(
                "partition {partition} took nothing for {GAP_MAX:?} while the disk of n{victim} was full\n{}",
                describe(cluster, *partition)
            );
        }
    }
    journal::note("there is room");
    disk.set_capacity(u64::MAX);
    Ok(())
}
