//! A disk and an object store in memory, with injected faults. Only tests and the simulation depend on this crate.
#![allow(clippy::missing_errors_doc, reason = "only tests call this crate")]

pub mod disk;
pub mod store;
