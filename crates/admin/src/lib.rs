//! What the commands and the console do with a cluster.
//!
//! [`Client`] sends requests. [`admin`], [`records`], [`queue`], [`history`] and [`restore`] build on it.

pub mod admin;
pub mod health;
pub mod history;
pub mod queue;
pub mod records;
mod requests;
pub mod restore;
pub mod schemas;
pub mod text;
pub mod view;

pub use requests::*;
