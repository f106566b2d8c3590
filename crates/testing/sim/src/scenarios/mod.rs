//! A scenario: a cluster, its clients, its faults, and the expected result.
//!
//! A scenario has two phases. While faults are injected, no invariant may be violated. After they stop, the cluster
//! must settle within a bounded time, and the final checks run.

pub mod absence;
pub mod balance;
pub mod cluster;
pub mod damage;
pub mod deletion;
pub mod disk_moves;
pub mod distance;
pub mod failover;
pub mod flush_settings;
pub mod full_disk;
pub mod gray_failure;
pub mod groups;
pub mod leader_changes;
pub mod long_full_disk;
pub mod lost_quorum;
pub mod lost_writes;
pub mod mirror;
pub mod operator;
pub mod races;
#[cfg(debug_assertions)]
pub mod scale;
pub mod second_cluster;
pub mod share;
pub mod single_node;
pub mod slow_copy;
pub mod tiered;
pub mod topic_client;
pub mod transactions;
mod workload;
pub mod wrong_clock;
pub mod zones;

use crate::cluster::Tally;
use crate::journal;
use crate::world::World;

/// A scenario's entry point. Returns the violations found by the final checks.
pub type Scenario = fn(&World, &mut Tally) -> anyhow::Result<Vec<String>>;

/// The result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// A hash of every step, to compare runs.
    pub trace: u64,
    /// The run's statistics.
    pub tally: Tally,
    /// The violations found; empty if the run passed.
    pub violations: Vec<String>,
    /// The journal's last lines, if there were violations.
    pub history: Vec<String>,
}

/// Runs a scenario with a seed.
pub fn run(scenario: Scenario, seed: u64, echo: bool) -> Outcome {
    journal::begin(echo);
    let world = World::new(seed);
    let mut tally = Tally::default();
    let hits_before = Tally::hits_so_far();
    let violations = match scenario(&world, &mut tally) {
        Ok(violations) => violations,
        Err(error) => vec![format!("{error:#} (at {:?}, step {})", world.now(), world.steps())],
    };
    tally.steps = world.steps();
    let hits = Tally::hits_so_far();
    tally.marks = std::array::from_fn(|at| hits[at] - hits_before[at]);
    tally.disk_waits = journal::disk_waits();
    let history = if violations.is_empty() { Vec::new() } else { journal::lines() };
    Outcome { trace: world.trace(), tally, violations, history }
}
