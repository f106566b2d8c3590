//! Every message of Kafka's protocol, generated from the descriptions in `messages/`: one text file for each API.
//!
//! A message's type, its bounded decoder and its encoder, for all versions, are generated from that one description.
//! Fields have Kafka's names. A field that is set but does not exist in the encoded version is ignored or refused, as
//! in Kafka's own classes. Unknown tagged fields are skipped.

use chronik_types::codec::{DecodeError, EncodeError, Reader, Value, Writer};
use std::fmt::Debug;

use bytes::Bytes;

use chronik_types::ErrorCode;

/// A range of versions, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionRange {
    /// The oldest.
    pub min: i16,
    /// The newest.
    pub max: i16,
}

/// A request or a response.
pub trait Message: Value + Default + Clone + Debug + PartialEq + Send + Sync + 'static {
    /// The API's name, as Kafka writes it.
    const API: &'static str;
    /// The API's number.
    const KEY: i16;
    /// The versions that are described.
    const VERSIONS: VersionRange;
    /// The first version in the flexible encoding (KIP-482); `i16::MAX` for none.
    const FLEXIBLE: i16;

    /// Sets the response's top-level error code, if the version has one.
    fn set_error(&mut self, _version: i16, _code: ErrorCode) {}

    /// Sets the throttle time, if the version has it.
    fn set_throttle_time(&mut self, _version: i16, _ms: i32) {}

    /// Passes each error code in the response to `visit`, including `NONE`.
    fn errors(&self, _visit: &mut dyn FnMut(ErrorCode)) {}

    /// Returns the throttle time in milliseconds, or 0 if the message has none.
    fn throttle_time(&self) -> i32 {
        0
    }

    /// Reads a body; bytes that follow it are ignored.
    ///
    /// # Errors
    /// The bytes are not such a message.
    fn decode(body: Bytes, version: i16) -> Result<Self, DecodeError> {
        if !(Self::VERSIONS.min..=Self::VERSIONS.max).contains(&version) {
            return Err(DecodeError::UnsupportedVersion { api: Self::API, version });
        }
        Self::read(&mut Reader::of_version(body, version, version >= Self::FLEXIBLE), Self::API)
    }

    /// Encodes the body, without a header or size prefix.
    ///
    /// # Errors
    /// A field is set that the version cannot carry.
    fn encode(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut out = Writer::new(Self::API, version, version >= Self::FLEXIBLE, 0);
        self.write(&mut out);
        out.into_body()
    }
}

/// A request, with the message that answers it.
pub trait RequestMessage: Message {
    /// The response type.
    type Response: Message;
}

pub use self::generated::*;

#[allow(warnings, clippy::all, clippy::pedantic, reason = "generated code")]
mod generated {
    use super::{Message, RequestMessage, VersionRange};
    include!(concat!(env!("OUT_DIR"), "/messages.rs"));
}
