//! Zstandard frames (RFC 8878).
//!
//! A frame is decoded in one shot into a buffer sized by walking the block headers. A streaming decoder would allocate
//! the window that the frame header claims, up to 128 MiB for a frame of twenty bytes. A window above 128 MiB is
//! refused, since Kafka's consumers decode by streaming.

use std::cell::RefCell;

use zstd::zstd_safe::zstd_sys::ZSTD_EndDirective;
use zstd::zstd_safe::{CCtx, CParameter, DCtx, InBuffer, OutBuffer};

use super::{Fault, Pieces, take, take_slice};

const MAGIC: u32 = 0xFD2F_B528;
/// Skippable frames: 0x184D2A50 to 0x184D2A5F.
const SKIPPABLE_MAGIC: u32 = 0x184D_2A50;
const BLOCK_LEN_MAX: usize = 128 * 1024;
/// The largest window that a streaming decoder accepts by default (`ZSTD_MAXWINDOWSIZE_DEFAULT`).
pub(super) const WINDOW_LEN_MAX: u64 = (1 << 27) + 1;
/// From this level on, the tables that the library chooses grow from 15 MiB to 650 MiB.
const LARGE_TABLES_FROM: i32 = 9;
/// `ZSTD_error_dstSize_tooSmall`; the library returns codes negated.
const DESTINATION_TOO_SMALL: usize = 70usize.wrapping_neg();

thread_local! {
    /// A reused context: creating one executes `cpuid`, which in a virtual machine can take longer than decoding a
    /// batch. One-shot decoding resets the context for each frame, and never makes it grow.
    static DECODER: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

pub(super) fn compress(plain: &mut Pieces<'_>, level: i32, out: &mut Vec<u8>) {
    encode(&mut encoder(level, plain.len), plain, out);
}

/// Returns an encoder for `len` bytes of input. It uses at most [`super::ENCODER_BYTES`] of memory.
fn encoder(level: i32, len: usize) -> CCtx<'static> {
    let mut context = CCtx::create();
    let mut set = |parameter| context.set_parameter(parameter).expect("every value is in its range");
    set(CParameter::CompressionLevel(level.clamp(-131_072, 22)));
    if level >= LARGE_TABLES_FROM {
        // The library makes these smaller still if the input is short.
        set(CParameter::WindowLog(21));
        set(CParameter::ChainLog(21));
        set(CParameter::HashLog(20));
    }
    context.set_pledged_src_size(Some(len as u64)).expect("no frame has begun");
    context
}

fn encode(context: &mut CCtx<'_>, plain: &mut Pieces<'_>, out: &mut Vec<u8>) {
    let mut left = plain.len;
    loop {
        let piece = plain.next(out.len()).unwrap_or_default();
        if piece.is_empty() && left > 0 {
            return;
        }
        left -= piece.len();
        let directive =
            if left == 0 { ZSTD_EndDirective::ZSTD_e_end } else { ZSTD_EndDirective::ZSTD_e_continue };
        let mut input = InBuffer::around(piece);
        loop {
            out.reserve(zstd::zstd_safe::compress_bound(piece.len().min(BLOCK_LEN_MAX)));
            let at = out.len();
            let unflushed = context
                .compress_stream2(&mut OutBuffer::around_pos(out, at), &mut input, directive)
                .expect("the input has the pledged size");
            if input.pos == piece.len() && (left > 0 || unflushed == 0) {
                break;
            }
        }
        if left == 0 {
            return;
        }
    }
}

