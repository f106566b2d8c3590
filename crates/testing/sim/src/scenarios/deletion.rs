//! A topic is written and then left idle, while retention, DeleteRecords or compaction removes its segments. Their space
//! must be freed on every replica without a further append.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::workload::Configs;
use crate::clients::Clients;
use crate::clients::keyed::Model;
use crate::cluster::{Cluster, Tally};
use crate::node::SimNode;
use crate::plan::Plan;
use crate::world::World;

/// The cases, of which the seed picks one: the topic's settings, and whether a client sends DeleteRecords.
const STORIES: [(Configs, bool); 5] = [
    (&[("retention.ms", "1000")], false),
    (&[("retention.ms", "1000"), ("flush.messages", "1000000")], false),
    (&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")], false),
    (&[("cleanup.policy", "compact,delete"), ("retention.ms", "1000"), ("flush.messages", "7")], false),
    (&[("flush.messages", "1000000")], true),
];
/// How long freeing may take: enough for the next retention check, the segment delete delay, and a sync.
const FREEING: Duration = Duration::from_secs(3);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, no segment is deleted, or a deleted file stays open.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::separate_controller();
    for key in ["log.cleaner.backoff.ms", "log.segment.delete.delay.ms"] {
        plan.common.insert(key.to_owned(), "100".to_owned());
    }
    let mut cluster = Cluster::new(world, plan)?;
    let found = rounds(&mut cluster);
    *tally = cluster.tally.clone();
    found.map(|()| Vec::new())
}

fn rounds(cluster: &mut Cluster) -> Result<()> {
    let world = cluster.world.clone();
    let (configs, is_trimmed) = STORIES[world.seed() as usize % STORIES.len()];
    let mut clients =
        Clients::new(&world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let model = Model::default();
    // Remove the clock skew, because the records carry the simulation's start time and retention compares with it.
    cluster.nodes.values().for_each(|node| node.machine.skew_ms.store(0, Ordering::Relaxed));
    cluster.start_all()?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
    cluster.complete(&mut clients, |here| async move { here.create_topic_with(1, 3, configs).await })?;
    for _ in 0..2 {
        cluster.complete(&mut clients, |here| here.write_keys(model.clone(), 30 + world.below(10), None))?;
        if is_trimmed {
            cluster.complete(&mut clients, |here| here.delete_records(model.clone(), model.end()))?;
        }
        cluster.run_for(FREEING)?;
        for node in cluster.nodes.values() {
            let open = node.disk.deleted_open_files();
            ensure!(open.is_empty(), "space is freed: n{} keeps deleted files open: {open:?}", node.id);
        }
    }
    cluster.tally.records = model.end() as u64;
    let mut replicas = cluster.nodes.values().filter_map(SimNode::node).flat_map(|node| node.replicas());
    ensure!(replicas.all(|replica| replica.bytes < 3 * 4096), "a replica has deleted too few segments");
    Ok(())
}
