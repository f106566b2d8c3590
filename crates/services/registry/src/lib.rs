//! The schema registry without I/O: the state that results from the topic `_schemas`, and the decisions of its REST
//! API.
//!
//! [`RegistryState`] is a function of the topic's records. [`api::handle`] takes a request and a state, and returns
//! the response and the records that must be committed before it is sent. API and records are those of
//! Confluent Schema Registry; topics that Karapace or Redpanda wrote load as well.
//!
//! Loading never parses a schema. A stored schema's text is never reformatted, because the text is its identity.

pub mod api;
mod error;
pub mod framing;
pub mod model;
mod record;
mod resolve;
mod state;
pub mod validation;

pub use error::{Code, Error};
pub use record::Record;
pub use state::{Decoded, History, IDS_SKIPPED, Logged, RegistryState, Version};
