//! Writes a segment's objects. The log is streamed: only the current piece is in memory, besides what the store has
//! buffered.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use chronik_config::LayoutKind;
use chronik_log::SegmentIndexes;
use chronik_runtime::env::{Task, Urgency};
use serde_json::Value;

use super::chunks::{self, COMPRESSED_COUNT_MAX, ChunkIndex};
use super::encryption::{Cipher, Envelope};
use super::manifest::{self, Place, Written};
use super::names::{self, INDEXES, IndexArray, IndexKind, LOG, MANIFEST};
use super::{Bucket, Error, Options, custom};
use crate::RemoteSegment;

/// The number of bytes read at a time. With compression or encryption, it is rounded up to whole chunks.
const PIECE_BYTES: u32 = 1 << 20;

/// Waits until this many more bytes may be sent.
pub type Throttle = Arc<dyn Fn(u64) -> Task + Send + Sync>;

/// What is uploaded for a segment.
pub struct Content {
    /// The bytes of the `.log` file. Reading may block.
    pub log: Box<dyn Read + Send>,
    pub indexes: SegmentIndexes,
    /// Additional data to keep in the manifest, if the layout has one.
    pub extra: Option<Value>,
    /// Called before each piece of the log is sent.
    pub throttle: Option<Throttle>,
}

impl Content {
    pub fn new(log: impl Read + Send + 'static, indexes: SegmentIndexes) -> Content {
        Content { log: Box::new(log), indexes, extra: None, throttle: None }
    }
}

/// The result of an upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uploaded {
    /// The custom metadata for the catalog.
    pub custom: Option<Bytes>,
    /// The size of all objects together.
    pub stored_bytes: u64,
}

impl Bucket {
    /// Writes the objects of a segment, whose log has `segment.size_bytes`. After an error, or if the future is
    /// dropped, some of them may exist or appear later.
    ///
    /// # Errors
    /// `Source` if the segment cannot be read or encoded; otherwise the store is unavailable or refuses a request.
    pub async fn upload(&self, segment: &RemoteSegment, content: Content) -> Result<Uploaded, Error> {
        assert!(segment.origin.is_none(), "another cluster's objects are never written");
        let Content { log, indexes, extra, throttle } = content;
        let layout = &self.options.layout;
        let stem = self.stem(segment);
        let size_bytes = segment.size_bytes;
        let failed = |reason: String| Error::Source(format!("cannot upload {stem}: {reason}"));
        // Use the maintenance threads, since the other blocking threads serve requests for which clients are waiting.
        let urgency = Urgency::Maintenance;
        let options = Arc::clone(&self.options);
        let mut encoder = self
            .workers
            .run(urgency, move || Encoder::new(&options, log, size_bytes))
            .await
            .map_err(failed)?;

        let mut stored_bytes = 0;
        let mut upload = self.requests.begin(&format!("{stem}{LOG}"), size_bytes.into());
        while encoder.left_bytes > 0 {
            let step = move || encoder.next_piece().map(|piece| (encoder, piece));
            let piece;
            (encoder, piece) = self.workers.run(urgency, step).await.map_err(failed)?;
            stored_bytes += piece.len() as u64;
            if let Some(throttle) = &throttle {
                throttle(piece.len() as u64).await;
            }
            self.requests.write(&mut *upload, piece).await?;
        }
        self.requests.finish(upload).await?;

        let indexes = names::to_array(indexes);
        let objects: Vec<(&str, Bytes)> = match layout.kind {
            LayoutKind::Aiven => {
                let (joined, written) =
                    self.workers.run(urgency, move || encoder.finish(indexes)).await.map_err(failed)?;
                let manifest = manifest::encode(segment, written, extra);
                if manifest.len() > manifest::BYTES_MAX {
                    return Err(failed(format!("its manifest would have {} bytes", manifest.len())));
                }
                vec![(INDEXES, joined), (MANIFEST, manifest.into())]
            }
            LayoutKind::LocalTieredStorage => IndexKind::ALL
                .iter()
                .zip(indexes)
                .filter_map(|(kind, index)| Some((kind.suffix(), index?)))
                .collect(),
        };
        for (suffix, bytes) in objects {
            stored_bytes += bytes.len() as u64;
            self.requests.put(&format!("{stem}{suffix}"), bytes).await?;
        }
        Ok(Uploaded {
            custom: custom::encode(layout, &stem[layout.prefix.len()..], stored_bytes),
            stored_bytes,
        })
    }
}

