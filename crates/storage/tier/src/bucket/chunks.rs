//! The chunks of a log object: fixed-size pieces of the segment, each compressed and then encrypted, as configured.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};
use zstd::bulk::{Compressor, Decompressor};
use zstd::zstd_safe::{CParameter, compress_bound, get_frame_content_size};

use super::encryption::{Cipher, OVERHEAD_BYTES};

/// The maximum number of chunks in a compressed segment. The limit bounds the memory for the chunk positions.
pub(super) const COMPRESSED_COUNT_MAX: u64 = 1 << 20;

/// The member `chunkIndex` of a manifest.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ChunkIndex {
    r#type: String,
    original_chunk_size: u32,
    original_file_size: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    transformed_chunk_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    final_transformed_chunk_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    transformed_chunks: Option<String>,
}

impl ChunkIndex {
    /// Describes chunks that are not compressed.
    pub(super) fn fixed(chunk_bytes: u32, size_bytes: u32, is_encrypted: bool) -> ChunkIndex {
        let overhead = if is_encrypted { OVERHEAD_BYTES } else { 0 };
        let last = size_bytes.checked_sub(1).map_or(0, |last| u64::from(last % chunk_bytes) + 1 + overhead);
        ChunkIndex {
            r#type: "fixed".to_owned(),
            original_chunk_size: chunk_bytes,
            original_file_size: size_bytes,
            transformed_chunk_size: Some(u64::from(chunk_bytes) + overhead),
            final_transformed_chunk_size: Some(last),
            transformed_chunks: None,
        }
    }

    /// Describes compressed chunks with the given stored sizes.
    pub(super) fn variable(chunk_bytes: u32, size_bytes: u32, sizes: &[u32]) -> Result<ChunkIndex, String> {
        let packed = zstd::bulk::compress(&pack(sizes), 0).map_err(|error| error.to_string())?;
        Ok(ChunkIndex {
            r#type: "variable".to_owned(),
            original_chunk_size: chunk_bytes,
            original_file_size: size_bytes,
            transformed_chunk_size: None,
            final_transformed_chunk_size: None,
            transformed_chunks: Some(STANDARD.encode(packed)),
        })
    }
}

/// Where the chunks of a segment lie in its log object.
pub(super) struct Chunks {
    /// The original size of every chunk but the last.
    pub(super) chunk_bytes: u64,
    /// The original size of the segment.
    pub(super) size_bytes: u64,
    overhead_bytes: u64,
    /// If the chunks are compressed: the position of each, and the end of the last.
    positions: Option<Vec<u64>>,
}

impl Chunks {
    /// Validates a manifest's chunk index. The stored sizes of uncompressed chunks are computed from the original
    /// sizes, and not read from the index.
    pub(super) fn new(index: &ChunkIndex, is_compressed: bool, is_encrypted: bool) -> Result<Chunks, String> {
        let chunk_bytes = index.original_chunk_size.into();
        let size_bytes = index.original_file_size.into();
        if chunk_bytes == 0 || size_bytes > i32::MAX as u64 {
            return Err(format!("it describes {size_bytes} bytes in chunks of {chunk_bytes}"));
        }
        let overhead_bytes = if is_encrypted { OVERHEAD_BYTES } else { 0 };
        let mut chunks = Chunks { chunk_bytes, size_bytes, overhead_bytes, positions: None };
        if is_compressed {
            let positions = index.transformed_chunks.as_deref().and_then(|text| chunks.unpack(text));
            let problem = || format!("it lacks valid sizes for its {} compressed chunks", chunks.count());
            chunks.positions = Some(positions.ok_or_else(problem)?);
        }
        Ok(chunks)
    }

    /// Whether the object is the segment itself.
    pub(super) fn is_plain(&self) -> bool {
        self.overhead_bytes == 0 && self.positions.is_none()
    }

    pub(super) fn count(&self) -> u64 {
        self.size_bytes.div_ceil(self.chunk_bytes)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.positions.as_deref().map_or(0, size_of_val)
    }

    /// Returns where a run of chunks lies in the object.
    pub(super) fn stored(&self, run: Range<u64>) -> Range<u64> {
        let position = |chunk: u64| match &self.positions {
            Some(positions) => positions[chunk as usize],
            None => self.original(chunk) + chunk * self.overhead_bytes,
        };
        position(run.start)..position(run.end)
    }

