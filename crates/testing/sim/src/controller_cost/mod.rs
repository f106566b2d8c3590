//! Measures what a large cluster costs its active controller.
//!
//! Three controllers are real nodes with the default configuration. The brokers are models that send a real broker's
//! requests, and do nothing else. The controller's processor time is the time spent in its steps, so it includes
//! snapshots and the simulated disk and network, but no system call and no TLS.

mod broker;
mod requests;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_broker::Node;
use chronik_metadata::cluster::ClusterState;
use chronik_raft::Role;
use chronik_types::{NodeId, SortedMap};
use uuid::Uuid;

use crate::client::Address;
use crate::journal;
use crate::network::Network;
use crate::node::SimNode;
use crate::plan::{CLUSTER_ID, CONTROLLER_PORT, DATA, NodePlan, Plan, host};
use crate::world::{Life, World};
use broker::{Broker, Route};
pub use requests::PER_TOPIC;

const CONTROLLERS: i32 = 3;
/// How often a phase is checked for completion, and its timeout. Both are in simulated time.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const PHASE_MAX: Duration = Duration::from_mins(10);

/// The cluster to measure.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// The number of brokers. It must be at least four, so that one can fail.
    pub brokers: i32,
    /// The number of topics, each with [`PER_TOPIC`] partitions of three replicas.
    pub topics: usize,
    /// How long the idle cluster is watched.
    pub idle: Duration,
}

/// The cost of one phase, measured until every running broker has fetched the phase's records.
#[derive(Clone, Debug)]
pub struct Cost {
    /// What happened.
    pub phase: &'static str,
    /// The phase's duration in simulated time. Computation takes no simulated time.
    pub lasted: Duration,
    /// Records appended to the metadata log.
    pub records: u64,
    /// Bytes appended to the metadata log.
    pub log_bytes: u64,
    /// Requests that the controller answered, not counting requests from the other controllers.
    pub requests: u64,
    /// The total size of the responses to `requests`, in bytes.
    pub sent_bytes: u64,
    /// The controller's processor time.
    pub processor: Duration,
}

struct Run<'a> {
    route: Arc<Route>,
    controller: Arc<Node>,
    life: Life,
    running: SortedMap<NodeId, (Arc<Broker>, Life)>,
    clock: &'a dyn Fn() -> Duration,
    processor: Duration,
    report: &'a mut dyn FnMut(Cost),
}

/// Runs all phases and reports each as it ends. `clock` returns real time, not simulated time.
///
/// # Errors
/// The controller refuses a request, loses its role, or does not finish a phase.
pub fn measure(size: Size, clock: &dyn Fn() -> Duration, report: &mut dyn FnMut(Cost)) -> Result<()> {
    ensure!(
        size.brokers >= 4,
        "{} brokers are too few: one fails, and partitions have three replicas",
        size.brokers
    );
    journal::begin(false);
    let world = World::new(0);
    let network = Network::new(&world);
    let controllers = start_controllers(&world, &network)?;
    let (controller, life) = elected(&world, &controllers)?;
    let route = Arc::new(Route {
        address: Address { host: host(controller.id()), port: CONTROLLER_PORT },
        epoch: controller.inspect().quorum.epoch,
        world,
        network,
        requests: AtomicU64::new(0),
        response_bytes: AtomicU64::new(0),
        failure: OnceLock::new(),
    });
    Run { route, controller, life, running: SortedMap::new(), clock, processor: Duration::ZERO, report }
        .phases(size)
}

fn start_controllers(world: &World, network: &Network) -> Result<Vec<SimNode>> {
    let node = |id| NodePlan {
        id: NodeId(id),
        is_broker: false,
        is_controller: true,
        votes: true,
        directory: Uuid::nil(),
    };
    let common =
        [("cluster.id", CLUSTER_ID), ("controller.listener.names", "CONTROLLER"), ("log.dirs", DATA)];
    let common = common.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let plan = Plan { nodes: (1..=CONTROLLERS).map(node).collect(), is_dynamic: false, common };
    let start = |of: &NodePlan| {
        let mut node = SimNode::new(world, network, &plan, of)?;
        node.start().map(|()| node)
    };
    plan.nodes.iter().map(start).collect()
}

/// Runs until all controllers know the active one, and returns it.
fn elected(world: &World, controllers: &[SimNode]) -> Result<(Arc<Node>, Life)> {
    while world.now() < PHASE_MAX && world.step().is_some() {
        for (node, life) in controllers.iter().filter_map(|node| node.node().zip(node.life)) {
            let seen = node.inspect();
            if seen.quorum.role == Role::Leader && seen.image.state.controllers().len() == controllers.len() {
                return Ok((node, life));
            }
        }
    }
    bail!("no controller was elected")
}

