//! A cluster of 1 to 7 nodes under admin and produce load, with voter changes and reassignments. Nodes are killed,
//! frozen, disconnected, and lose power or disk space; then the faults stop.
//!
//! Within a bounded time after that, all nodes follow one leader, all images are equal, every broker is unfenced, no
//! reassignment is pending, `__meta` exists once, and all clients finish. The clients' responses are then checked
//! against the committed metadata log, and the records that they read against the produce responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_raft::Role;
use chronik_types::NodeId;

use super::single_node::judge;
use crate::clients::Clients;
use crate::clients::produce::TOPIC;
use crate::clients::records::Oracle;
use crate::clients::topics::Topics;
use crate::cluster::{Cluster, Tally};
use crate::node::SimNode;
use crate::plan::{NodePlan, Plan};
use crate::world::World;

pub(super) const META: &str = "__meta";
const PARTITIONS: i32 = 3;
const ADMINS: u64 = 3;
/// The clients' possible think times. Load is kept light, because this scenario is about the faults.
const THINK_TIME: [Duration; 2] = [Duration::from_millis(600), Duration::from_millis(60)];
/// How long faults are injected.
const FAULT_PHASE: Duration = Duration::from_secs(20);
/// How long the cluster may take to settle after the faults have stopped.
pub(super) const SETTLE_MAX: Duration = Duration::from_mins(1);
/// How long open transactions may take to end. Their timeouts run on wall clocks, which differ by up to a minute
/// between the coordinator that began one and its successor.
pub(super) const TRANSACTIONS_END_MAX: Duration = SETTLE_MAX.saturating_add(Duration::from_mins(1));

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let plan = Plan::draw(world);
    let mut cluster = Cluster::new(world, plan)?;
    let clients = Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let think_time = THINK_TIME[world.below(2) as usize];
    let mut work = Work {
        clients: clients.with_pauses(think_time).rude(),
        records: Oracle::default(),
        topics: Topics::default(),
        voter_changes: Arc::default(),
        moves: Arc::default(),
    };
    work.start(&cluster);
    let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
    for id in ids {
        cluster.start(id)?;
    }
    let found = fault_phase(&mut cluster).and_then(|()| rest(&mut cluster, &mut work));
    *tally = cluster.tally.clone();
    work.count(&cluster, tally);
    found
}

/// The clients and their oracles.
struct Work {
    clients: Clients,
    records: Oracle,
    topics: Topics,
    voter_changes: Arc<AtomicU64>,
    moves: Arc<AtomicU64>,
}

impl Work {
    fn start(&mut self, cluster: &Cluster) {
        let brokers = cluster.plan.brokers().len() as i16;
        for admin in 1..=ADMINS {
            let topics = self.topics.clone();
            self.clients.run(&format!("c{admin}"), |here| here.administer(topics, brokers.min(3)));
        }
        for partition in 0..PARTITIONS {
            let written = self.records.clone();
            let read = self.records.clone();
            self.clients.run("c1", |here| async move {
                here.create_topic(PARTITIONS, brokers.min(3)).await;
                here.produce(written, partition).await;
            });
            self.clients.run("c2", |here| here.follow(read, partition));
        }
        if brokers > 1 {
            let nodes = cluster.nodes.values().filter(|node| node.plan.is_broker);
            let ids = nodes.map(|node| node.id).collect();
            let moves = Arc::clone(&self.moves);
            self.clients.run("c3", |here| here.move_replicas(PARTITIONS, ids, moves));
        }
        if cluster.plan.is_dynamic {
            let nodes = cluster.nodes.values().map(|node| &node.plan);
            let controllers: Vec<NodePlan> = nodes.filter(|plan| plan.is_controller).cloned().collect();
            let changes = Arc::clone(&self.voter_changes);
            self.clients.run("c3", |here| here.change_voters(controllers, changes));
        }
    }

    /// Returns the first few violations that the oracles found.
    fn client_violations(&self) -> Vec<String> {
        let mut wrong = self.records.violations();
        wrong.extend(self.topics.violations());
        wrong.truncate(5);
        wrong
    }