    /// Returns the original bytes of a run of chunks, given exactly its stored bytes.
    pub(super) fn decode(
        &self,
        run: Range<u64>,
        stored: Bytes,
        cipher: Option<&Cipher>,
    ) -> Result<Bytes, String> {
        let mut stored = Vec::from(stored);
        let mut rest = &mut stored[..];
        let mut out = Vec::with_capacity((self.original(run.end) - self.original(run.start)) as usize);
        let mut zstd =
            self.positions.as_ref().map(|_| Decompressor::new()).transpose().map_err(|e| e.to_string())?;
        for number in run {
            let place = self.stored(number..number + 1);
            let problem = |what: &str| format!("the chunk at position {} {what}", place.start);
            let chunk =
                rest.split_off_mut(..(place.end - place.start) as usize).expect("the run is complete");
            let chunk = match cipher {
                Some(cipher) => cipher.open(chunk).ok_or_else(|| problem("fails authentication"))?,
                None => &*chunk,
            };
            let Some(zstd) = &mut zstd else {
                out.extend_from_slice(chunk);
                continue;
            };
            let start = out.len();
            let size = self.original(number + 1) - self.original(number);
            if !matches!(get_frame_content_size(chunk), Ok(Some(stated)) if stated == size) {
                return Err(problem(&format!("is not a zstd frame of {size} bytes")));
            }
            out.resize(start + size as usize, 0);
            if !matches!(zstd.decompress_to_buffer(chunk, &mut out[start..]), Ok(len) if len as u64 == size) {
                return Err(problem("cannot be decompressed"));
            }
        }
        Ok(out.into())
    }

    /// The position of a chunk in the segment.
    fn original(&self, chunk: u64) -> u64 {
        (chunk * self.chunk_bytes).min(self.size_bytes)
    }

    /// Turns the result of [`pack`], compressed and in base64, into positions.
    fn unpack(&self, text: &str) -> Option<Vec<u64>> {
        let count = Some(self.count()).filter(|&count| count <= COMPRESSED_COUNT_MAX)?;
        let packed = zstd::bulk::decompress(&STANDARD.decode(text).ok()?, 9 + 4 * count as usize).ok()?;
        let mut packed = &packed[..];
        if u64::from(packed.try_get_u32().ok()?) != count {
            return None;
        }
        let (base, width) =
            if count > 1 { (packed.try_get_u32().ok()?, packed.try_get_u8().ok()?) } else { (0, 4) };
        let width = Some(usize::from(width)).filter(|width| (1..=4).contains(width))?;
        let size_max = compress_bound(self.original(1) as usize) as u64 + self.overhead_bytes;
        let mut positions = vec![0];
        for number in 1..=count {
            let size = if number < count {
                u64::from(base) + packed.try_get_uint(width).ok()?
            } else {
                packed.try_get_u32().ok()?.into()
            };
            let size = Some(size).filter(|size| (1..=size_max).contains(size))?;
            positions.push(positions.last()? + size);
        }
        packed.is_empty().then_some(positions)
    }
}

/// Returns the stored form of a run of chunks, and adds the size of each compressed one to `sizes`.
pub(super) fn encode(
    original: &[u8],
    chunk_bytes: u32,
    mut sizes: Option<&mut Vec<u32>>,
    cipher: Option<&Cipher>,
) -> Result<Vec<u8>, String> {
    let compressor = || {
        let mut zstd = Compressor::new(0)?;
        zstd.set_parameter(CParameter::ChecksumFlag(true)).map(|()| zstd)
    };
    let mut zstd = sizes.is_some().then(compressor).transpose().map_err(|error| error.to_string())?;
    let mut out = Vec::new();
    for chunk in original.chunks(chunk_bytes as usize) {
        let compressed =
            zstd.as_mut().map(|zstd| zstd.compress(chunk)).transpose().map_err(|e| e.to_string())?;
        let chunk = compressed.as_deref().unwrap_or(chunk);
        let start = out.len();
        match cipher {
            Some(cipher) => cipher.seal(chunk, &mut out)?,
            None => out.extend_from_slice(chunk),
        }
        if let Some(sizes) = &mut sizes {
            sizes.push((out.len() - start) as u32);
        }
    }
    Ok(out)
}

/// Encodes the chunk sizes as Aiven's plugin does. The count comes first. All sizes but the last are stored as their
/// minimum, a width in bytes, and each size's difference from the minimum. The last size follows in full.
fn pack(sizes: &[u32]) -> Vec<u8> {
    let mut out = (sizes.len() as u32).to_be_bytes().to_vec();
    let Some((&last, others)) = sizes.split_last() else { return out };
    if let (Some(&min), Some(&max)) = (others.iter().min(), others.iter().max()) {
        let width = (max - min).max(1).ilog2() as usize / 8 + 1;
        out.put_u32(min);
        out.put_u8(width as u8);
        for size in others {
            out.put_uint((size - min).into(), width);
        }
    }
    out.put_u32(last);
    out
}
