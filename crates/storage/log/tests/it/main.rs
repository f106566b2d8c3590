//! Tests of the log against a model, against hostile input and against files that Apache Kafka wrote.
//!
//! They form one executable, so that the libraries are linked once.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "tests and their support modules")]

mod batch_hostile;
mod batch_kafka;
mod compaction;
mod every_way;
mod kafka_dir;
mod model;
mod old_formats;
mod retention;
mod together;
