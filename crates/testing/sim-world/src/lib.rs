//! The world in which simulated nodes run. It knows nothing of Kafka.
//!
//! [`world`] is the clock and the scheduler, [`network`] connects hosts, and [`journal`] keeps a run's history.
#![allow(clippy::missing_errors_doc, reason = "only tests call this crate")]

pub mod journal;
pub mod network;
pub mod world;
