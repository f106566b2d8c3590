//! Kafka's formats of records, byte for byte: [`batch`] has the record batches of every topic, and [`internal`] the
//! keys and values of the internal ones.

pub mod batch;
pub mod internal;
