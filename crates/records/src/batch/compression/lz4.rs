//! The LZ4 frame format: magic, flags, block size, blocks with little-endian lengths, end mark.
//!
//! The decoder accepts only what Java consumers can read with Kafka's `Lz4BlockInputStream` and the C library beneath
//! it: one frame (trailing bytes are ignored) of independent blocks, with correct header and block checksums, whose
//! blocks obey LZ4's end-of-block rules. Many libraries write linked blocks by default; those are rejected.
//!
//! Blocks are decoded straight into the output, so a frame header that declares 4 MiB blocks costs no memory.

use std::io::{self, BufRead, Read, Write};
use std::ops::Range;

use lz4_flex::block::decompress_into;
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use xxhash_rust::xxh32::xxh32;

use super::{Fault, take, take_slice};

const MAGIC: u32 = 0x184D_2204;
/// LZ4's maximum compression ratio is 255:1, since one byte extends a match by 255.
const RATIO_MAX: usize = 255;
/// The last bytes of a full block are literals (`LASTLITERALS`), and no match begins near its end (`MFLIMIT`).
const LAST_LITERALS: usize = 5;
const MATCH_LIMIT: usize = 12;

pub(super) fn compress(plain: &[u8], out: &mut Vec<u8>) {
    let info = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
    let mut encoder = FrameEncoder::with_frame_info(info, &mut *out);
    let written = encoder.write_all(plain).and_then(|()| encoder.flush());
    written.and_then(|()| Ok(encoder.finish()?)).expect("writing to memory cannot fail");
}

