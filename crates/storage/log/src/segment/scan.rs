//! Walking the batches of a segment file: their headers alone, or all of their bytes.

use std::io;

use crate::disk::File;
use chronik_records::batch::{
    ATTRIBUTES_AT, BatchError, Entry, HEADER_LEN, Header, Message, OwnedHeader, crc_digest,
};

/// How much is read at a time when only headers are wanted, in bytes: several small batches, and not much of a large
/// one.
pub(crate) const HEADERS_CHUNK: usize = 8 * 1024;
/// After a batch of at least this many bytes, the next header is read alone.
const LARGE_BATCH: usize = HEADERS_CHUNK / 2;
/// How much is read at a time when everything is wanted, in bytes.
const BATCHES_CHUNK: usize = 1 << 20;

/// Why a scan failed.
#[derive(Debug)]
pub(crate) enum ScanError {
    /// The file could not be read.
    Io(io::Error),
    /// The bytes at `position` are not a valid batch.
    Bad { position: u32, error: BatchError },
}

impl ScanError {
    pub(crate) fn into_io(self) -> io::Error {
        match self {
            ScanError::Io(error) => error,
            ScanError::Bad { position, error } => {
                io::Error::new(io::ErrorKind::InvalidData, format!("at position {position}: {error}"))
            }
        }
    }
}

/// The headers of the batches in `[position, end)`. A batch that goes beyond `end` is an error. A v0 or v1 message has
/// no batch header, so the scan reads and verifies the whole message, and builds a header for it.
pub(crate) struct HeaderScan<'a> {
    file: &'a dyn File,
    position: u32,
    end: u32,
    buffer: Vec<u8>,
    buffer_at: u32,
    /// How many bytes the next read asks for.
    chunk: usize,
    start: u32,
}

impl<'a> HeaderScan<'a> {
    pub(crate) fn new(file: &'a dyn File, position: u32, end: u32) -> HeaderScan<'a> {
        HeaderScan {
            file,
            position,
            end,
            buffer: Vec::new(),
            buffer_at: position,
            chunk: HEADERS_CHUNK,
            start: position,
        }
    }

    fn header(&mut self) -> Result<OwnedHeader, ScanError> {
        let position = self.position;
        let available = (self.end - self.position) as usize;
        let bad = |error| ScanError::Bad { position, error };
        let fitting = |needed| {
            if needed > available {
                Err(bad(BatchError::Truncated { needed, available }))
            } else {
                Ok(needed)
            }
        };
        let bytes = self.read(HEADER_LEN.min(available))?;
        match Header::parse(bytes) {
            Ok(header) => fitting(header.size()).map(|_| header.into()),
            Err(_) => {
                let size = fitting(Entry::size_of(bytes).map_err(bad)?)?;
                let message = Message::parse(self.read(size)?).map_err(bad)?;
                message.verify_crc().map_err(bad)?;
                Ok(message.describe())
            }
        }
    }

    /// Returns the bytes from the position on: at least `len`, unless the file ends before.
    fn read(&mut self, len: usize) -> Result<&[u8], ScanError> {
        let mut from = (self.position - self.buffer_at) as usize;
        if from + len > self.buffer.len() {
            self.buffer.clear();
            (self.buffer_at, from) = (self.position, 0);
            // The kernel's read-ahead may be off, so a long scan of an uncached file reads large chunks itself.
            if (self.position - self.start) as usize > BATCHES_CHUNK
                && !self.file.is_cached(self.position.into(), len)
            {
                self.chunk = BATCHES_CHUNK;
            }
            let len = self.chunk.max(len).min((self.end - self.position) as usize);
            self.file.read_append(&mut self.buffer, u64::from(self.position), len).map_err(ScanError::Io)?;
        }
        Ok(&self.buffer[from..])
    }
}

impl Iterator for HeaderScan<'_> {
    /// Position and header.
    type Item = Result<(u32, OwnedHeader), ScanError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.position >= self.end {
            return None;
        }
        let position = self.position;
        let header = self.header();
        match &header {
            Ok(header) => {
                let size = header.view().size();
                self.position += size as u32;
                self.chunk = if size < LARGE_BATCH { HEADERS_CHUNK } else { HEADER_LEN };
            }
            Err(_) => self.end = position,
        }
        Some(header.map(|header| (position, header)))
    }
}

