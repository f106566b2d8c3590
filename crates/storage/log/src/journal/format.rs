//! The bytes of a journal file: two copies of a header, one block for each sync, and an end marker.
//!
//! All of them have the same frame: CRC-32C of the rest (4 bytes), generation (8), length of the content (4), content,
//! zeros up to the next sector. A block never shares a sector with an earlier one, so a torn write cannot harm what was
//! acknowledged. Frames of another generation than the header's are left over from an earlier use of the file.
//!
//! The end marker is an empty frame. It is written behind each block, and overwritten by the next one: reaching it
//! proves that no block is missing. Each entry in a block has a frame of its own, without padding and with the
//! complement of the generation, so that damage costs only the entries that it touches.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use chronik_types::codec::{DecodeError, Reader, write_uvarint};
use chronik_types::{Offset, TopicId};

use crate::bounds::Bounds;
use chronik_records::batch::single_bit;

/// The sector size in bytes.
pub(super) const SECTOR: usize = 512;
/// Where the copies of the header are, and where the first block is.
pub(super) const HEADERS: [usize; 2] = [0, SECTOR];
pub(super) const FIRST_BLOCK: usize = 2 * SECTOR;
/// The size of a frame header in bytes.
pub(super) const FRAME_LEN: usize = 16;
/// The most bytes that an entry's fields take, beside the log's name and the batches.
const FIELDS_LEN_MAX: usize = 55;
/// Identifies the format and its version. A file header contains this magic and the file's length when it was written
/// (8 bytes).
pub(super) const MAGIC: &[u8] = b"chronik journal 3";
/// The previous version, which differs only in having no cancellations.
pub(super) const FORMER_MAGIC: &[u8] = b"chronik journal 2";
/// The first version, which has no length in its header, no end marker, and no frames around its entries. A node that
/// is killed and then upgraded has nothing else to replay its journal with, so every version stays readable.
pub(super) const FIRST_MAGIC: &[u8] = b"chronik journal 1";

/// Batches that were appended to a segment. An entry without batches is a [cancellation](Entry::cancellation).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry<B = Bytes> {
    /// The name of the log's directory.
    pub(crate) log: Arc<str>,
    pub(crate) topic_id: TopicId,
    /// Whether these are the log's first batches, so its directory and files may not be durable yet.
    pub(crate) is_first: bool,
    /// The segment's base offset.
    pub(crate) segment: Offset,
    /// The byte position of the batches in the segment.
    pub(crate) position: u32,
    /// The log's bounds after these batches.
    pub(crate) bounds: Bounds,
    pub(crate) batches: B,
}

/// The batches of an entry: in one piece when they have been read, and in one for each append before they are written.
pub(crate) trait Batches {
    fn pieces(&self) -> &[Bytes];

    fn byte_len(&self) -> usize {
        self.pieces().iter().map(Bytes::len).sum()
    }
}

impl Batches for Bytes {
    fn pieces(&self) -> &[Bytes] {
        std::slice::from_ref(self)
    }
}

impl Batches for Vec<Bytes> {
    fn pieces(&self) -> &[Bytes] {
        self
    }
}

impl<B: Batches> Entry<B> {
    /// Appends the entry in its frame.
    pub(super) fn write(&self, out: &mut Vec<u8>, generation: u64) {
        let at = out.len();
        out.resize(at + FRAME_LEN, 0);
        write_uvarint(out, self.log.len() as u32 + 1);
        out.put_slice(self.log.as_bytes());
        out.put_slice(self.topic_id.0.as_bytes());
        out.put_u8(self.is_first.into());
        out.put_i64(self.segment.0);
        out.put_u32(self.position);
        out.put_i64(self.bounds.start.0);
        out.put_i64(self.bounds.end.0);
        write_uvarint(out, self.batches.byte_len() as u32 + 1);
        self.batches.pieces().iter().for_each(|piece| out.extend_from_slice(piece));
        fill_frame(&mut out[at..], !generation);
    }
}

impl Entry {
    /// Returns the entry that cancels a log's earlier entries for segments that begin below `below`.
    pub(super) fn cancellation(log: &Arc<str>, below: Offset) -> Entry {
        Entry {
            log: Arc::clone(log),
            topic_id: TopicId::ZERO,
            is_first: false,
            segment: below,
            position: 0,
            bounds: Bounds::default(),
            batches: Bytes::new(),
        }
    }

    pub(super) fn is_cancellation(&self) -> bool {
        self.batches.is_empty()
    }

    /// The byte position behind the batches in the segment.
    pub(super) fn end_position(&self) -> usize {
        self.position as usize + self.batches.len()
    }

