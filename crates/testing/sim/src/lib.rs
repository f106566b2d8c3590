//! Deterministic simulation: whole nodes in one thread, driven by one seed.
//!
//! [`world`] is the clock and the scheduler, [`network`] connects hosts, and [`env`] gives the broker access to both.
//! Disks are `chronik_log`'s memory disks, which lose or tear unsynced writes in a crash, and [`store`] is an object
//! store. [`node`] is one node across restarts, [`cluster`] is several, and [`faults`] injects failures. [`clients`]
//! send requests and record the responses, [`invariants`] are checked after every step, and [`scenarios`] combine all
//! of this. The same seed gives the same run, step for step.
#![allow(clippy::missing_errors_doc, reason = "only tests call this crate")]

mod cases;
pub mod client;
pub mod clients;
pub mod cluster;
pub mod controller_cost;
mod elections;
pub mod env;
pub mod faults;
pub mod invariants;
pub mod node;
pub mod outside;
pub mod plan;
pub mod scenarios;
pub mod search;
pub mod serve;
pub mod store;
pub mod tools;

pub use chronik_sim_world::{journal, network, world};
