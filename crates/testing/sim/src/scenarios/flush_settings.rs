//! `flush.messages` is raised and set back to 1 while producers write. No follower may stop fetching, even though no
//! sync was scheduled for the records that it appended while the value was high.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::workload;
use crate::clients::Clients;
use crate::clients::produce::TOPIC;
use crate::clients::records::Oracle;
use crate::cluster::{Cluster, Tally};
use crate::node::SimNode;
use crate::plan::Plan;
use crate::world::World;

const ROUNDS: u32 = 2;
/// After each change, the scenario waits this long, and then watches the partitions' progress for as long again.
const HOLD: Duration = Duration::from_secs(3);
const TOPIC_RESOURCE: i8 = 2;

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, a partition stops accepting records, or a follower stops fetching.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let cluster = Cluster::new(world, Plan::draw_redundant(world))?;
    workload::run(cluster, 3, &[], tally, change_back_and_forth)
}

fn change_back_and_forth(cluster: &mut Cluster, records: &Oracle) -> Result<()> {
    let mut operator =
        Clients::new(&cluster.world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    for value in (0..ROUNDS).flat_map(|_| ["1000000", "1"]) {
        operator.run("c3", move |here| async move {
            here.configure(TOPIC_RESOURCE, &TOPIC.into(), &[("flush.messages", value)]).await;
        });
        cluster.expect_within(SETTLE_MAX, "the setting is changed", |_| !operator.are_busy())?;
        cluster.run_for(HOLD)?;
        let before = records.acked_by_partition();
        cluster.run_for(HOLD)?;
        let has_grown = |(partition, count)| before.get(&partition) < Some(&count);
        ensure!(
            records.acked_by_partition().into_iter().all(has_grown),
            "a partition takes no records with flush.messages={value}"
        );
        let stalls: Vec<_> = cluster
            .nodes
            .values()
            .filter_map(SimNode::node)
            .flat_map(|node| node.stalled_replicas())
            .collect();
        ensure!(
            stalls.is_empty() && is_fully_replicated(cluster),
            "with flush.messages={value}, followers are behind: {stalls:?}"
        );
    }
    Ok(())
}
