//! Tests of the table of configuration keys against recordings of Apache Kafka.
//!
//! They form one executable, so that the libraries are linked once.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "tests and their support modules")]

mod describe;
mod policy;
mod reference;
mod table;
