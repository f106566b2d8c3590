//! The compression codecs, in the formats that Kafka's clients write, with a limit on the decompressed size.
//!
//! Decoders do not trust their input: allocations are bounded by the limit and by the codec's maximum compression
//! ratio. They also reject everything that Kafka's decoders reject, including bad checksums in the codec's framing,
//! because an unreadable batch would block consumers forever.

mod gzip;
mod lz4;
mod pieces;
mod snappy;
mod zstd;

use std::borrow::Cow;
use std::io::{BufRead, BufReader, Read};

use super::{Batch, BatchError, Codec};
use pieces::Pieces;

/// A codec with its level: what `compression.type` and `compression.<codec>.level` say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Not compressed.
    None,
    /// Level 1 to 9 (`compression.gzip.level`, whose -1 means 6).
    Gzip(u32),
    /// Xerial framing, blocks of 32 KiB.
    Snappy,
    /// Independent blocks of 64 KiB. There is one level: the fast one.
    Lz4,
    /// Level -131072 to 22 (`compression.zstd.level`), 3 by default.
    Zstd(i32),
}

impl Compression {
    /// The codec at Kafka's default level.
    pub fn of(codec: Codec) -> Compression {
        match codec {
            Codec::None => Compression::None,
            Codec::Gzip => Compression::Gzip(6),
            Codec::Snappy => Compression::Snappy,
            Codec::Lz4 => Compression::Lz4,
            Codec::Zstd => Compression::Zstd(3),
        }
    }

    /// Returns the same codec at no more than its default level. Higher ones can be a hundred times slower.
    pub(super) fn at_most_default(self) -> Compression {
        match (self, Compression::of(self.codec())) {
            (Compression::Gzip(level), Compression::Gzip(default)) => Compression::Gzip(level.min(default)),
            (Compression::Zstd(level), Compression::Zstd(default)) => Compression::Zstd(level.min(default)),
            _ => self,
        }
    }

    /// Returns the codec, without the level.
    pub fn codec(self) -> Codec {
        match self {
            Compression::None => Codec::None,
            Compression::Gzip(_) => Codec::Gzip,
            Compression::Snappy => Codec::Snappy,
            Compression::Lz4 => Codec::Lz4,
            Compression::Zstd(_) => Codec::Zstd,
        }
    }
}

/// Why decompression failed.
#[derive(Clone, Copy)]
enum Fault {
    /// The input is not valid for the codec.
    Malformed(&'static str),
    /// The output exceeds the size limit.
    TooLarge,
}

impl Fault {
    fn error(self, codec: Codec, size_max: usize) -> BatchError {
        match self {
            Fault::Malformed(reason) => BatchError::Compression { codec, reason },
            Fault::TooLarge => BatchError::DecompressedTooLarge { size_max },
        }
    }
}

/// The decompressed size above which [`read_through`] streams a gzip or zstd body instead of buffering it.
const BUFFERED_BYTES_MAX: usize = 8 << 20;
/// The most memory that an encoder takes at any level, besides its input and output.
pub(super) const ENCODER_BYTES: usize = 16 << 20;
/// The size of records above which [`recompress`] streams them, at no more than the codec's default level.
const RECOMPRESSED_WHOLE_MAX: usize = 4 << 20;

/// The uncompressed records of `batch`: borrowed if it is not compressed, else at most `bytes_max` bytes.
///
/// # Errors
/// `UnknownCodec`, `Compression`, `DecompressedTooLarge`.
pub fn decompress(batch: Batch<'_>, bytes_max: usize) -> Result<Cow<'_, [u8]>, BatchError> {
    decompress_body(batch.header().codec()?, batch.body(), bytes_max)
}

/// Like [`decompress`], for bytes that are compressed as the records of a batch are.
///
/// # Errors
/// `Compression` if they are malformed, `DecompressedTooLarge` beyond `bytes_max`.
pub fn decompress_body(codec: Codec, body: &[u8], bytes_max: usize) -> Result<Cow<'_, [u8]>, BatchError> {
    let plain = match codec {
        Codec::None => return Ok(Cow::Borrowed(body)),
        Codec::Gzip => gzip::decompress(body, bytes_max),
        Codec::Snappy => snappy::decompress(body, bytes_max),
        Codec::Lz4 => lz4::decompress(body, bytes_max),
        Codec::Zstd => zstd::decompress(body, bytes_max),
    };
    plain.map(Cow::Owned).map_err(|fault| fault.error(codec, bytes_max))
}

/// Returns an upper bound on the size of a valid `body`'s records, without decompressing them. `bytes_max` is the
/// limit that [`decompress_body`] will get.
pub fn decompressed_bound(codec: Codec, body: &[u8], bytes_max: usize) -> usize {
    let bound = match codec {
        Codec::None => return body.len(),
        Codec::Gzip => Ok(gzip::decompressed_len_bound(body)),
        Codec::Snappy => snappy::decompressed_len(body),
        Codec::Lz4 => lz4::decompressed_len_bound(body),
        Codec::Zstd => zstd::decompressed_len_bound(body),
    };
    bound.map_or(bytes_max, |bound| bound.min(bytes_max))
}

/// Decompresses the value of an old wrapper message of format `magic`.
pub(super) fn decompress_wrapped(
    codec: Codec,
    magic: i8,
    value: &[u8],
    bytes_max: usize,
) -> Result<Cow<'_, [u8]>, BatchError> {
    if codec == Codec::Lz4 && magic == 0 {
        let plain = lz4::decompress_format_0(value, bytes_max);
        return plain.map(Cow::Owned).map_err(|fault| fault.error(codec, bytes_max));
    }
    decompress_body(codec, value, bytes_max)
}