fn is_active(state: &ClusterState, id: NodeId) -> bool {
    state.broker(id).is_some_and(|broker| broker.is_active())
}

impl Run<'_> {
    fn phases(&mut self, size: Size) -> Result<()> {
        let ids = (1..=size.brokers).map(|number| NodeId(CONTROLLERS + number));
        let brokers: Vec<Arc<Broker>> = ids.map(|id| Broker::new(&self.route.world, id)).collect();
        let witness = &brokers[0];
        let failing = &brokers[1];
        let leaving = &brokers[2];
        self.phase("the brokers join", witness, |run| {
            for broker in &brokers {
                run.start(broker);
            }
            run.until(|state| brokers.iter().all(|broker| is_active(state, broker.id)))
        })?;
        self.phase("the topics are created", witness, |run| {
            requests::create_topics(&run.route, size.topics);
            let last = format!("t-{}", size.topics.saturating_sub(1));
            run.until(|state| size.topics == 0 || state.topic_named(&last).is_some())
        })?;
        self.phase("idle", witness, |run| {
            let world = run.route.world.clone();
            let end = run.route.world.now() + size.idle;
            run.until(|_| world.now() >= end)
        })?;
        self.phase("a broker is killed", witness, |run| {
            run.kill(failing);
            run.until(|state| state.broker(failing.id).is_some_and(|broker| broker.fenced))
        })?;
        self.phase("it returns to every ISR", witness, |run| {
            run.start(failing);
            run.until(|state| is_active(state, failing.id))?;
            requests::expand_isrs(&run.route, &run.controller.inspect().image.state, failing.id)?;
            run.until(|state| state.partitions_of(failing.id).all(|(_, _, it)| it.isr.contains(&failing.id)))
        })?;
        self.phase("it leads its partitions again", witness, |run| {
            requests::elect_preferred(&run.route, &run.controller.inspect().image.state);
            run.until(|state| state.imbalanced().next().is_none())
        })?;
        self.phase("a broker shuts down", witness, |run| {
            leaving.is_leaving.store(true, Relaxed);
            run.until(|_| leaving.may_stop.load(Relaxed))?;
            run.kill(leaving);
            run.until(|state| state.broker(leaving.id).is_some_and(|broker| broker.fenced))
        })
    }

    /// Measures the cost of `work`. The growth of the log is measured at `witness`, a broker that never stops.
    fn phase(
        &mut self,
        phase: &'static str,
        witness: &Broker,
        work: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let began = self.route.world.now();
        let first = self.controller.inspect().image.end;
        work(self).context(phase)?;
        let end = self.controller.inspect().image.end;
        let running: Vec<Arc<Broker>> = self.running.values().map(|(broker, _)| Arc::clone(broker)).collect();
        self.until(|_| running.iter().all(|broker| broker.committed() >= end)).context(phase)?;
        (self.report)(Cost {
            phase,
            lasted: self.route.world.now().saturating_sub(began),
            records: (self.controller.inspect().image.end.0 - first.0) as u64,
            log_bytes: witness.log_bytes.swap(0, Relaxed),
            requests: self.route.requests.swap(0, Relaxed),
            sent_bytes: self.route.response_bytes.swap(0, Relaxed),
            processor: std::mem::take(&mut self.processor),
        });
        Ok(())
    }

    fn start(&mut self, broker: &Arc<Broker>) {
        self.running.insert(broker.id, (Arc::clone(broker), broker.start(&self.route)));
    }

    fn kill(&mut self, broker: &Broker) {
        if let Some((_, life)) = self.running.remove(&broker.id) {
            self.route.world.end(life);
        }
    }

    /// Runs until `done` returns true for the controller's committed state.
    fn until(&mut self, done: impl Fn(&ClusterState) -> bool) -> Result<()> {
        let world = &self.route.world;
        let deadline = world.now() + PHASE_MAX;
        while !done(&self.controller.inspect().image.state) {
            if let Some(failure) = self.route.failure.get() {
                bail!("{failure}");
            }
            ensure!(world.now() < deadline, "no end after {PHASE_MAX:?}");
            let poll = world.now() + POLL_INTERVAL;
            while world.now() < poll {
                let before = (self.clock)();
                let step = world.step().context("nothing happens any more")?;
                ensure!(!step.halted, "a controller halts:\n{}", journal::lines().join("\n"));
                if step.life == self.life {
                    self.processor += (self.clock)().saturating_sub(before);
                }
            }
        }
        Ok(())
    }
}
