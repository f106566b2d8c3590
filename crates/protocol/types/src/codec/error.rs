//! The errors of decoding and encoding.
//!
//! A [`DecodeError`] is the fault of a peer or a disk. A connection that sent such bytes is closed, as Kafka does for
//! an `InvalidRequestException`. An [`EncodeError`] is our bug, such as a field that is set although the negotiated
//! version cannot carry it.

use thiserror::Error;

/// Why received bytes cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The size prefix is negative or above `socket.request.max.bytes`.
    #[error("frame of {size} bytes, allowed are 0 to {max}")]
    FrameSize {
        /// The value of the size prefix.
        size: i32,
        /// The limit in force.
        max: usize,
    },
    /// An API key that is unknown or not served on this listener.
    #[error("unknown API key {key}")]
    UnknownApi {
        /// The key from the header.
        key: i16,
    },
    /// A known API or record at an unsupported version.
    #[error("{api} version {version} is not supported")]
    UnsupportedVersion {
        /// The API's name.
        api: &'static str,
        /// The version from the header.
        version: i16,
    },
    /// The bytes end inside a field, or a length points past the end.
    #[error("{what} at byte {at} needs {needed} bytes, {remaining} remain")]
    Short {
        /// The kind of field.
        what: &'static str,
        /// Position from the start of the header or body.
        at: usize,
        /// Bytes the field asks for.
        needed: u64,
        /// The number of bytes that remain.
        remaining: usize,
    },
    /// A field has a value that its type does not allow.
    #[error("{what} at byte {at} is malformed")]
    Malformed {
        /// The kind of field.
        what: &'static str,
        /// Position from the start of the header or body.
        at: usize,
    },
    /// A string is longer than the protocol allows.
    #[error("{what} has {len} bytes, allowed are 32767")]
    StringTooLong {
        /// The field.
        what: &'static str,
        /// Its length in bytes.
        len: usize,
    },
    /// The request exceeds a limit on its number of elements or strings.
    #[error("the request has more than {max} {what}: split it into several")]
    RequestLimit {
        /// What was counted.
        what: &'static str,
        /// The limit.
        max: usize,
    },
    /// The request would decode to far more memory than the bytes it came in.
    #[error("body of {len} bytes would need more than {budget} bytes of memory")]
    TooManyElements {
        /// The body's length.
        len: usize,
        /// The most that a body of this length may take.
        budget: usize,
    },
}

/// Why a message cannot be written at a version.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodeError {
    /// A field is set that the version does not have, or null where it cannot be.
    #[error("{api} version {version} cannot carry this {field}")]
    Field {
        /// The API's name.
        api: &'static str,
        /// The version to be written.
        version: i16,
        /// The field's name.
        field: &'static str,
    },
    /// The frame would not fit its four-byte size.
    #[error("frame of {0} bytes is larger than a frame can be")]
    TooLarge(usize),
    /// A string is longer than 32,767 bytes.
    #[error("a string is longer than 32767 bytes")]
    TextTooLong,
}
