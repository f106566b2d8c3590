//! Kafka's bytes to and from typed requests, and the one table of APIs and versions.
//!
//! The way in: [`frame::Splitter`] cuts the connection's bytes into frames, [`header::RequestHeader::parse`]
//! takes the header off, [`api::decode_request`] turns the rest into an [`api::Request`]. The way out:
//! [`api::encode_response`] makes an [`out::Outgoing`] of an [`api::Response`], which the shell writes.
//! [`client`] is the same from the other side.
//!
//! Invariants: bytes from the network never panic here, and decoding allocates at most a small multiple of the bytes
//! that arrived (see [`chronik_types::codec`]). This crate knows no behaviour: no clock, no state.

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
