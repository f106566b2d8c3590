//! The Kafka client of nodes and tools.

mod fetched;
pub mod peers;
pub mod suspects;
pub mod topic_client;