    /// An upper bound on the bytes that [`Entry::write`] appends.
    pub(super) fn len_max(&self) -> usize {
        FRAME_LEN + FIELDS_LEN_MAX + self.log.len() + self.batches.len()
    }

    /// Decodes the entry at `at` and returns it with its end position. Returns `None` unless it is intact and of this
    /// generation.
    pub(super) fn at(bytes: &Bytes, at: usize, generation: u64) -> Option<(Entry, usize)> {
        let content = frame_at(bytes, at, !generation)?;
        Some((Entry::read(&mut Reader::of_record(content.clone())).ok()?, at + FRAME_LEN + content.len()))
    }

    /// Decodes the entries of a block in the [first version](FIRST_MAGIC).
    pub(super) fn all_unframed(mut block: Bytes) -> Result<Vec<Entry>, DecodeError> {
        let mut entries = Vec::new();
        while !block.is_empty() {
            let mut from = Reader::of_record(block);
            entries.push(Entry::read(&mut from)?);
            block = from.rest();
        }
        Ok(entries)
    }

    fn read(from: &mut Reader) -> Result<Entry, DecodeError> {
        let entry = Entry {
            log: from.get("log"),
            topic_id: from.get("topic id"),
            is_first: from.get("first"),
            segment: from.get("segment"),
            position: from.get("position"),
            bounds: Bounds { start: from.get("start"), end: from.get("end") },
            batches: from.get("batches"),
        };
        from.done(entry)
    }
}

/// Fills in the frame header and pads to a whole sector. `bytes` holds [`FRAME_LEN`] reserved bytes followed by the
/// content.
pub(super) fn seal(bytes: &mut Vec<u8>, generation: u64) {
    fill_frame(bytes, generation);
    bytes.resize(bytes.len().next_multiple_of(SECTOR), 0);
}

fn fill_frame(bytes: &mut [u8], generation: u64) {
    let len = (bytes.len() - FRAME_LEN) as u32;
    bytes[4..12].copy_from_slice(&generation.to_be_bytes());
    bytes[12..FRAME_LEN].copy_from_slice(&len.to_be_bytes());
    let crc = crc_fast::crc32_iscsi(&bytes[4..]);
    bytes[..4].copy_from_slice(&crc.to_be_bytes());
}

/// The sector that follows the last block.
pub(super) fn end_marker(generation: u64) -> [u8; SECTOR] {
    let mut sector = [0; SECTOR];
    fill_frame(&mut sector[..FRAME_LEN], generation);
    sector
}

/// Reads the generation field of the frame at `at`, without validating the frame.
pub(super) fn generation_at(file: &[u8], at: usize) -> Option<u64> {
    file.get(at + 4..)?.first_chunk().copied().map(u64::from_be_bytes)
}

/// The content of the frame at this position, if there is a whole one of this generation.
pub(super) fn frame_at(file: &Bytes, at: usize, generation: u64) -> Option<Bytes> {
    if generation_at(file, at)? != generation {
        return None;
    }
    let end = at + FRAME_LEN + number_at(file, at + 12)? as usize;
    let is_whole = number_at(file, at)? == crc_fast::crc32_iscsi(file.get(at + 4..end)?);
    is_whole.then(|| file.slice(at + FRAME_LEN..end))
}

/// As [`frame_at`], for a frame in which exactly one bit has flipped.
pub(super) fn repaired_frame_at(file: &Bytes, at: usize, generation: u64) -> Option<Bytes> {
    if (generation_at(file, at)? ^ generation).count_ones() > 1 {
        return None;
    }
    let crc = number_at(file, at)?;
    let len = number_at(file, at + 12)?;
    let copy = |len: u32| file.get(at..at + FRAME_LEN + len as usize).map(<[u8]>::to_vec);
    let with_other_length = (0..u32::BITS).find_map(|bit| {
        let mut frame = copy(len ^ 1 << bit)?;
        frame[12..FRAME_LEN].copy_from_slice(&(len ^ 1 << bit).to_be_bytes());
        frame_at(&frame.into(), 0, generation)
    });
    with_other_length.or_else(|| {
        let mut frame = copy(len)?;
        let computed = crc_fast::crc32_iscsi(&frame[4..]);
        if (crc ^ computed).is_power_of_two() {
            frame[..4].copy_from_slice(&computed.to_be_bytes());
        } else {
            let (byte, bit) = single_bit(crc ^ computed, frame.len() - 4)?;
            frame[4 + byte] ^= 1 << bit;
        }
        frame_at(&frame.into(), 0, generation)
    })
}

fn number_at(file: &[u8], at: usize) -> Option<u32> {
    file.get(at..)?.first_chunk().copied().map(u32::from_be_bytes)
}