pub(super) fn decompress(mut body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Fault> {
    let flags = Flags::read(&mut body)?;
    decode_blocks(flags, body, bytes_max)
}

/// Like [`decompress`], but ignores the frame header's checksum, which Kafka computed wrongly in format 0 (KIP-57).
pub(super) fn decompress_format_0(mut body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Fault> {
    let (flags, _) = Flags::read_unchecked(&mut body)?;
    decode_blocks(flags, body, bytes_max)
}

fn decode_blocks(flags: Flags, mut rest: &[u8], bytes_max: usize) -> Result<Vec<u8>, Fault> {
    let mut plain = Vec::new();
    let mut len = 0;
    while let Some(more) = decode_block(flags, &mut rest, bytes_max - len, &mut plain, len)? {
        len += more;
    }
    plain.truncate(len);
    Ok(plain)
}

/// A streaming version of [`decompress`] that decodes one block at a time into a reused buffer.
pub(super) struct Reader<'a> {
    flags: Flags,
    rest: &'a [u8],
    /// The number of decompressed bytes still allowed.
    room: usize,
    buffer: Vec<u8>,
    unread: Range<usize>,
    /// The outcome, once the end of the frame or an error has been reached.
    end: Option<Result<(), Fault>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(mut body: &'a [u8], bytes_max: usize) -> Result<Reader<'a>, Fault> {
        let flags = Flags::read(&mut body)?;
        Ok(Reader { flags, rest: body, room: bytes_max, buffer: Vec::new(), unread: 0..0, end: None })
    }

    /// Decodes the unread rest of the frame. Fails exactly when [`decompress`] would.
    pub(super) fn finish(mut self) -> Result<(), Fault> {
        loop {
            match self.end {
                Some(end) => return end,
                None => self.next_block(),
            }
        }
    }

    fn next_block(&mut self) {
        match decode_block(self.flags, &mut self.rest, self.room, &mut self.buffer, 0) {
            Ok(Some(len)) => (self.room, self.unread) = (self.room - len, 0..len),
            ended => self.end = Some(ended.map(drop)),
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
        Ok(&self.buffer[self.unread.clone()])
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

/// Decodes one block into `plain[at..]`, growing `plain` as needed and producing at most `room` bytes. Returns the
/// decoded length, or `None` at the end mark.
fn decode_block(
    flags: Flags,
    rest: &mut &[u8],
    room: usize,
    plain: &mut Vec<u8>,
    at: usize,
) -> Result<Option<usize>, Fault> {
    let length = u32::from_le_bytes(take(rest)?);
    let is_stored = length >> 31 == 1;
    let length = (length & 0x7fff_ffff) as usize;
    if length == 0 {
        return Ok(None);
    }
    let block = take_slice(rest, length)?;
    if block.len() > flags.block_len_max {
        return Err(Fault::Malformed("block is larger than its frame allows"));
    }
    if flags.block_checksum && u32::from_le_bytes(take(rest)?) != xxh32(block, 0) {
        return Err(Fault::Malformed("a block's checksum is wrong"));
    }
    if is_stored {
        if block.len() > room {
            return Err(Fault::TooLarge);
        }
        plain.truncate(at);
        plain.extend_from_slice(block);
        return Ok(Some(block.len()));
    }
    if !has_valid_ending(block, flags.block_len_max) {
        return Err(Fault::Malformed("a block does not end as LZ4's do"));
    }
    let possible = flags.block_len_max.min(block.len().saturating_mul(RATIO_MAX));
    let end = at + possible.min(room);
    plain.resize(end.max(plain.len()), 0);
    match decompress_into(block, &mut plain[at..end]) {
        Ok(len) => Ok(Some(len)),
        Err(lz4_flex::block::DecompressError::OutputTooSmall { .. }) if room < possible => {
            Err(Fault::TooLarge)
        }
        Err(_) => Err(Fault::Malformed("damaged block")),
    }
}

/// Whether the block obeys LZ4's end-of-block rules, as the C decoder checks them when it has room for a full block.
/// That decoder copies several bytes at a time and relies on these rules.
fn has_valid_ending(block: &[u8], len_max: usize) -> bool {
    let mut at = 0;
    let mut len = 0;
    loop {
        let Some(&token) = block.get(at) else { return false };
        at += 1;
        let Some(literals) = read_length(block, &mut at, token >> 4) else { return false };
        at += literals;
        len += literals;
        if len + MATCH_LIMIT > len_max || at + 3 + LAST_LITERALS > block.len() {
            return at == block.len() && len <= len_max;
        }
        at += 2;
        let Some(matched) = read_length(block, &mut at, token & 0xf) else { return false };
        len += matched + 4;
        if len + LAST_LITERALS > len_max {
            return false;
        }
    }
}

/// Reads a literal or match length: `first` is the four bits from the token, which extension bytes may follow.
fn read_length(block: &[u8], at: &mut usize, first: u8) -> Option<usize> {
    let mut length = usize::from(first);
    let mut is_longer = first == 0xf;
    while is_longer {
        let more = *block.get(*at)?;
        *at += 1;
        length += usize::from(more);
        is_longer = more == 0xff;
    }
    Some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(info: FrameInfo, plain: &[u8]) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(plain).unwrap();
        encoder.finish().unwrap()
    }

    fn numbers() -> Vec<u8> {
        (0..300_000u32).flat_map(|n| (n / 7 % 1000).to_le_bytes()).collect()
    }

    fn is_refused(body: &[u8]) -> bool {
        let read =
            Reader::new(body, usize::MAX).map(|mut reader| io::copy(&mut reader, &mut io::sink()).is_err());
        let is_refused = matches!(decompress(body, usize::MAX), Err(Fault::Malformed(_)));
        assert_eq!(read.unwrap_or(true), is_refused, "a piece at a time is the same");
        is_refused
    }

    #[test]
    fn independent_blocks_of_all_sizes_are_read_and_linked_ones_refused() {
        let plain = numbers();
        for size in [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max4MB] {
            let info = FrameInfo::new()
                .block_size(size)
                .block_checksums(true)
                .content_checksum(true)
                .content_size(Some(plain.len() as u64));
            let body = frame(info.clone().block_mode(BlockMode::Independent), &plain);
            assert!(matches!(decompress(&body, plain.len()), Ok(back) if back == plain), "{size:?}");
            assert!(is_refused(&frame(info.block_mode(BlockMode::Linked), &plain)), "{size:?}");
        }
    }

    #[test]
    fn wrong_checksums_are_refused_but_that_of_the_content() {
        let info = FrameInfo::new().block_checksums(true).content_checksum(true);
        let body = frame(info, &numbers());
        assert!(!is_refused(&body));
        // Corrupt the header checksum, the first block's data, and the content checksum at the very end. Kafka does not
        // verify the last.
        for (at, expected) in [(6, true), (40, true), (body.len() - 1, false)] {
            let mut damaged = body.clone();
            damaged[at] ^= 1;
            assert_eq!(is_refused(&damaged), expected, "at {at}");
        }
    }

    #[test]
    fn only_the_first_frame_counts() {
        let body = [frame(FrameInfo::new(), b"one "), frame(FrameInfo::new(), b"two")].concat();
        assert!(matches!(decompress(&body, 7), Ok(plain) if plain == b"one "));
    }

    #[test]
    fn a_block_ends_with_literals() {
        // One literal, a match of 18 more at distance 1, then the last literals.
        let ending = |literals: usize| {
            let last = [&[(literals as u8) << 4][..], &vec![b'b'; literals]].concat();
            [&[0x1e, b'a', 1, 0][..], &last].concat()
        };
        assert!(has_valid_ending(&ending(5), 1 << 16) && !has_valid_ending(&ending(4), 1 << 16));
        assert!(has_valid_ending(&ending(5), 24) && !has_valid_ending(&ending(5), 23), "it fits, or not");
        assert!(
            !has_valid_ending(&[], 10)
                && !has_valid_ending(&[0xf0, 0xff], 10)
                && !has_valid_ending(&[0x50, b'a'], 10)
        );
    }
}
