//! Kafka's formats of records, byte for byte: [`batch`] has the record batches of every topic.

pub mod batch;
