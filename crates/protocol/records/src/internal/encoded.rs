//! The records of coordinators in Kafka's encoding: a key that begins with its kind, a value that begins with its
//! version.
//!
//! A record with a null value (a tombstone) deletes its key.

use bytes::Bytes;
use chronik_types::codec::{Schema, Writer};

/// A record as it is appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    /// The record's key.
    pub key: Bytes,
    /// The record's value; `None`: a tombstone.
    pub value: Option<Bytes>,
}

impl Encoded {
    /// Returns an upper bound on the record's size in a batch of fewer than a million records.
    pub fn bytes(&self) -> usize {
        /// The attributes, a zero timestamp delta, the offset delta, and a zero header count.
        const OTHERS: usize = 6;
        // Lengths are zigzag varints, and the whole record has a length prefix too.
        let with_length = |bytes: usize| bytes + 1 + (bytes.max(1).ilog2() as usize + 1) / 7;
        with_length(
            OTHERS + with_length(self.key.len()) + with_length(self.value.as_ref().map_or(0, Bytes::len)),
        )
    }
}

/// Encodes `kind`, the record type, followed by `key`. Keys have only version 0.
pub(crate) fn encode_key(kind: i16, key: &impl Schema) -> Bytes {
    let mut to = Writer::of_record();
    to.i16(kind);
    key.write_at(&mut to, 0);
    to.into_record()
}
