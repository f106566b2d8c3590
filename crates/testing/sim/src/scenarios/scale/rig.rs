//! The cluster of the scale scenario, its steps, and the counting of what they cost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use chronik_broker::Node;
use chronik_fakes::disk::Counts;
use chronik_metadata::cluster::{ClusterState, Partition};
use chronik_types::{NodeId, SortedMap};
use uuid::Uuid;

use super::requests::{Client, Key};
use crate::cluster::Cluster;
use crate::node::Death;
use crate::plan::{NodePlan, Plan};
use crate::world::{CLIENTS, Life, World};

/// `FIRST` is the controller and a broker. `SECOND` is the broker that is stopped and killed. `LATE` joins later.
pub(super) const FIRST: NodeId = NodeId(1);
pub(super) const SECOND: NodeId = NodeId(2);
pub(super) const LATE: NodeId = NodeId(3);

/// Long enough for several rounds of all periodic work.
pub(super) const ROUNDS: Duration = Duration::from_mins(1);

/// The simulated time after which a step has failed.
const STEP_MAX: Duration = Duration::from_mins(20);
/// The simulated time between two evaluations of a condition, which may look at every partition.
const POLL: Duration = Duration::from_secs(2);

/// Operation counts, summed over all nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// Times that a partition was locked.
    pub(super) locks: u64,
    /// Syncs of a file, a directory or a whole file system.
    pub(super) syncs: u64,
    /// Existing files that were opened.
    pub(super) opens: u64,
    /// Files and directories that were created.
    pub(super) creates: u64,
    /// The opens and creates of a running node's tasks, as opposed to its blocking jobs.
    pub(super) on_network_thread: u64,
}

impl Cost {
    /// Describes each count that is above its bound in `most`.
    pub(super) fn above(&self, most: &Cost) -> impl Iterator<Item = String> + use<> {
        let visit = "take partitions from `Partitions::visit` or from the metadata delta, not from \
                     `Partitions::all`, and leave those with nothing to do unmarked";
        let share = "let many logs share one sync, of the journal or by `FileSystem::sync`";
        let skip = "leave unchanged and bare logs alone, and write the checkpoint files once for all logs";
        let defer = "do that in a job of `Env::block`, or append to a write buffer";
        let counts = [
            ("partition locks", self.locks, most.locks, visit),
            ("syncs", self.syncs, most.syncs, share),
            ("files opened", self.opens, most.opens, skip),
            ("files created", self.creates, most.creates, skip),
            (
                "files opened or created on a network thread",
                self.on_network_thread,
                most.on_network_thread,
                defer,
            ),
        ];
        counts.into_iter().filter(|(_, count, most, _)| count > most).map(|(what, count, most, remedy)| {
            format!("{count} {what}, where {most} are allowed: {remedy} (docs/design/scale.md)")
        })
    }
}

pub(super) struct Rig {
    cluster: Cluster,
    count: u64,
    cost: Cost,
    /// The last readings of each node's disk counters and lock counters, which `cost` already includes.
    disks: SortedMap<NodeId, Counts>,
    locks: SortedMap<Life, u64>,
}

fn plan() -> Plan {
    let node = |id| NodePlan {
        id,
        is_broker: true,
        is_controller: id == FIRST,
        votes: id == FIRST,
        directory: Uuid::nil(),
    };
    let mut plan =
        Plan { nodes: [FIRST, SECOND, LATE].map(node).into(), is_dynamic: false, ..Plan::single() };
    // Use the default sizes, but run the infrequent periodic tasks more often than by default.
    plan.common.retain(|key, _| !key.contains("bytes"));
    for (key, value) in [
        ("log.retention.check.interval.ms", "10000"),
        ("log.flush.offset.checkpoint.interval.ms", "10000"),
        ("producer.id.expiration.check.interval.ms", "10000"),
        ("broker.session.timeout.ms", "9000"),
        ("auto.leader.rebalance.enable", "false"),
    ] {
        plan.common.insert(key.to_owned(), value.to_owned());
    }
    plan
}

fn partitions(state: &ClusterState) -> impl Iterator<Item = (Key, &Partition)> {
    let topics = state.topics().filter(|topic| topic.name.starts_with("t-"));
    topics.flat_map(|topic| topic.partitions.iter().map(|(index, one)| ((topic.name.clone(), *index), one)))
}

impl Rig {
    pub(super) fn new(world: &World, count: u64) -> Result<Rig> {
        let mut cluster = Cluster::new(world, plan())?;
        for node in cluster.nodes.values_mut() {
            node.disk.prefer_whole_syncs();
            node.open_files_max = 1_000;
            node.busy_appends = chronik_log::JournalOptions::BUSY_APPENDS;
        }
        Ok(Rig { cluster, count, cost: Cost::default(), disks: SortedMap::new(), locks: SortedMap::new() })
    }

    /// Returns what `step` costs.
    pub(super) fn measure(&mut self, step: impl FnOnce(&mut Rig) -> Result<()>) -> Result<Cost> {
        self.note_all();
        self.cost = Cost::default();
        step(self)?;
        self.note_all();
        Ok(self.cost)
    }

    fn note_all(&mut self) {
        for id in [FIRST, SECOND, LATE] {
            self.note(id, false);
        }
    }

    /// Adds a node's operations since the last call to `cost`.
    fn note(&mut self, id: NodeId, on_network_thread: bool) {
        let node = &self.cluster.nodes[&id];
        let now = node.disk.counts();
        let before = self.disks.insert(id, now).unwrap_or_default();
        let opens = now.opens - before.opens;
        let creates = now.creates - before.creates;
        self.cost.syncs += now.syncs - before.syncs;
        self.cost.opens += opens;
        self.cost.creates += creates;
        self.cost.on_network_thread += if on_network_thread { opens + creates } else { 0 };
        if let (Some(life), Some(node)) = (node.life, node.node()) {
            let now = node.partition_lock_count();
            self.cost.locks += now - self.locks.insert(life, now).unwrap_or(0);
        }
    }

