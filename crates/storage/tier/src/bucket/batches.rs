//! Reads a remote segment sequentially, for CLI commands and to describe a segment that has no manifest. A broker
//! serves clients with other readers, which have a shared cache and read-ahead.

use bytes::{Bytes, BytesMut};
use chronik_records::batch::{Entry, HEADER_LEN};
use chronik_types::Offset;

use super::{Error, OpenSegment};

const RANGE_BYTES: u64 = 8 << 20;

/// A cursor over the batches of a segment, and over its messages of the old formats.
pub struct Batches {
    segment: OpenSegment,
    /// The position of `buffer` in the segment.
    position: u64,
    buffer: BytesMut,
    /// The offset after the last entry that was returned.
    next_offset: Offset,
}

impl OpenSegment {
    /// Begins to read at the position of a batch.
    pub fn batches(&self, position: u64) -> Batches {
        Batches { segment: self.clone(), position, buffer: BytesMut::new(), next_offset: Offset(0) }
    }
}

impl Batches {
    /// Returns the next entry after verifying its checksum and offset order, or `None` at the segment's end.
    ///
    /// # Errors
    /// `Damaged` if the entry fails these checks, or the error of the read from the store.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.position == self.segment.size_bytes() {
            return Ok(None);
        }
        self.fill(HEADER_LEN).await?;
        let size = Entry::size_of(&self.buffer).map_err(|error| self.damaged(error))?;
        if self.position + size as u64 > self.segment.size_bytes() {
            return Err(self.damaged("it reaches beyond the segment's end"));
        }
        self.fill(size).await?;
        let entry = Entry::parse(&self.buffer[..size]).map_err(|error| self.damaged(error))?;
        entry.verify_crc().map_err(|error| self.damaged(error))?;
        if entry.stored_offset() < self.next_offset {
            return Err(self.damaged(format_args!("it goes back to offset {}", entry.stored_offset())));
        }
        self.next_offset = entry.next_offset();
        self.position += size as u64;
        Ok(Some(self.buffer.split_to(size).freeze()))
    }

    /// The offset after the last entry that was returned.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Reads until the buffer has `len` bytes, or the rest of the segment.
    async fn fill(&mut self, len: usize) -> Result<(), Error> {
        while self.buffer.len() < len {
            let start = self.position + self.buffer.len() as u64;
            let end = (start + RANGE_BYTES).next_multiple_of(self.segment.alignment());
            let bytes = self.segment.read(start..end).await?;
            if bytes.is_empty() {
                break;
            }
            self.buffer.extend_from_slice(&bytes);
        }
        Ok(())
    }

    fn damaged(&self, problem: impl std::fmt::Display) -> Error {
        Error::damaged(self.segment.key(), format!("the batch at position {}: {problem}", self.position))
    }
}