/// The blocking part of an upload, which moves to a worker for each piece.
struct Encoder {
    log: Box<dyn Read + Send>,
    size_bytes: u32,
    left_bytes: u32,
    chunk_bytes: u32,
    /// The stored size of each chunk so far, if they are compressed.
    sizes: Option<Vec<u32>>,
    /// Whether compression is given up if the first batch is compressed.
    has_heuristic: bool,
    encryption: Option<(Cipher, Envelope)>,
}

impl Encoder {
    fn new(options: &Options, log: Box<dyn Read + Send>, size_bytes: u32) -> Result<Encoder, String> {
        let layout = &options.layout;
        Ok(Encoder {
            log,
            size_bytes,
            left_bytes: size_bytes,
            // Enlarge the chunks if there would be too many, which bounds the size of the chunk index.
            chunk_bytes: layout.chunk_bytes.max(size_bytes.div_ceil(COMPRESSED_COUNT_MAX as u32)),
            sizes: layout.compression.then(Vec::new),
            has_heuristic: layout.compression_heuristic,
            encryption: options.keys.as_ref().map(|keys| keys.draw()).transpose()?,
        })
    }

    fn is_plain(&self) -> bool {
        self.sizes.is_none() && self.encryption.is_none()
    }

    fn next_piece(&mut self) -> Result<Bytes, String> {
        let wanted =
            if self.is_plain() { PIECE_BYTES } else { PIECE_BYTES.next_multiple_of(self.chunk_bytes) };
        let mut piece = vec![0; wanted.min(self.left_bytes) as usize];
        self.log.read_exact(&mut piece).map_err(|error| format!("reading the segment failed: {error}"))?;
        if self.left_bytes == self.size_bytes && self.has_heuristic && begins_compressed(&piece) {
            self.sizes = None;
        }
        self.left_bytes -= piece.len() as u32;
        if !self.is_plain() {
            let cipher = self.encryption.as_ref().map(|(cipher, _)| cipher);
            piece = chunks::encode(&piece, self.chunk_bytes, self.sizes.as_mut(), cipher)?;
        }
        Ok(piece.into())
    }

    /// Joins the indexes. Each is encrypted as one chunk, but an empty one stays empty.
    fn finish(self, indexes: IndexArray) -> Result<(Bytes, Written), String> {
        assert_eq!(self.left_bytes, 0, "a manifest is written only after the whole log");
        let (cipher, envelope) = self.encryption.unzip();
        let mut joined = Vec::new();
        let mut places = [None; 5];
        let mut crcs = [0; 5];
        for (at, index) in indexes.iter().enumerate() {
            let Some(index) = index else { continue };
            let start = joined.len();
            match &cipher {
                Some(cipher) if !index.is_empty() => cipher.seal(index, &mut joined)?,
                _ => joined.extend_from_slice(index),
            }
            places[at] = Some(Place { position: start as u32, size: (joined.len() - start) as u32 });
            crcs[at] = crc_fast::crc32_iscsi(index);
        }
        let chunk_index = match &self.sizes {
            Some(sizes) => ChunkIndex::variable(self.chunk_bytes, self.size_bytes, sizes)?,
            None => ChunkIndex::fixed(self.chunk_bytes, self.size_bytes, cipher.is_some()),
        };
        let is_compressed = self.sizes.is_some();
        let crcs = cipher.is_none().then_some(crcs);
        Ok((joined.into(), Written { chunk_index, is_compressed, envelope, places, crcs }))
    }
}

/// Whether the first batch of a segment, or its first message of an old format, is compressed.
fn begins_compressed(log: &[u8]) -> bool {
    const MAGIC: usize = 16;
    let attributes = if log.get(MAGIC).is_some_and(|&magic| magic < 2) { 17 } else { 22 };
    log.get(attributes).is_some_and(|bits| bits & 0b111 != 0)
}