/// The whole batches, or old messages, in `[position, end)`, for checking or reading records.
pub(crate) struct BatchScan<'a> {
    file: &'a dyn File,
    position: u32,
    end: u32,
    buffer: Vec<u8>,
    buffer_at: u32,
    chunk: usize,
}

impl<'a> BatchScan<'a> {
    pub(crate) fn new(file: &'a dyn File, position: u32, end: u32) -> BatchScan<'a> {
        BatchScan { file, position, end, buffer: Vec::new(), buffer_at: position, chunk: BATCHES_CHUNK }
    }

    /// Reads `chunk` bytes at a time, or one batch if that is larger.
    pub(crate) fn in_chunks_of(self, chunk: usize) -> BatchScan<'a> {
        BatchScan { chunk, ..self }
    }

    /// The next batch and its position; `None` at the end. Nothing about it has been checked but its length.
    pub(crate) fn next(&mut self) -> Result<Option<(u32, Entry<'_>)>, ScanError> {
        let position = self.position;
        let available = self.end.saturating_sub(position) as usize;
        if available == 0 {
            return Ok(None);
        }
        let bad = |error| ScanError::Bad { position, error };
        self.fill(HEADER_LEN.min(available))?;
        let needed = Entry::size_of(self.rest()).map_err(bad)?;
        if needed > available {
            return Err(bad(BatchError::Truncated { needed, available }));
        }
        self.fill(needed)?;
        self.position += needed as u32;
        let from = (position - self.buffer_at) as usize;
        let entry = Entry::parse(&self.buffer[from..]).map_err(bad)?;
        Ok(Some((position, entry)))
    }

    /// Verifies the next batch a chunk at a time, and returns the position after it. Returns `None` at the end, or if
    /// the batch is damaged or cannot be read. The scan must not be used after it has returned `None`.
    pub(crate) fn skip_intact(&mut self) -> Option<u32> {
        let available = self.end.saturating_sub(self.position) as usize;
        self.fill(HEADER_LEN.min(available)).ok()?;
        let Some(header) = Header::parse(self.rest()).ok().filter(|header| header.size() > self.rest().len())
        else {
            self.next().ok()??.1.verify_crc().ok()?;
            return Some(self.position);
        };
        let stored = header.crc();
        let mut digest = crc_digest();
        let end = (header.size() <= available).then(|| self.position + header.size() as u32)?;
        self.position += ATTRIBUTES_AT as u32;
        while self.position < end {
            self.fill(1).ok()?;
            let piece = self.rest().chunks((end - self.position) as usize).next()?;
            digest.update(piece);
            self.position += piece.len() as u32;
        }
        (digest.finalize() as u32 == stored).then_some(end)
    }

    fn rest(&self) -> &[u8] {
        let from = (self.position - self.buffer_at) as usize;
        self.buffer.get(from..).unwrap_or_default()
    }

    /// Makes sure that `len` bytes from the position on are in the buffer, or as many as there are.
    fn fill(&mut self, len: usize) -> Result<(), ScanError> {
        if self.rest().len() >= len {
            return Ok(());
        }
        let from = ((self.position - self.buffer_at) as usize).min(self.buffer.len());
        self.buffer.drain(..from);
        self.buffer_at = self.position;
        let left = (self.end - self.position) as usize;
        let more = left.min(self.chunk.max(len)) - self.buffer.len();
        let at = u64::from(self.position) + self.buffer.len() as u64;
        self.file.read_append(&mut self.buffer, at, more).map_err(ScanError::Io)?;
        Ok(())
    }
}
