//! What clients and commands tell brokers about records that wait: in a schedule, in a share partition, or for their
//! table.
//!
//! A [`Query`] travels as JSON in the tagged field `queue_query` of DescribeLogDirs, to the leader of the partitions
//! that it is about. The field `queue_reply` has a `Result` of the type that the query names, or a [`Refusal`]. Kafka
//! ignores the query, and its response then lacks the reply.

pub mod headers;
pub mod schedule;
pub mod share;
pub mod table;

use bytes::Bytes;
use chronik_types::ErrorCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A question to one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    Schedule(schedule::Query),
    Share(share::Query),
    Table(table::Query),
}

/// Why a [`Query`] has no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// One of Kafka's error codes. After a retriable one, ask the partition's current leader again.
    pub code: i16,
    pub message: String,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code: code.code(), message: message.into() }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal::new(code, code.to_string())
    }
}

/// Encodes a query or a reply.
pub fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("these types have strings as the keys of their maps").into()
}

/// Decodes a query or a reply.
///
/// # Errors
/// The field is empty, as in a response of Kafka, or was written by a release that this one does not understand.
pub fn decode<T: DeserializeOwned>(field: &[u8]) -> Result<T, Refusal> {
    if field.is_empty() {
        let message = "the node does not know this query: it runs Kafka, or an older Chronik";
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    serde_json::from_slice(field).map_err(|error| {
        Refusal::new(ErrorCode::InvalidRequest, format!("a message about queues cannot be read: {error}"))
    })
}
