//! A simulated cluster of real nodes. Invariants are checked after every step, and nodes that halt are restarted.

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_sim_operator::Coverage;
use chronik_types::marks::{self, Mark};
use chronik_types::{NodeId, SortedMap, SortedSet};

use crate::clients::share::Cases;
use crate::elections::Health;
use crate::invariants::{Invariants, mirror, tiered};
use crate::journal;
use crate::network::Network;
use crate::node::{Death, SimNode};
use crate::plan::{self, Plan};
use crate::world::{CLIENTS, Life, Step, World};

/// Steps after which a run that does not settle has failed.
const STEPS_MAX: u64 = 5_000_000;

/// Once every this many steps, the stepping node is checked for open deleted files, and may get another sync policy.
const DISK_STEPS: u64 = 64;

/// Statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Steps of the simulation.
    pub steps: u64,
    /// Number of elections in the quorum.
    pub elections: u64,
    /// Node crashes, not counting clean shutdowns.
    pub crashes: u64,
    /// Network partitions and firewalls that were injected.
    pub cuts: u64,
    /// Injected disk faults.
    pub disk_faults: u64,
    /// Times that the quorum had to wait for disk space.
    pub disk_waits: u64,
    /// Changes of the voters that were acknowledged.
    pub voter_changes: u64,
    /// Partition reassignments that were started.
    pub moves: u64,
    /// Snapshots that nodes took or installed.
    pub snapshots: u64,
    /// Topics whose creation was acknowledged.
    pub topics: u64,
    /// Metadata records that were committed.
    pub changes: u64,
    /// Records whose produce was acknowledged.
    pub records: u64,
    /// Group members that were started.
    pub members: u64,
    /// Generations of groups, or epochs of their members, in which a member owned something.
    pub generations: u64,
    /// Offsets whose commit was acknowledged.
    pub commits: u64,
    /// Commits that were refused, since they came too late.
    pub refused: u64,
    /// Transactions whose commit was acknowledged.
    pub transactions: u64,
    /// What happened in share groups.
    pub shares: Cases,
    /// What happened in tiered storage.
    pub tiering: tiered::Cases,
    /// What happened to mirrors.
    pub mirroring: mirror::Cases,
    /// What the random operator has done.
    pub operator: Coverage,
    /// How often each [`Mark`] was hit.
    pub marks: [u64; Mark::ALL.len()],
}

impl Tally {
    /// Returns this thread's hits of each mark, in all runs so far.
    pub(crate) fn hits_so_far() -> [u64; Mark::ALL.len()] {
        std::array::from_fn(|at| marks::hits(Mark::ALL[at]))
    }

    /// Adds the statistics of another run.
    pub fn add(&mut self, other: &Tally) {
        self.steps += other.steps;
        self.elections += other.elections;
        self.crashes += other.crashes;
        self.cuts += other.cuts;
        self.disk_faults += other.disk_faults;
        self.disk_waits += other.disk_waits;
        self.voter_changes += other.voter_changes;
        self.moves += other.moves;
        self.snapshots += other.snapshots;
        self.topics += other.topics;
        self.changes += other.changes;
        self.records += other.records;
        self.members += other.members;
        self.generations += other.generations;
        self.commits += other.commits;
        self.refused += other.refused;
        self.transactions += other.transactions;
        self.shares.add(&other.shares);
        self.tiering.add(&other.tiering);
        self.mirroring.add(&other.mirroring);
        self.operator.add(&other.operator);
        self.marks.iter_mut().zip(other.marks).for_each(|(sum, more)| *sum += more);
    }
}

