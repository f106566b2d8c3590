//! One node under load is repeatedly crashed (losing or tearing unsynced data), halted by injected disk faults, and
//! restarted. Then the faults stop, every producer gets its acknowledgements, and the logs are checked.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use chronik_types::NodeId;
use chronik_types::marks::{self, Mark};

use crate::clients::Clients;
use crate::clients::records::Oracle;
use crate::cluster::{Cluster, Tally};
use crate::node::Death;
use crate::plan::Plan;
use crate::world::World;

const NODE: NodeId = NodeId(1);
const PARTITIONS: i32 = 3;
/// How long faults are injected.
const FAULT_PHASE: Duration = Duration::from_secs(6);
/// The timeout of each step after the faults have stopped.
const SETTLE_MAX: Duration = Duration::from_mins(2);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the node does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut cluster = Cluster::new(world, Plan::single())?;
    let oracle = Oracle::default();
    let mut clients = Clients::new(world, &cluster.network, cluster.plan.brokers(), Vec::new());
    start_clients(&mut clients, &oracle);
    cluster.start(NODE)?;
    let found = fault_phase(&mut cluster).and_then(|()| rest(&mut cluster, &mut clients, &oracle));
    *tally = cluster.tally.clone();
    tally.records = oracle.acked_count() as u64;
    found?;
    Ok(oracle.violations())
}

fn start_clients(clients: &mut Clients, oracle: &Oracle) {
    for partition in (0..PARTITIONS).chain([0]) {
        let oracle = oracle.clone();
        clients.run("c1", |here| async move {
            here.create_topic(PARTITIONS, 1).await;
            here.produce(oracle, partition).await;
        });
    }
    for partition in 0..PARTITIONS {
        let oracle = oracle.clone();
        clients.run("c1", |here| async move { here.follow(oracle, partition).await });
    }
}

fn fault_phase(cluster: &mut Cluster) -> Result<()> {
    while cluster.world.now() < FAULT_PHASE {
        let interval = cluster.world.duration(Duration::from_millis(20), Duration::from_millis(1500));
        cluster.run_until(cluster.world.now() + interval, |_| false)?;
        match cluster.world.below(100) {
            0..=24 => cluster.inject_disk_fault(NODE),
            25..=44 => cluster.crash_for_a_moment(Death::Killed)?,
            45..=69 => {
                cluster.run_past_overlap()?;
                cluster.crash_for_a_moment(Death::PowerLoss)?;
            }
            _ => cluster.crash_for_a_moment(Death::PowerLoss)?,
        }
    }
    cluster.heal()
}

impl Cluster {
    /// Runs until shortly after a sync has finished that does not cover its log's last append.
    fn run_past_overlap(&mut self) -> Result<()> {
        let before = marks::hits(Mark::AppendDuringSync);
        let until = self.world.now() + Duration::from_millis(500);
        while marks::hits(Mark::AppendDuringSync) == before && self.world.now() < until {
            self.step()?;
        }
        self.run_for(self.world.duration(Duration::from_micros(100), Duration::from_millis(5)))
    }

    fn crash_for_a_moment(&mut self, death: Death) -> Result<()> {
        self.crash(NODE, death);
        self.start(NODE)
    }
}

fn rest(cluster: &mut Cluster, clients: &mut Clients, oracle: &Oracle) -> Result<()> {
    clients.stop();
    cluster.expect_within(SETTLE_MAX, "clients have finished", |_| !clients.are_busy())?;
    let read = Arc::new(AtomicBool::new(false));
    judge(clients, oracle, &read);
    cluster.expect_within(SETTLE_MAX, "everything is read", |_| read.load(Ordering::Relaxed))
}

/// Reads all partitions, checks them with the oracle, and then sets `read`.
pub(super) fn judge(clients: &mut Clients, oracle: &Oracle, read: &Arc<AtomicBool>) {
    let oracle = oracle.clone();
    let read = Arc::clone(read);
    clients.run("c1", |here| async move {
        for partition in 0..PARTITIONS {
            let log = here.read_all(&oracle, partition).await;
            oracle.judge(partition, &log);
        }
        read.store(true, Ordering::Relaxed);
    });
}

impl Cluster {
    /// Runs until a condition is true.
    ///
    /// # Errors
    /// An invariant is violated, or the condition does not become true within `most`.
    pub fn expect_within(
        &mut self,
        most: Duration,
        what: &str,
        mut is_so: impl FnMut(&Cluster) -> bool,
    ) -> Result<()> {
        self.run_until(self.world.now() + most, &mut is_so)?;
        if is_so(self) {
            return Ok(());
        }
        let nodes: Vec<String> = self.nodes.values().map(|node| node.describe()).collect();
        bail!("no rest {most:?} after the last fault: never {what}\n{}", nodes.join("\n"))
    }
}