/// Passes a stream of the body's decompressed records to `read`. LZ4 and large gzip or zstd bodies are decoded piece by
/// piece; others are decompressed whole first.
///
/// Errors: the errors of [`decompress`] take precedence over those of `read`, except that damage in a streamed gzip or
/// zstd body reaches `read` as an I/O error.
pub(super) fn read_through<T>(
    codec: Codec,
    body: &[u8],
    bytes_max: usize,
    read: impl FnOnce(&mut dyn BufRead) -> Result<T, BatchError>,
) -> Result<T, BatchError> {
    let decoder: Box<dyn Read> = match codec {
        Codec::Lz4 => {
            let mut blocks =
                lz4::Reader::new(body, bytes_max).map_err(|fault| fault.error(codec, bytes_max))?;
            let result = read(&mut blocks);
            return blocks.finish().map_err(|fault| fault.error(codec, bytes_max)).and(result);
        }
        // A snappy body may be a single block, which cannot be streamed. Its compression ratio is small, so decompress
        // it whole.
        Codec::None | Codec::Snappy => return read(&mut &decompress_body(codec, body, bytes_max)?[..]),
        // Try to decompress in memory first. If the result is too large for that, start over and stream it.
        Codec::Gzip | Codec::Zstd => match decompress_body(codec, body, bytes_max.min(BUFFERED_BYTES_MAX)) {
            Err(BatchError::DecompressedTooLarge { .. }) if bytes_max > BUFFERED_BYTES_MAX => {
                if codec == Codec::Gzip {
                    Box::new(flate2::bufread::MultiGzDecoder::new(body))
                } else {
                    let reason = "the decoder cannot be made";
                    let decoder = ::zstd::stream::read::Decoder::with_buffer(body);
                    Box::new(decoder.map_err(|_| BatchError::Compression { codec, reason })?)
                }
            }
            held => return read(&mut &held?[..]),
        },
    };
    // Allow one extra byte. Otherwise records that end exactly at the limit would hide trailing data.
    let mut limited = BufReader::new(decoder.take((bytes_max as u64).saturating_add(1)));
    let result = read(&mut limited);
    if limited.get_ref().limit() == 0 { Err(Fault::TooLarge.error(codec, bytes_max)) } else { result }
}

/// Returns the most memory that [`read_through`] takes for a body that decompresses to at most `plain` bytes.
pub(super) fn reading_memory(codec: Codec, plain: usize) -> usize {
    match codec {
        Codec::None => 0,
        Codec::Gzip | Codec::Lz4 => plain.min(BUFFERED_BYTES_MAX),
        Codec::Snappy => plain,
        Codec::Zstd => plain.min(zstd::WINDOW_LEN_MAX as usize),
    }
}