    fn step(&mut self) -> Result<()> {
        let step = self.cluster.world.step().context("the simulation has no further events")?;
        let Some(node) = self.cluster.nodes.values().find(|node| node.life == Some(step.life)) else {
            return Ok(());
        };
        let id = node.id;
        let has_left = node.has_left();
        // Starting and stopping do not count as work on a network thread, because a real node does both on its main
        // thread.
        let is_serving = node.has_joined() && node.node().is_some_and(|node| !node.is_leaving());
        self.note(id, step.is_task && is_serving);
        if step.halted && !has_left {
            bail!("{} halts", self.cluster.nodes[&id].describe());
        } else if step.halted {
            self.cluster.crash(id, Death::Killed);
        }
        Ok(())
    }

    pub(super) fn pass(&mut self, time: Duration) -> Result<()> {
        let end = self.cluster.world.now() + time;
        while self.cluster.world.now() < end {
            self.step()?;
        }
        Ok(())
    }

    fn until(&mut self, what: &str, holds: impl Fn(&Rig) -> bool) -> Result<()> {
        let end = self.cluster.world.now() + STEP_MAX;
        while !holds(self) {
            if self.cluster.world.now() > end {
                bail!("no end of waiting until {what}");
            }
            self.pass(POLL)?;
        }
        Ok(())
    }

    /// Runs a client's task to its end.
    fn client<F>(&mut self, what: &str, task: impl FnOnce(Client) -> F) -> Result<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let task = task(Client::new(&self.cluster.world, &self.cluster.network));
        let is_done = Arc::new(AtomicBool::new(false));
        let done = Arc::clone(&is_done);
        let whole = async move {
            task.await;
            done.store(true, Ordering::Relaxed);
        };
        self.cluster.world.spawn(CLIENTS, Box::pin(whole));
        let end = self.cluster.world.now() + STEP_MAX;
        while !is_done.load(Ordering::Relaxed) {
            if self.cluster.world.now() > end {
                bail!("no end of {what}");
            }
            self.step()?;
        }
        Ok(())
    }

    fn controller(&self) -> Arc<Node> {
        self.cluster.nodes[&FIRST].node().expect("the controller stays up")
    }

    fn all_are(&self, holds: impl Fn(&Partition) -> bool) -> bool {
        let image = self.controller().inspect().image;
        partitions(&image.state).filter(|(_, partition)| holds(partition)).count() as u64 == self.count
    }

    fn led_by(&self, id: NodeId) -> Vec<Key> {
        let image = self.controller().inspect().image;
        partitions(&image.state).filter(|(_, partition)| partition.leader == id).map(|(key, _)| key).collect()
    }

    pub(super) fn start(&mut self, id: NodeId) -> Result<()> {
        self.cluster.start(id)?;
        self.until("a node has started", |rig| rig.cluster.nodes[&id].has_joined())
    }

    pub(super) fn stop(&mut self, id: NodeId) -> Result<()> {
        self.cluster.stop(id);
        self.until("a node has stopped", |rig| rig.cluster.nodes[&id].life.is_none())
    }

    /// Kills the second broker, and waits until the first is alone in every ISR.
    pub(super) fn crash(&mut self) -> Result<()> {
        self.cluster.crash(SECOND, Death::Killed);
        self.until("the failover is over", |rig| rig.all_are(|one| one.leader == FIRST && one.isr.len() == 1))
    }

    /// Starts the second broker, and waits until it is in every ISR.
    pub(super) fn bring_back(&mut self) -> Result<()> {
        self.start(SECOND)?;
        self.until("all replicas are in sync", |rig| rig.all_are(|one| one.isr.len() == 2))
    }

    pub(super) fn create_topics(&mut self) -> Result<()> {
        let count = self.count;
        self.client("creating topics", |client| client.create_topics(FIRST, count))?;
        self.until("all partitions exist", |rig| rig.all_are(Partition::has_leader))?;
        self.pass(ROUNDS)
    }

    /// Writes a record to every partition, with acks=all.
    pub(super) fn write_all(&mut self) -> Result<()> {
        [FIRST, SECOND].into_iter().try_for_each(|id| {
            let led = self.led_by(id);
            self.client("writing to all partitions", |client| client.write(id, led, -1))
        })
    }

    /// Writes a record a second to one partition.
    pub(super) fn write_one_for(&mut self, time: Duration) -> Result<()> {
        let one = self.led_by(FIRST).swap_remove(0);
        (0..time.as_secs()).try_for_each(|_| {
            self.client("writing to one partition", |client| client.write(FIRST, vec![one.clone()], -1))?;
            self.pass(Duration::from_secs(1))
        })
    }

    /// Kills the second broker while each partition that it leads has a record that the first has not replicated.
    pub(super) fn diverge(&mut self) -> Result<()> {
        let led = self.led_by(SECOND);
        self.cluster.set_paused(FIRST, true);
        self.client("writing without replication", |client| client.write(SECOND, led, 1))?;
        self.pass(Duration::from_secs(1))?;
        self.cluster.crash(SECOND, Death::Killed);
        self.cluster.set_paused(FIRST, false);
        self.crash()
    }

    pub(super) fn scrape(&self) {
        for node in self.cluster.nodes.values().filter_map(crate::node::SimNode::node) {
            node.metrics_page();
        }
    }
}
