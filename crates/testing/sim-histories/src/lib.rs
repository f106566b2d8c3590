//! The simulation's invariants that judge only what clients have seen, and need no node.
//!
//! Each has its own file, with its statement and its source.
#![allow(clippy::missing_errors_doc, reason = "only tests call this crate")]

pub mod all_or_nothing;
pub mod commits_stay;
pub mod copied_once;
pub mod one_owner;
pub mod share;
mod violation;

pub use violation::Violation;
