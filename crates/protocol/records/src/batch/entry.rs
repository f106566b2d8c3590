//! The entries of a partition's log: record batches and, in an old log, messages of the formats 0 and 1.
//!
//! Code that stores or forwards bytes asks an [`Entry`] for its size, offsets and checksum. Code that reads records
//! turns it into a batch first, so that there is one format to understand.

use bytes::Bytes;
use chronik_types::Offset;

use super::{Batch, BatchError, Codec, Header, Message, OwnedHeader, decompressed_bound};

/// One whole batch or old message within a byte slice.
#[derive(Clone, Copy, Debug)]
pub enum Entry<'a> {
    /// Format 2.
    Batch(Batch<'a>),
    /// Format 0 or 1.
    Message(Message<'a>),
}

impl<'a> Entry<'a> {
    /// Parses the entry at the start of `bytes`, ignoring any bytes after it.
    ///
    /// # Errors
    /// Those of [`Batch::parse`] and [`Message::parse`].
    pub fn parse(bytes: &'a [u8]) -> Result<Entry<'a>, BatchError> {
        match Batch::parse(bytes) {
            Ok(batch) => Ok(Entry::Batch(batch)),
            Err(BatchError::Magic { magic: 0 | 1 }) => Message::parse(bytes).map(Entry::Message),
            Err(error) => Err(error),
        }
    }

    /// The size of the entry that `bytes` begins with. Its first [`HEADER_LEN`](super::HEADER_LEN) bytes are enough.
    ///
    /// # Errors
    /// `Truncated`, `Magic`, `Length`.
    pub fn size_of(bytes: &[u8]) -> Result<usize, BatchError> {
        match Header::parse(bytes) {
            Err(BatchError::Magic { magic: 0 | 1 }) => Message::size_of(bytes),
            header => header.map(Header::size),
        }
    }

    /// Returns the whole entry.
    pub fn as_bytes(self) -> &'a [u8] {
        match self {
            Entry::Batch(batch) => batch.as_bytes(),
            Entry::Message(message) => message.as_bytes(),
        }
    }

    /// The offset field at the start of the entry. It is a batch's base offset, but a compressed message's last offset.
    pub fn stored_offset(self) -> Offset {
        match self {
            Entry::Batch(batch) => batch.header().base_offset(),
            Entry::Message(message) => message.offset(),
        }
    }

    /// The offset after the last record.
    pub fn next_offset(self) -> Offset {
        match self {
            Entry::Batch(batch) => batch.header().next_offset(),
            Entry::Message(message) => Offset(message.offset().0.saturating_add(1)),
        }
    }

    /// Compares the stored CRC with that of the bytes.
    ///
    /// # Errors
    /// `Crc`.
    pub fn verify_crc(self) -> Result<(), BatchError> {
        match self {
            Entry::Batch(batch) => batch.verify_crc(),
            Entry::Message(message) => message.verify_crc(),
        }
    }

    /// Returns a batch's header or, for an old message, a header that [describes](Message::describe) it.
    pub fn describe(self) -> OwnedHeader {
        match self {
            Entry::Batch(batch) => batch.header().into(),
            Entry::Message(message) => message.describe(),
        }
    }

    /// Returns an upper bound on the size of the records, if they are decompressed to at most `bytes_max`.
    pub fn decompressed_bound(self, bytes_max: usize) -> usize {
        let (codec, body) = match self {
            Entry::Batch(batch) => (batch.header().codec(), batch.body()),
            Entry::Message(message) => (message.codec(), message.wrapped()),
        };
        decompressed_bound(codec.unwrap_or(Codec::None), body, bytes_max).max(self.as_bytes().len())
    }

    /// Returns the entry as a batch, to read its records. A message is [upgraded](Message::upgrade) into `buffer`, with
    /// at most `bytes_max` bytes of decompression.
    ///
    /// # Errors
    /// As [`Message::upgrade`].
    pub fn to_batch<'b>(self, buffer: &'b mut Bytes, bytes_max: usize) -> Result<Batch<'b>, BatchError>
    where
        'a: 'b,
    {
        match self {
            Entry::Batch(batch) => Ok(batch),
            Entry::Message(message) => {
                *buffer = message.upgrade(Offset(i64::MIN), bytes_max)?;
                Batch::parse(buffer)
            }
        }
    }
}

/// An iterator over the entries in a slice: [`BatchIter`](super::BatchIter) for bytes that may hold old messages.
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    rest: &'a [u8],
}

impl<'a> Entries<'a> {
    /// Creates an iterator at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Entries<'a> {
        Entries { rest: bytes }
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Result<Entry<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let entry = Entry::parse(self.rest);
        self.rest = entry.as_ref().map_or(&[], |entry| &self.rest[entry.as_bytes().len()..]);
        Some(entry)
    }
}
