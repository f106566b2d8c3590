//! A validated batch, ready to be appended to the log.

use bytes::Bytes;
use chronik_types::{LeaderEpoch, Millis, Offset};

use super::{Codec, HEADER_LEN, Header, HeaderMut};

/// A batch that may be appended. The 61-byte header is a private copy, so offsets can be assigned while the body still
/// shares the request's buffer. One vectored write stores both.
#[derive(Clone, Debug)]
pub struct Validated {
    header: [u8; HEADER_LEN],
    body: Bytes,
    pub(super) oldest: Millis,
}

impl Validated {
    pub(super) fn new(header: [u8; HEADER_LEN], body: Bytes) -> Validated {
        Validated { header, body, oldest: Millis::NONE }
    }

    /// Replaces the body with the same records under another codec.
    pub(super) fn replace_body(&mut self, codec: Codec, body: Bytes) {
        self.header_mut().set_body(codec, &body);
        self.body = body;
    }

    /// The header as it will be stored.
    pub fn header(&self) -> Header<'_> {
        Header::trusted(&self.header)
    }

    /// Returns the header for setting the log append time. For offset and epoch use [`Validated::assign`].
    pub fn header_mut(&mut self) -> HeaderMut<'_> {
        HeaderMut::trusted(&mut self.header)
    }

    /// Assigns the batch's base offset and leader epoch.
    pub fn assign(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch) {
        let mut header = self.header_mut();
        header.set_base_offset(base_offset);
        header.set_leader_epoch(leader_epoch);
    }

    /// Returns the lowest timestamp of a client's batch. The header has only the highest.
    pub fn min_timestamp(&self) -> Millis {
        self.oldest
    }

    /// Size of the batch in bytes.
    pub fn size(&self) -> usize {
        HEADER_LEN + self.body.len()
    }

    /// The bytes to write, in order: header, body.
    pub fn parts(&self) -> [&[u8]; 2] {
        [&self.header, &self.body]
    }

    /// Returns the encoded records as they will be stored, possibly compressed.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Copies header and body into one buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut whole = Vec::with_capacity(self.size());
        whole.extend_from_slice(&self.header);
        whole.extend_from_slice(&self.body);
        whole.into()
    }
}
