//! The LZ4 frame format: magic, flags, block size, blocks with little-endian lengths, end mark.
//!
//! The decoder accepts only what Java consumers can read with Kafka's `Lz4BlockInputStream`: one frame (trailing bytes
//! are ignored) of independent blocks, with correct header and block checksums. Many libraries write linked blocks by
//! default; those are rejected. Blocks are decoded by the C library that those consumers use too, which enforces LZ4's
//! end-of-block rules.
//!
//! The buffer for a block is at most 255 times the block's compressed length, so merely declaring 4 MiB blocks in the
//! frame header costs no memory.

use std::cell::Cell;
use std::io::{self, BufRead, Read};
use std::ops::Range;

use lz4::block::{compress_bound, compress_to_buffer, decompress_to_buffer};
use xxhash_rust::xxh32::xxh32;

use super::{Fault, Pieces, take, take_slice};

const MAGIC: u32 = 0x184D_2204;
/// The descriptor of the frames that we write: version 1, independent blocks of [`BLOCK_LEN`], and its checksum.
const DESCRIPTOR: [u8; 3] = [0x60, 0x40, 0x82];
const BLOCK_LEN: usize = 64 << 10;
/// The bit of a block's length that says that it is not compressed.
const STORED: u32 = 1 << 31;
/// LZ4's maximum compression ratio is 255:1, since one byte extends a match by 255.
const RATIO_MAX: usize = 255;
/// The largest buffer that a thread keeps between frames.
const SPARE_LEN_MAX: usize = 256 << 10;

