//! Tests of the codecs against bytes that Apache Kafka wrote, and against hostile input.
//!
//! They form one executable, so that the libraries are linked once.
#![allow(clippy::unwrap_used, unreachable_pub, reason = "tests and their support modules")]

mod golden;
mod hostile;
mod round_trip;
mod support;
