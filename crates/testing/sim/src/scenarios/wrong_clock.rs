//! After a loss of power, the first broker to return has a clock that is a year ahead. No record may expire, whether the
//! controller is a node of its own or that broker.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_types::{NodeId, Offset};

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use crate::clients::Clients;
use crate::clients::keyed::Model;
use crate::cluster::{Cluster, Tally};
use crate::node::{Death, SimNode};
use crate::plan::Plan;
use crate::world::World;

const YEAR_MS: i64 = 365 * 86_400_000;
const CONTROLLER: NodeId = NodeId(1);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or a replica deletes records.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::separate_controller();
    if world.seed().is_multiple_of(2) {
        plan.nodes.pop();
        plan.nodes[0].is_broker = true;
    }
    let first = plan.broker_ids()[0];
    let mut cluster = Cluster::new(world, plan)?;
    let mut clients =
        Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let model = Model::default();
    cluster.start_all()?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
    let configs = &[("retention.ms", "86400000")];
    cluster.complete(&mut clients, |here| async move { here.create_topic_with(1, 3, configs).await })?;
    cluster.complete(&mut clients, |here| here.write_keys(model.clone(), 30, None))?;
    // Retention deletes only below the high watermark, so wait until the high watermark has been checkpointed.
    cluster.run_for(Duration::from_secs(6))?;
    for id in cluster.alive() {
        cluster.crash(id, Death::PowerLoss);
    }
    cluster.nodes[&first].machine.skew_ms.store(YEAR_MS, Ordering::Relaxed);
    cluster.start(CONTROLLER)?;
    cluster.start(first)?;
    cluster.run_for(Duration::from_secs(20))?;
    cluster.start_all()?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
    cluster.run_for(Duration::from_secs(3))?;
    *tally = Tally { records: model.end() as u64, ..cluster.tally.clone() };
    for replica in cluster.nodes.values().filter_map(SimNode::node).flat_map(|node| node.replicas()) {
        ensure!(
            replica.log_start == Offset::ZERO,
            "{} has expired up to {}",
            replica.name,
            replica.log_start
        );
    }
    Ok(Vec::new())
}