thread_local! {
    /// The buffer of this thread's last [`Reader`], kept for reuse because a new buffer must be zeroed up to the
    /// largest block size.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

pub(super) fn compress(plain: &mut Pieces<'_>, out: &mut Vec<u8>) {
    out.extend_from_slice(&MAGIC.to_le_bytes());
    out.extend_from_slice(&DESCRIPTOR);
    let mut buffer = vec![0; compress_bound(plain.len.min(BLOCK_LEN)).expect("a block is small")];
    while let Some(piece) = plain.next(out.len()) {
        for block in piece.chunks(BLOCK_LEN) {
            let len = compress_to_buffer(block, None, false, &mut buffer)
                .expect("the output has room for the worst case");
            let (bytes, flag) = if len < block.len() { (&buffer[..len], 0) } else { (block, STORED) };
            out.extend_from_slice(&(bytes.len() as u32 | flag).to_le_bytes());
            out.extend_from_slice(bytes);
        }
    }
    out.extend_from_slice(&[0; 4]);
}

pub(super) fn decompress(body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Fault> {
    Reader::new(body, bytes_max)?.into_vec()
}

/// Like [`decompress`], but ignores the frame header's checksum, which Kafka computed wrongly in format 0 (KIP-57).
pub(super) fn decompress_format_0(mut body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Fault> {
    let (flags, _) = Flags::read_unchecked(&mut body)?;
    Reader::of_blocks(flags, body, bytes_max).into_vec()
}

/// Returns an upper bound on the decompressed size of `body`.
pub(super) fn decompressed_len_bound(mut body: &[u8]) -> Result<usize, Fault> {
    let (flags, _) = Flags::read_unchecked(&mut body)?;
    let mut bound = 0;
    loop {
        let len = (u32::from_le_bytes(take(&mut body)?) & !STORED) as usize;
        if len == 0 {
            return Ok(bound);
        }
        take_slice(&mut body, len + if flags.block_checksum { 4 } else { 0 })?;
        bound += flags.block_len_max.min(len * RATIO_MAX);
    }
}

/// Decodes a frame one block at a time.
pub(super) struct Reader<'a> {
    flags: Flags,
    rest: &'a [u8],
    /// The number of decompressed bytes still allowed.
    room: usize,
    /// The current block, if it is not compressed. Otherwise it is at the start of `buffer`.
    stored: Option<&'a [u8]>,
    buffer: Vec<u8>,
    /// The part of the current block that has not been read.
    unread: Range<usize>,
    /// The outcome, once the end of the frame or an error has been reached.
    end: Option<Result<(), Fault>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(mut body: &'a [u8], bytes_max: usize) -> Result<Reader<'a>, Fault> {
        let flags = Flags::read(&mut body)?;
        Ok(Reader::of_blocks(flags, body, bytes_max))
    }

    fn of_blocks(flags: Flags, rest: &'a [u8], room: usize) -> Reader<'a> {
        Reader { flags, rest, room, stored: None, buffer: SPARE.take(), unread: 0..0, end: None }
    }

    /// Decodes the unread rest of the frame, and returns whether all of it is valid.
    pub(super) fn finish(mut self) -> Result<(), Fault> {
        let end = loop {
            match self.end {
                Some(end) => break end,
                None => self.next_block(),
            }
        };
        if self.buffer.len() <= SPARE_LEN_MAX {
            SPARE.set(self.buffer);
        }
        end
    }

    fn into_vec(mut self) -> Result<Vec<u8>, Fault> {
        let mut plain = Vec::new();
        while let Ok(block @ [_, ..]) = self.fill_buf() {
            plain.extend_from_slice(block);
            self.unread = 0..0;
        }
        self.finish().map(|()| plain)
    }

    fn next_block(&mut self) {
        match self.decode_block() {
            Ok(Some(len)) => (self.room, self.unread) = (self.room - len, 0..len),
            ended => self.end = Some(ended.map(drop)),
        }
    }

    /// Makes the next block the current one. Returns its decoded length, or `None` at the end mark.
    fn decode_block(&mut self) -> Result<Option<usize>, Fault> {
        let length = u32::from_le_bytes(take(&mut self.rest)?);
        let block = take_slice(&mut self.rest, (length & !STORED) as usize)?;
        if block.is_empty() {
            return Ok(None);
        }
        if block.len() > self.flags.block_len_max {
            return Err(Fault::Malformed("block is larger than its frame allows"));
        }
        if self.flags.block_checksum && u32::from_le_bytes(take(&mut self.rest)?) != xxh32(block, 0) {
            return Err(Fault::Malformed("a block's checksum is wrong"));
        }
        self.stored = (length & STORED != 0).then_some(block);
        if self.stored.is_some() {
            return if block.len() > self.room { Err(Fault::TooLarge) } else { Ok(Some(block.len())) };
        }
        let possible = self.flags.block_len_max.min(block.len() * RATIO_MAX);
        let len_max = possible.min(self.room);
        if self.buffer.len() < len_max {
            self.buffer = vec![0; len_max];
        }
        match decompress_to_buffer(block, Some(len_max as i32), &mut self.buffer) {
            Ok(len) => Ok(Some(len)),
            // The library does not say whether the block is damaged or needs more room.
            Err(_) if len_max < possible => Err(Fault::TooLarge),
            Err(_) => Err(Fault::Malformed("damaged block")),
        }
    }
}

impl BufRead for Reader<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() {
            match self.end {
                None => self.next_block(),
                Some(Ok(())) => break,
                Some(Err(_)) => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
        Ok(&self.stored.unwrap_or(&self.buffer)[self.unread.clone()])
    }

    fn consume(&mut self, count: usize) {
        self.unread.start += count;
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(into)?;
        self.consume(count);
        Ok(count)
    }
}

/// What a frame header says about the blocks.
#[derive(Clone, Copy)]
struct Flags {
    block_checksum: bool,
    block_len_max: usize,
}

impl Flags {
    fn read(rest: &mut &[u8]) -> Result<Flags, Fault> {
        match Flags::read_unchecked(rest)? {
            (flags, true) => Ok(flags),
            (_, false) => Err(Fault::Malformed("the frame header's checksum is wrong")),
        }
    }

    /// Reads a frame header, and returns whether its checksum is right.
    fn read_unchecked(rest: &mut &[u8]) -> Result<(Flags, bool), Fault> {
        if u32::from_le_bytes(take(rest)?) != MAGIC {
            return Err(Fault::Malformed("not a frame"));
        }
        let descriptor = *rest;
        let [flags, block_size] = take(rest)?;
        if flags >> 6 != 1 || flags & 0b11 != 0 || block_size & 0b1000_1111 != 0 {
            return Err(Fault::Malformed("unknown frame version, or a dictionary"));
        }
        if flags & 0b10_0000 == 0 {
            return Err(Fault::Malformed(
                "its blocks depend on each other, which Kafka's consumers cannot read",
            ));
        }
        let block_len_max = match block_size >> 4 {
            size @ 4..=7 => 1 << (8 + 2 * size),
            _ => return Err(Fault::Malformed("unknown block size")),
        };
        let has_content_size = flags & 0b1000 != 0;
        if has_content_size {
            take::<8>(rest)?;
        }
        let described = &descriptor[..descriptor.len() - rest.len()];
        let is_right = take(rest)? == [(xxh32(described, 0) >> 8) as u8];
        Ok((Flags { block_checksum: flags & 0b1_0000 != 0, block_len_max }, is_right))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4::{BlockMode, BlockSize, EncoderBuilder};

    use super::*;

    /// Returns the library's own frame, with checksums of the blocks and of the content.
    fn frame(mode: BlockMode, size: BlockSize, plain: &[u8]) -> Vec<u8> {
        let mut builder = EncoderBuilder::new();
        builder.block_mode(mode).block_size(size).content_size(plain.len() as u64);
        let mut encoder = builder.build(Vec::new()).unwrap();
        encoder.write_all(plain).unwrap();
        let (body, result) = encoder.finish();
        result.map(|()| body).unwrap()
    }

    fn independent(plain: &[u8]) -> Vec<u8> {
        frame(BlockMode::Independent, BlockSize::Max64KB, plain)
    }

    /// Returns a frame of one compressed block.
    fn framed(block: &[u8]) -> Vec<u8> {
        [&MAGIC.to_le_bytes()[..], &DESCRIPTOR, &(block.len() as u32).to_le_bytes(), block, &[0; 4]].concat()
    }

    fn numbers() -> Vec<u8> {
        (0..300_000u32).flat_map(|n| (n / 7 % 1000).to_le_bytes()).collect()
    }

    fn is_refused(body: &[u8]) -> bool {
        matches!(decompress(body, usize::MAX), Err(Fault::Malformed(_)))
    }

    #[test]
    fn independent_blocks_of_all_sizes_are_read_and_linked_ones_refused() {
        let plain = numbers();
        for size in [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max4MB] {
            let body = frame(BlockMode::Independent, size.clone(), &plain);
            assert!(matches!(decompress(&body, plain.len()), Ok(back) if back == plain), "{size:?}");
            assert!(is_refused(&frame(BlockMode::Linked, size.clone(), &plain)), "{size:?}");
        }
    }

    #[test]
    fn wrong_checksums_are_refused_but_that_of_the_content() {
        let body = independent(&numbers());
        assert!(!is_refused(&body));
        // Corrupt the header checksum, the first block's data, and the content checksum at the very end. Kafka does not
        // verify the last.
        for (at, expected) in [(14, true), (40, true), (body.len() - 1, false)] {
            let mut damaged = body.clone();
            damaged[at] ^= 1;
            assert_eq!(is_refused(&damaged), expected, "at {at}");
        }
    }

    #[test]
    fn only_the_first_frame_counts() {
        let body = [independent(b"one "), independent(b"two")].concat();
        assert!(matches!(decompress(&body, 7), Ok(plain) if plain == b"one "));
    }

    #[test]
    fn a_block_ends_with_literals() {
        // One literal, a match of 18 more at distance 1, then the last literals.
        let ending = |literals: usize| {
            framed(&[&[0x1e, b'a', 1, 0, (literals as u8) << 4][..], &vec![b'b'; literals]].concat())
        };
        assert!(!is_refused(&ending(5)) && is_refused(&ending(4)));
        assert!(is_refused(&framed(&[0xf0, 0xff])) && is_refused(&framed(&[0x50, b'a'])));
    }

    #[test]
    fn a_block_cannot_read_what_an_earlier_frame_left_in_the_buffer() {
        // A match at distance 0 names bytes that have not been written yet.
        let body = framed(&[&[0x1f, b'a', 0, 0, 100, 0x50][..], b"bbbbb"].concat());
        let expected = [&b"a"[..], &[0; 119], b"bbbbb"].concat();
        for bytes_max in [expected.len(), usize::MAX] {
            assert!(decompress(&independent(&[b'x'; 10_000]), usize::MAX).is_ok());
            assert!(matches!(decompress(&body, bytes_max), Ok(plain) if plain == expected));
        }
    }
}