impl std::fmt::Display for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.operator != Coverage::default() {
            return write!(f, "{} steps, {}", self.steps, self.operator);
        }
        write!(
            f,
            "{} steps, {} elections, {} crashes, {} network partitions, {} disk faults, {} waits for disk space, \
             {} voter changes, {} moves, {} snapshots, {} topics created, {} metadata offsets committed, \
             {} records acknowledged, {} members, {} generations, {} offsets committed, {} late commits refused, \
             {} transactions{}{}{}",
            self.steps,
            self.elections,
            self.crashes,
            self.cuts,
            self.disk_faults,
            self.disk_waits,
            self.voter_changes,
            self.moves,
            self.snapshots,
            self.topics,
            self.changes,
            self.records,
            self.members,
            self.generations,
            self.commits,
            self.refused,
            self.transactions,
            self.shares,
            self.tiering,
            self.mirroring
        )?;
        let mut hit = Mark::ALL.iter().zip(self.marks).filter(|(_, count)| *count > 0);
        hit.try_for_each(|(mark, count)| write!(f, ", {count} {mark:?}"))
    }
}

/// A scheduled action. All variants except `Restart` undo a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Repair {
    /// Start a node.
    Start(NodeId),
    /// Kill a node, which then starts again. This is for a fault that must strike while a tool runs.
    Restart(NodeId),
    /// Resume a frozen node.
    Resume(NodeId),
    /// Heal all network partitions and slow links.
    Network,
    /// Restore a disk's capacity and speed. A hang is not cut short.
    Disk(NodeId),
}

/// A simulated cluster.
pub struct Cluster {
    /// The simulation's scheduler, clock and random source.
    pub world: World,
    /// The simulated network.
    pub network: Network,
    /// The cluster's nodes and configuration.
    pub plan: Plan,
    /// The nodes, running or not.
    pub nodes: SortedMap<NodeId, SimNode>,
    /// The invariant checkers.
    pub invariants: Invariants,
    /// The run's statistics so far.
    pub tally: Tally,
    /// The nodes that must stay down, even if a `Repair::Start` is due.
    pub held: SortedSet<NodeId>,
    /// The nodes that have halted on their own, each with its reason.
    pub ends: Vec<(NodeId, String)>,
    pub(crate) health: Health,
    repairs: SortedSet<(Duration, Repair)>,
    lives: SortedMap<Life, NodeId>,
}

impl Cluster {
    /// Creates a cluster without starting its nodes.
    ///
    /// # Errors
    /// The plan is invalid.
    pub fn new(world: &World, plan: Plan) -> Result<Cluster> {
        Cluster::on(world, Network::new(world), plan)
    }

    /// Like [`Cluster::new`], but on an existing network.
    ///
    /// # Errors
    /// The plan is invalid.
    pub fn on(world: &World, network: Network, mut plan: Plan) -> Result<Cluster> {
        if plan::has_quick_failover(world) {
            plan.fail_over_quickly();
        }
        let mut nodes = SortedMap::new();
        for of in &plan.nodes {
            nodes.insert(of.id, SimNode::new(world, &network, &plan, of)?);
        }
        Ok(Cluster {
            world: world.clone(),
            network,
            plan,
            nodes,
            invariants: Invariants::default(),
            tally: Tally::default(),
            held: SortedSet::new(),
            ends: Vec::new(),
            health: Health::default(),
            repairs: SortedSet::new(),
            lives: SortedMap::new(),
        })
    }

    /// Starts a node that is down.
    ///
    /// # Errors
    /// Its configuration is wrong.
    pub fn start(&mut self, id: NodeId) -> Result<()> {
        let node = self.nodes.get_mut(&id).filter(|node| node.life.is_none() && !self.held.contains(&id));
        let Some(node) = node else { return Ok(()) };
        journal::note(&format!("{} starts", node.name()));
        self.invariants.balancing.files.insert(node.file.clone());
        node.start()?;
        if let Some(life) = node.life {
            journal::name(life, node.name());
            self.lives.insert(life, id);
        }
        Ok(())
    }

    /// Schedules a repair.
    pub fn repair_in(&mut self, after: Duration, repair: Repair) {
        self.repairs.insert((self.world.now() + after, repair));
        // Schedule an empty job, so that simulated time reaches the repair even without other events.
        self.world.work(CLIENTS, after, Box::new(|| {}));
    }

