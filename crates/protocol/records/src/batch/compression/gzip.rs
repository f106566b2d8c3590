//! Gzip (RFC 1952), one or several members.

use std::io::{Read, Write};

use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::{Fault, Pieces};

/// Deflate's maximum compression ratio is 1032:1.
const RATIO_MAX: usize = 1032;

pub(super) fn compress(plain: &mut Pieces<'_>, level: u32, out: &mut Vec<u8>) {
    let mut encoder = GzEncoder::new(out, flate2::Compression::new(level.clamp(1, 9)));
    while let Some(piece) = plain.next(encoder.get_ref().len()) {
        encoder.write_all(piece).expect("writing to memory cannot fail");
    }
    encoder.finish().expect("writing to memory cannot fail");
}

/// Returns an upper bound on the decompressed size of a valid `body`. A gzip member ends with its decompressed size,
/// which is exact if `body` has only one member. If `body` may contain a second member, the maximum ratio gives the
/// bound.
pub(super) fn decompressed_len_bound(body: &[u8]) -> usize {
    let possible = body.len().saturating_mul(RATIO_MAX);
    let starts_member = |at: usize| at > 0 && matches!(body[at..], [0x1f, 0x8b, 8, ..0x20, ..]);
    let is_single = !memchr::memchr_iter(0x1f, body).any(starts_member);
    match body.last_chunk::<4>() {
        Some(size) if is_single => possible.min(u32::from_le_bytes(*size) as usize),
        _ => possible,
    }
}

pub(super) fn decompress(body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Fault> {
    // Callers reserve memory by this bound, so it must also hold for an invalid body.
    let bound = decompressed_len_bound(body);
    let limit = bytes_max.min(bound);
    let mut plain = Vec::with_capacity(body.len().saturating_mul(4).min(limit));
    // One byte more than allowed distinguishes "full" from "too large".
    MultiGzDecoder::new(body)
        .take((limit as u64).saturating_add(1))
        .read_to_end(&mut plain)
        .map_err(|_| Fault::Malformed("damaged stream"))?;
    if plain.len() > bound {
        return Err(Fault::Malformed("it is longer than its trailer says"));
    }
    if plain.len() > bytes_max { Err(Fault::TooLarge) } else { Ok(plain) }
}
