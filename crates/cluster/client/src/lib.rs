//! The Kafka client of nodes and tools. It is asynchronous and reaches the outside only through `Env`, so it also runs
//! in the simulation.
//!
//! - [`peers`]: connections and pipelined calls. [`login`] adds SASL to a connection.
//! - [`route`]: who leads a partition. A node knows that from its image, everybody else from [`metadata`].
//! - [`topic_client`]: calls the leaders of partitions, and retries. It builds the requests of [`offsets`], [`fetch`]
//!   and [`produce`].
//! - [`produce::Producer`] writes idempotently or in transactions, and [`follow::Follower`] keeps reading a topic.

mod address;
mod error;
pub mod fetch;
pub mod follow;
pub mod login;
pub mod metadata;
pub mod offsets;
pub mod peers;
pub mod produce;
mod referral;
pub mod route;
pub mod suspects;
pub mod topic_client;

pub use address::Address;
pub use error::Error;