    fn count(&self, cluster: &Cluster, tally: &mut Tally) {
        tally.elections = cluster.invariants.elections;
        tally.snapshots = cluster.invariants.snapshots;
        tally.voter_changes = self.voter_changes.load(Ordering::Relaxed);
        tally.moves = self.moves.load(Ordering::Relaxed);
        tally.topics = self.topics.created_count();
        tally.changes = cluster.invariants.committed.end().0 as u64;
        tally.records = self.records.acked_count() as u64;
    }
}

fn fault_phase(cluster: &mut Cluster) -> Result<()> {
    let most = [200, 600, 1500, 4000][cluster.world.below(4) as usize];
    while cluster.world.now() < FAULT_PHASE {
        let interval = cluster.world.duration(Duration::from_millis(20), Duration::from_millis(most));
        cluster.run_until(cluster.world.now() + interval, |_| false)?;
        cluster.inject_random_fault()?;
    }
    cluster.heal()
}

fn rest(cluster: &mut Cluster, work: &mut Work) -> Result<Vec<String>> {
    cluster.expect_within(SETTLE_MAX, "settled", is_settled)?;
    work.clients.stop();
    let finished = cluster.expect_within(SETTLE_MAX, "clients have finished", |_| !work.clients.are_busy());
    finished.with_context(|| {
        format!("clients still {} {:?}", work.clients.describe(), work.client_violations())
    })?;
    cluster
        .expect_within(SETTLE_MAX, "settled again", |cluster| is_settled(cluster) && is_committed(cluster))?;
    let read = Arc::new(AtomicBool::new(false));
    judge(&mut work.clients, &work.records, &read);
    cluster.expect_within(SETTLE_MAX, "everything is read", |_| read.load(Ordering::Relaxed))?;
    let mut found = work.client_violations();
    found.extend(work.topics.judge(&cluster.invariants.committed, &[META, TOPIC]));
    Ok(found)
}

/// Whether every leader's high watermark has reached its log end, which takes a new leader a moment.
fn is_committed(cluster: &Cluster) -> bool {
    let nodes = cluster.nodes.values().filter_map(SimNode::node);
    let mut led = nodes.flat_map(|node| node.replicas()).filter(|replica| replica.leads);
    led.all(|replica| replica.high_watermark == replica.log_end)
}

/// Whether the cluster is settled, every ISR is complete, and no voter is catching up after damage.
pub(super) fn is_fully_replicated(cluster: &Cluster) -> bool {
    let nodes: Vec<_> = cluster.nodes.values().filter_map(SimNode::node).collect();
    let Some(image) = nodes.first().map(|node| node.inspect().image) else { return false };
    let mut partitions = image.state.topics().flat_map(|topic| topic.partitions.values());
    is_settled(cluster)
        && partitions.all(|partition| partition.isr.len() == partition.replicas.len())
        && nodes.iter().all(|node| !node.inspect().quorum.has_lost_log)
}

/// Whether all nodes follow one leader and have equal images, all brokers are active, no reassignment is pending, and
/// `__meta` exists.
pub(super) fn is_settled(cluster: &Cluster) -> bool {
    let nodes: Vec<_> =
        cluster.nodes.values().filter_map(|node| Some((node, node.node()?.inspect()))).collect();
    let Some((_, first)) = nodes.first() else { return false };
    let leads = nodes.iter().filter(|(_, seen)| seen.quorum.role == Role::Leader).count();
    let agree = nodes.iter().all(|(_, seen)| {
        (seen.quorum.epoch, seen.quorum.leader, seen.image.end)
            == (first.quorum.epoch, first.quorum.leader, first.image.end)
    });
    let image = &first.image.state;
    let mut partitions = image.topics().flat_map(|topic| topic.partitions.values());
    let is_moving = partitions.any(|partition| partition.is_reassigning());
    let serves = |id| image.broker(id).is_some_and(|broker| broker.is_active());
    nodes.len() == cluster.nodes.len()
        && leads == 1
        && agree
        && nodes.iter().all(|(node, _)| node.has_joined() && (!node.plan.is_broker || serves(node.id)))
        && image.topic_named(META).is_some()
        && !is_moving
}
