//! Converts between Kafka's wire format and typed messages, and holds the table of APIs and versions.
//!
//! For a request, [`frame::Splitter`] cuts the connection's bytes into frames, [`header::RequestHeader::parse`]
//! parses the header, and [`api::decode_request`] turns the rest into an [`api::Request`]. For a response,
//! [`api::encode_response`] turns an [`api::Response`] into an [`out::Outgoing`], which the server writes to the
//! socket. [`client`] has the client's side of both.
//!
//! Invariants: bytes from the network never panic here, and decoding allocates at most a small multiple of the bytes
//! that arrived (see [`chronik_types::codec`]). This crate has no broker logic, no clock and no state.

pub mod api;
pub mod client;
pub mod fetch;
pub mod file_range;
pub mod frame;
pub mod header;
pub mod messages;
pub mod metadata;
pub mod out;
pub mod produce;
pub mod topic;

mod body;

pub use api::{
    Api, ApiKey, Listener, Request, Response, Serve, decode_request, encode_response, throttle_time,
};
pub use chronik_types::codec::{DecodeError, EncodeError, STRING_BYTES_MAX};
pub use header::RequestHeader;
pub use out::Outgoing;
pub use topic::TopicKey;