pub(super) fn decompress(body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Fault> {
    let bound = decompressed_len_bound(body)?;
    let mut plain = Vec::with_capacity(bound.min(bytes_max));
    match DECODER.with_borrow_mut(|decoder| decoder.decompress(&mut plain, body)) {
        Ok(_) if plain.len() > bytes_max => Err(Fault::TooLarge),
        Ok(_) => Ok(plain),
        Err(DESTINATION_TOO_SMALL) if bound > bytes_max => Err(Fault::TooLarge),
        Err(_) => Err(Fault::Malformed("damaged frame")),
    }
}

/// Returns an upper bound on the decompressed size of `body`.
pub(super) fn decompressed_len_bound(body: &[u8]) -> Result<usize, Fault> {
    let mut rest = body;
    let mut bound = 0usize;
    while !rest.is_empty() {
        let magic = u32::from_le_bytes(take(&mut rest)?);
        if magic & !0xf == SKIPPABLE_MAGIC {
            let len = u32::from_le_bytes(take(&mut rest)?);
            take_slice(&mut rest, len as usize)?;
        } else if magic == MAGIC {
            let has_checksum = skip_frame_header(&mut rest)?;
            bound = bound.saturating_add(blocks_len_bound(&mut rest)?);
            take_slice(&mut rest, if has_checksum { 4 } else { 0 })?;
        } else {
            return Err(Fault::Malformed("not a frame"));
        }
    }
    Ok(bound)
}

/// Advances `rest` to the first block. Returns whether the frame ends with a checksum.
fn skip_frame_header(rest: &mut &[u8]) -> Result<bool, Fault> {
    let [descriptor] = take(rest)?;
    let is_single_segment = descriptor & 0b10_0000 != 0;
    if !is_single_segment {
        let [window] = take(rest)?;
        let base = 1u64 << (10 + (window >> 3));
        if base + base / 8 * u64::from(window & 0b111) > WINDOW_LEN_MAX {
            return Err(Fault::Malformed("its window is too large for Kafka's consumers"));
        }
    }
    let dictionary_id_len = [0, 1, 2, 4][usize::from(descriptor & 0b11)];
    let content_size_len = match descriptor >> 6 {
        0 => usize::from(is_single_segment),
        flag => 1 << flag,
    };
    take_slice(rest, dictionary_id_len + content_size_len)?;
    Ok(descriptor & 0b100 != 0)
}

/// Skips all blocks of a frame and returns an upper bound on their decompressed size.
fn blocks_len_bound(rest: &mut &[u8]) -> Result<usize, Fault> {
    let mut bound = 0usize;
    loop {
        let [a, b, c] = take(rest)?;
        let header = u32::from_le_bytes([a, b, c, 0]);
        let size = (header >> 3) as usize;
        let (carried, len_max) = match header >> 1 & 0b11 {
            0 => (size, size),
            1 => (1, size),
            2 => (size, BLOCK_LEN_MAX),
            _ => return Err(Fault::Malformed("reserved block type")),
        };
        take_slice(rest, carried)?;
        bound = bound.saturating_add(len_max.min(BLOCK_LEN_MAX));
        if header & 1 == 1 {
            return Ok(bound);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn streamed_frames_without_content_size_are_read() {
        let plain = b"0123456789".repeat(50_000);
        let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
        encoder.include_checksum(true).unwrap();
        for chunk in plain.chunks(1000) {
            encoder.write_all(chunk).unwrap();
            encoder.flush().unwrap();
        }
        let body = encoder.finish().unwrap();
        assert!(matches!(decompress(&body, plain.len()), Ok(back) if back == plain));
    }

    #[test]
    fn a_claimed_window_is_not_allocated() {
        // A window of 128 MiB, one raw block of one byte.
        let frame = [0x28, 0xB5, 0x2F, 0xFD, 0x00, 0x88, 0x09, 0x00, 0x00, b'x'];
        let outcome = decompress(&frame, 1 << 20);
        assert!(matches!(outcome, Ok(plain) if plain == b"x"), "one-shot decoding needs no window");
        assert!(matches!(decompressed_len_bound(&frame), Ok(1)));
        let larger = [0x28, 0xB5, 0x2F, 0xFD, 0x00, 0x89, 0x09, 0x00, 0x00, b'x'];
        assert!(matches!(decompress(&larger, 1 << 20), Err(Fault::Malformed(_))));
    }

    #[test]
    fn no_level_exceeds_the_memory_of_an_encoder() {
        for level in [-131_072, 3, LARGE_TABLES_FROM - 1, LARGE_TABLES_FROM, 12, 16, 22] {
            let mut context = encoder(level, 1 << 30);
            let mut input = InBuffer::around(b"a");
            let mut out = Vec::with_capacity(100);
            context.compress_stream(&mut OutBuffer::around(&mut out), &mut input).unwrap();
            assert!(context.sizeof() <= super::super::ENCODER_BYTES, "{level}: {}", context.sizeof());
        }
    }
}
