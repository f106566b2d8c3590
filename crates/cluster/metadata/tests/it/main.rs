//! Tests of the cluster state machine and the metadata records.
//!
//! They form one executable, so that the libraries are linked once.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "tests and their support modules")]
#![allow(clippy::needless_raw_string_hashes, reason = "expect-test writes them")]

mod balance;
mod cluster;
mod compacted_tiering;
mod decisions;
mod elections;
mod internal_topics;
mod kafka_log;
mod kept_settings;
mod levels;
mod mirrors;
mod partitions;
mod policy;
mod properties;
mod recent;
mod records;
mod steps;
mod support;
mod users;
mod why;
