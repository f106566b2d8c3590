//! The bytes of a journal file: two copies of a header, then one block for each sync.
//!
//! Header and block have the same frame: CRC-32C of the rest (4 bytes), generation (8), length of the content (4), content, zeros
//! up to the next sector. A block never shares a sector with an earlier one, so a torn write cannot harm what was acknowledged.
//! Blocks of another generation than the header's are left over from an earlier use of the file.

use std::sync::Arc;

use bytes::Bytes;
use chronik_types::codec::{CodecError, Reader, Wire};
use chronik_types::{Offset, TopicId};

use crate::bounds::Bounds;

/// In bytes.
pub(super) const SECTOR: usize = 512;
/// Where the copies of the header are, and where the first block is.
pub(super) const HEADERS: [usize; 2] = [0, SECTOR];
pub(super) const FIRST_BLOCK: usize = 2 * SECTOR;
/// The bytes of a frame before its content.
pub(super) const FRAME_LEN: usize = 16;
/// The content of a header: names the format and its version.
pub(super) const MAGIC: &[u8] = b"chronik journal 1";

/// Batches that were appended to a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The name of the log's directory.
    pub(crate) log: Arc<str>,
    pub(crate) topic_id: TopicId,
    /// They are the log's first: its directory and files may not be on disk.
    pub(crate) is_first: bool,
    /// The segment's base offset.
    pub(crate) segment: Offset,
    /// In the segment, in bytes.
    pub(crate) position: u32,
    /// What the log holds with them.
    pub(crate) bounds: Bounds,
    pub(crate) batches: Bytes,
}

impl Entry {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        self.log.write(out);
        self.topic_id.0.write(out);
        self.is_first.write(out);
        self.segment.0.write(out);
        self.position.cast_signed().write(out);
        self.bounds.start.0.write(out);
        self.bounds.end.0.write(out);
        self.batches.write(out);
    }

    pub(super) fn read(from: &mut Reader<'_>) -> Result<Entry, CodecError> {
        Ok(Entry {
            log: Wire::read(from)?,
            topic_id: TopicId(Wire::read(from)?),
            is_first: Wire::read(from)?,
            segment: Offset(Wire::read(from)?),
            position: i32::read(from)?.cast_unsigned(),
            bounds: Bounds { start: Offset(Wire::read(from)?), end: Offset(Wire::read(from)?) },
            batches: Wire::read(from)?,
        })
    }
}

/// Completes a frame, of which `bytes` is the content behind [`FRAME_LEN`] unused bytes.
pub(super) fn seal(bytes: &mut Vec<u8>, generation: u64) {
    let len = (bytes.len() - FRAME_LEN) as u32;
    bytes[4..12].copy_from_slice(&generation.to_be_bytes());
    bytes[12..FRAME_LEN].copy_from_slice(&len.to_be_bytes());
    let crc = crc_fast::crc32_iscsi(&bytes[4..]);
    bytes[..4].copy_from_slice(&crc.to_be_bytes());
    bytes.resize(bytes.len().next_multiple_of(SECTOR), 0);
}

/// The generation that a frame at this position would have.
pub(super) fn generation_at(file: &[u8], at: usize) -> Option<u64> {
    file.get(at + 4..)?.first_chunk().copied().map(u64::from_be_bytes)
}

/// The content of the frame at this position, if there is a whole one.
pub(super) fn content_at(file: &Bytes, at: usize) -> Option<Bytes> {
    let number = |at| file.get(at..)?.first_chunk().copied().map(u32::from_be_bytes);
    let end = at + FRAME_LEN + number(at + 12)? as usize;
    let is_whole = number(at)? == crc_fast::crc32_iscsi(file.get(at + 4..end)?);
    is_whole.then(|| file.slice(at + FRAME_LEN..end))
}