/// Appends `records`, compressed, to `out`.
pub(super) fn compress(compression: Compression, records: &[u8], out: &mut Vec<u8>) {
    encode(compression, &mut Pieces::whole(records), out);
}

fn encode(compression: Compression, plain: &mut Pieces<'_>, out: &mut Vec<u8>) {
    match compression {
        Compression::None => {
            while let Some(piece) = plain.next(out.len()) {
                out.extend_from_slice(piece);
            }
        }
        Compression::Gzip(level) => gzip::compress(plain, level, out),
        Compression::Snappy => snappy::compress(plain, out),
        Compression::Lz4 => lz4::compress(plain, out),
        Compression::Zstd(level) => zstd::compress(plain, level, out),
    }
}

/// Passes a batch's decompressed records, of at most `bytes_max` bytes, to `check`. Returns the result of `check`, and
/// the records compressed as `target`. Output that exceeds `encoded_max` may be cut off, since the caller refuses it
/// anyway.
///
/// Errors: those of [`read_through`].
pub(super) fn recompress<T>(
    batch: Batch<'_>,
    target: Compression,
    (bytes_max, encoded_max): (usize, usize),
    check: impl FnOnce(&mut dyn BufRead) -> Result<T, BatchError>,
) -> Result<(T, Vec<u8>), BatchError> {
    let codec = batch.header().codec()?;
    let body = batch.body();
    let mut out = Vec::new();
    match decompress_body(codec, body, bytes_max.min(RECOMPRESSED_WHOLE_MAX)) {
        Ok(plain) if plain.len() <= RECOMPRESSED_WHOLE_MAX => {
            let checked = check(&mut &plain[..])?;
            compress(target, &plain, &mut out);
            return Ok((checked, out));
        }
        Err(BatchError::DecompressedTooLarge { .. }) if bytes_max > RECOMPRESSED_WHOLE_MAX => {}
        other => drop(other?),
    }
    let (checked, len) = read_through(codec, body, bytes_max, |plain| {
        let mut counted = plain.take(u64::MAX);
        check(&mut counted).map(|checked| (checked, (u64::MAX - counted.limit()) as usize))
    })?;
    read_through(codec, body, bytes_max, |plain| {
        let mut plain = plain.take(len as u64);
        encode(target.at_most_default(), &mut Pieces::streamed(&mut plain, len, encoded_max), &mut out);
        Ok(())
    })?;
    Ok((checked, out))
}

/// Takes `N` bytes from the front of `bytes`.
fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], Fault> {
    let (front, rest) = bytes.split_first_chunk().ok_or(Fault::Malformed("it ends too early"))?;
    *bytes = rest;
    Ok(*front)
}

