//! The records of coordinators in Kafka's encoding: a key that begins with its kind, a value that begins with its version.
//!
//! No value (a tombstone) deletes what the key names.

pub(crate) mod field;
pub(crate) mod schema;

use bytes::Bytes;
use chronik_types::codec::{CodecError, Reader};

pub(crate) use self::field::{Field, Form};
pub(crate) use self::schema::fields;

/// A record as it is appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    /// The record's key.
    pub key: Bytes,
    /// The record's value; `None`: a tombstone.
    pub value: Option<Bytes>,
}

impl Encoded {
    /// What it takes in a batch of less than a million records, at most.
    pub(crate) fn bytes(&self) -> usize {
        /// Attributes, a timestamp that is the batch's own, the offset's distance, and no headers.
        const OTHERS: usize = 6;
        // Lengths are zigzag varints, and the record has its own.
        let with_length = |bytes: usize| bytes + 1 + (bytes.max(1).ilog2() as usize + 1) / 7;
        with_length(
            OTHERS + with_length(self.key.len()) + with_length(self.value.as_ref().map_or(0, Bytes::len)),
        )
    }
}

/// Keys have one version and are never flexible.
pub(crate) const KEY: Form = Form { version: 0, flexible: false };

/// A key behind its kind, or a value behind its version.
pub(crate) fn encode(field: &impl Field, first: i16, form: Form) -> Bytes {
    let mut out = Vec::with_capacity(64);
    out.extend_from_slice(&first.to_be_bytes());
    field.write(&mut out, form);
    // With spare room, `Bytes` would need a second allocation.
    Bytes::from(out.into_boxed_slice())
}

/// Reads a value of a version up to `max`; from `flexible` on they are flexible.
pub(crate) fn decode<V: Field>(value: &Bytes, max: i16, flexible: i16) -> Result<V, CodecError> {
    let mut from = Reader::new(value);
    let version = i16::from_be_bytes(from.array()?);
    if !(0..=max).contains(&version) {
        return Err(CodecError::Malformed("a version of a value that is not known"));
    }
    V::read(&mut from, Form { version, flexible: version >= flexible })
}
