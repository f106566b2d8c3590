//! A random operator that acts on a cluster under load, and a model of what users expect, which checks the result. This
//! crate is a test, and is not part of the binary.
//!
//! A run executes a script, whose lines are mostly `chronik` commands. The module `draw` generates the lines at random,
//! and `act` executes them. Meanwhile the clients in `load` record their requests and responses in a `ledger`. A
//! `check` ends each round. The trait [`Site`] lets the same code drive both the simulation and real processes.
//!
//! docs/design/operator.md has the model, and says how to add a feature.
#![allow(clippy::missing_errors_doc, reason = "only tests call this crate")]

mod act;
mod check;
mod coverage;
mod dice;
mod draw;
mod excuses;
mod layout;
mod ledger;
mod load;
mod mirror;
mod operator;
mod requests;
mod settings;
mod shell;
mod shrink;
mod site;
mod standby;
mod terminal;

pub use coverage::{Balanced, Coverage};
pub use layout::{Layout, Roles, file_of};
pub use ledger::{Failure, SERIAL};
pub use load::read::{self, Found};
pub use load::wire::{self, Wire};
pub use operator::{Focus, Length, Report, Script, run};
pub use shell::Shell;
pub use shrink::shrink;
pub use site::{LOG_DIRS, PASSWORD, Program, Site, User};
