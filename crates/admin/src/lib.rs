//! The Kafka client that the commands and the console share, and the login that a node also uses.
//!
//! [`Client`] sends requests. [`admin`], [`records`], [`queue`] and [`history`] build on it.

pub mod admin;
pub mod health;
pub mod history;
pub mod queue;
pub mod records;
mod requests;
pub mod schemas;
pub mod text;
pub mod view;

pub use requests::*;