    /// Crashes a node. It stays down until it is started.
    pub fn crash(&mut self, id: NodeId, death: Death) {
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.life.is_some()) else { return };
        let how = match death {
            Death::Killed if node.has_left() => "has stopped",
            Death::Killed => "is killed",
            Death::PowerLoss => "loses power",
        };
        journal::note(&format!("{} {how}", node.name()));
        if let Some(life) = node.life {
            self.lives.remove(&life);
            self.invariants.life_ends(id);
        }
        self.tally.crashes += u64::from(!node.has_left());
        node.die(death);
    }

    /// Shuts a node down cleanly. It is restarted some time after it has stopped.
    pub fn stop(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get_mut(&id) {
            journal::note(&format!("{} is told to stop", node.name()));
            node.stop();
        }
    }

    /// Freezes a node, or resumes it.
    pub fn set_paused(&mut self, id: NodeId, paused: bool) {
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.is_paused != paused) else { return };
        journal::note(&format!("{} {}", node.name(), if paused { "is frozen" } else { "goes on" }));
        node.set_paused(paused);
        self.invariants.deleted_files.forget(id);
    }

    /// The nodes that are alive, frozen ones included.
    pub fn alive(&self) -> Vec<NodeId> {
        self.nodes.values().filter(|node| node.life.is_some()).map(|node| node.id).collect()
    }

    /// The nodes that are down.
    pub fn down(&self) -> Vec<NodeId> {
        self.nodes.values().filter(|node| node.life.is_none()).map(|node| node.id).collect()
    }

    /// Runs until the time `until`, or until `done` returns true.
    ///
    /// # Errors
    /// An invariant is violated, or the run stalls or exceeds the step limit.
    pub fn run_until(&mut self, until: Duration, mut done: impl FnMut(&Cluster) -> bool) -> Result<()> {
        // `done` may be expensive, so call it only every 64 steps.
        let mut steps = 0u64;
        while self.world.now() < until {
            if steps.is_multiple_of(64) && done(self) {
                break;
            }
            steps += 1;
            self.step()?;
        }
        Ok(())
    }

    /// Runs the next step, and checks the invariants on the node that it belongs to.
    ///
    /// # Errors
    /// An invariant is violated, or the run stalls or exceeds the step limit.
    pub fn step(&mut self) -> Result<()> {
        self.repair_due()?;
        let Some(step) = self.world.step() else {
            bail!("the simulation has no further events at {:?}", self.world.now())
        };
        self.check_step(step).map(drop)
    }

    /// Carries out the repairs that are due.
    pub(crate) fn repair_due(&mut self) -> Result<()> {
        let now = self.world.now();
        while let Some(due) = self.repairs.first().copied().filter(|(at, _)| *at <= now) {
            self.repairs.remove(&due);
            self.repair(due.1)?;
        }
        Ok(())
    }

    /// Checks the node that a step belongs to. Returns the node's id if it is in this cluster and still runs.
    pub(crate) fn check_step(&mut self, step: Step) -> Result<Option<NodeId>> {
        self.tally.steps += 1;
        if self.tally.steps > STEPS_MAX {
            bail!("no end after {STEPS_MAX} steps, at {:?}", self.world.now());
        }
        let Some(&id) = self.lives.get(&step.life) else { return Ok(None) };
        if step.halted {
            self.ends.extend(journal::take_end().map(|reason| (id, reason)));
            // A halt only ends the process: the page cache survives, including data that a failed sync did not persist.
            self.crash(id, Death::Killed);
            let after = self.world.duration(Duration::from_millis(20), Duration::from_secs(2));
            self.repair_in(after, Repair::Start(id));
            return Ok(None);
        }
        if let Some(words) = journal::forbidden() {
            bail!("n{id} logs a forbidden line: {words}");
        }
        if self.tally.steps.is_multiple_of(DISK_STEPS) {
            self.change_policy(id);
            if !self.nodes[&id].is_paused {
                self.invariants.deleted_files.check(&self.nodes[&id], self.world.now())?;
            }
        }
        let Some(node) = self.nodes.get(&id).and_then(SimNode::node) else { return Ok(None) };
        self.invariants.check_node(id, self.world.now(), &node)?;
        self.check_elections(id)?;
        Ok(Some(id))
    }
}