/// Takes `n` bytes from the front of `bytes`.
fn take_slice<'a>(bytes: &mut &'a [u8], n: usize) -> Result<&'a [u8], Fault> {
    let (front, rest) = bytes.split_at_checked(n).ok_or(Fault::Malformed("it ends too early"))?;
    *bytes = rest;
    Ok(front)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CODECS: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    fn compressed(codec: Codec, plain: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        compress(Compression::of(codec), plain, &mut out);
        out
    }

    /// Returns test inputs: compressible, incompressible, empty, and larger than any codec's block size.
    fn samples() -> Vec<Vec<u8>> {
        let noise = |len: usize| {
            let mut state = 1u32;
            let mut next = || {
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                (state >> 24) as u8
            };
            (0..len).map(|_| next()).collect::<Vec<_>>()
        };
        vec![vec![], b"a".to_vec(), vec![7; 300_000], noise(1000), noise(200_000), noise(500).repeat(400)]
    }

    #[test]
    fn every_codec_gives_back_what_it_got() {
        for codec in CODECS {
            for plain in samples() {
                let body = compressed(codec, &plain);
                let back =
                    decompress_body(codec, &body, plain.len()).unwrap_or_else(|e| panic!("{codec}: {e}"));
                assert!(back == plain, "{codec}, {} bytes", plain.len());
            }
        }
    }

    #[test]
    fn the_bound_is_at_most_a_block_above_the_size() {
        for codec in CODECS {
            for plain in samples() {
                let bound = decompressed_bound(codec, &compressed(codec, &plain), usize::MAX);
                assert!((plain.len()..=plain.len() + (128 << 10)).contains(&bound), "{codec}: {bound}");
            }
        }
        let members = [compressed(Codec::Gzip, &vec![0; 500_000]), compressed(Codec::Gzip, b"a")].concat();
        assert!(decompressed_bound(Codec::Gzip, &members, usize::MAX) > 500_000);
    }

    #[test]
    fn gzip_is_not_decompressed_beyond_its_bound() {
        let mut body = compressed(Codec::Gzip, &[0; 2000]);
        *body.last_chunk_mut().unwrap() = 10u32.to_le_bytes();
        assert_eq!(decompressed_bound(Codec::Gzip, &body, 1000), 10);
        // A decoder that went on would reach the limit before it saw the wrong size.
        let result = decompress_body(Codec::Gzip, &body, 1000);
        assert!(matches!(result, Err(BatchError::Compression { .. })), "{result:?}");
    }

    #[test]
    fn a_piece_at_a_time_is_the_same() {
        for codec in CODECS {
            for plain in samples() {
                let body = compressed(codec, &plain);
                let mut back = Vec::new();
                read_through(codec, &body, usize::MAX, |plain| Ok(plain.read_to_end(&mut back).unwrap()))
                    .unwrap();
                assert!(back == plain, "{codec}, {} bytes", plain.len());
            }
        }
    }

    #[test]
    fn the_cap_holds() {
        for codec in CODECS {
            for plain in samples().into_iter().filter(|plain| !plain.is_empty()) {
                let body = compressed(codec, &plain);
                let size_max = plain.len() - 1;
                let capped = decompress_body(codec, &body, size_max);
                assert_eq!(capped, Err(BatchError::DecompressedTooLarge { size_max }), "{codec}");
                let unread = read_through(codec, &body, size_max, |_| Ok(()));
                assert_eq!(unread, Err(BatchError::DecompressedTooLarge { size_max }), "{codec}");
            }
        }
    }

    #[test]
    fn what_is_too_large_to_hold_is_not_cut_off_at_the_cap() {
        let size_max = BUFFERED_BYTES_MAX + 1;
        let body = compressed(Codec::Zstd, &vec![0; size_max + 1]);
        let read = |size_max| {
            read_through(Codec::Zstd, &body, size_max, |plain| {
                Ok(std::io::copy(plain, &mut std::io::sink()).is_ok())
            })
        };
        assert_eq!(read(size_max), Err(BatchError::DecompressedTooLarge { size_max }));
        assert_eq!(read(size_max + 1), Ok(true));
    }

    #[test]
    fn a_body_cut_short_is_an_error() {
        for codec in CODECS {
            let body = compressed(codec, &samples()[5]);
            for len in [1, body.len() / 2, body.len() - 1] {
                let cut = decompress_body(codec, &body[..len], 1 << 20);
                assert!(matches!(cut, Err(BatchError::Compression { .. })), "{codec} at {len}: {cut:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic_nor_pass_the_cap(bytes: Vec<u8>, cap in 0usize..5000) {
            for codec in CODECS {
                if let Ok(plain) = decompress_body(codec, &bytes, cap) {
                    prop_assert!(plain.len() <= cap);
                }
            }
        }

        #[test]
        fn damaged_bodies_never_panic_nor_pass_the_cap(
            plain in prop::collection::vec(0u8..8, 0..2000),
            damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
            cap in 0usize..5000,
        ) {
            for codec in CODECS {
                let mut body = compressed(codec, &plain);
                for (at, byte) in &damage {
                    let at = at.index(body.len());
                    body[at] = *byte;
                }
                if let Ok(plain) = decompress_body(codec, &body, cap) {
                    prop_assert!(plain.len() <= cap);
                }
            }
        }
    }
}
