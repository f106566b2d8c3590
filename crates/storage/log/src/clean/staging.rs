//! Builds a segment from the batches of remote segments, in scratch files in the log's folder.
//!
//! The result is uploaded in place of its inputs, or put in front of the local log ([`crate::Log::prepend`]). The files
//! end in `.deleted`, so Kafka and Chronik remove them when they open the log after a crash.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_types::{Millis, Offset};

use super::feed::{Feed, Input};
use super::output::Output;
use crate::SegmentIndexes;
use crate::disk::File;
use crate::error::{Context, LogError};
use crate::files::Files;
use crate::options::LogOptions;
use crate::segment::{Kind, Segment};
use chronik_records::batch::{BatchBuilder, Entry, OwnedHeader};

/// Staging leaves a twentieth of the disk free, but at most [`SPARE_BYTES_MAX`].
const SPARE_DIVISOR: u64 = 20;
const SPARE_BYTES_MAX: u64 = 4 << 30;

/// Returns how many bytes may be staged on a disk of `total_bytes` that has `available_bytes` free.
pub fn staging_room(available_bytes: u64, total_bytes: u64) -> u64 {
    available_bytes.saturating_sub((total_bytes / SPARE_DIVISOR).min(SPARE_BYTES_MAX))
}

/// A handle to a log's folder, for building segments in it without the log's lock ([`crate::Log::staging_area`]).
#[derive(Clone, Debug)]
pub struct StagingArea {
    pub(crate) files: Arc<Files>,
    pub(crate) dir: Arc<Path>,
    pub(crate) options: Arc<LogOptions>,
    pub(crate) generation: u64,
}

/// The scratch files of one segment, which are removed on drop.
#[derive(Debug)]
pub(crate) struct Scratch {
    pub(crate) area: StagingArea,
    pub(crate) offsets: Range<Offset>,
    suffix: String,
}

/// A segment that is being built. All methods block.
#[derive(Debug)]
pub struct Staging {
    pub(super) output: Output,
    /// The last batch that compaction has seen.
    pub(super) last: Option<OwnedHeader>,
    scratch: Scratch,
}

/// A finished segment. Reading it yields its batches.
#[derive(Debug)]
pub struct Staged {
    log: Arc<dyn File>,
    position: u64,
    pub size_bytes: u32,
    /// `None` if no record has a timestamp.
    pub max_timestamp: Option<Millis>,
    /// Whether compaction has dropped or rewritten a batch.
    pub has_changed: bool,
    scratch: Scratch,
}

/// A finished segment whose files are synced, for [`crate::Log::prepend`].
#[derive(Debug)]
pub struct Recalled {
    pub(crate) segment: Segment,
    /// The kinds of files that were written.
    pub(crate) kinds: Vec<Kind>,
    pub(crate) scratch: Scratch,
}

impl StagingArea {
    /// Begins a segment that covers `offsets` and is about `size_bytes` long. `nonce` makes its file names unique.
    ///
    /// # Errors
    /// `DiskFull` if that would leave too little room for appends; `Io`.
    pub fn begin(
        self,
        offsets: Range<Offset>,
        size_bytes: u64,
        nonce: u64,
        now: Millis,
    ) -> Result<Staging, LogError> {
        let space = self.files.disk().space(&self.dir).context("get the free space of", &self.dir)?;
        if size_bytes > staging_room(space.available_bytes, space.total_bytes) {
            return Err(LogError::DiskFull { what: "copy remote records to", path: self.dir.to_path_buf() });
        }
        let scratch = Scratch { area: self, offsets, suffix: format!(".{nonce:x}.deleted") };
        let StagingArea { files, dir, options, .. } = &scratch.area;
        let output = Output::create(files, dir, scratch.offsets.start, now, &scratch.suffix, options)?;
        Ok(Staging { output, last: None, scratch })
    }
}

impl Staging {
    /// Takes the next bytes of `feed`, and appends its batches as they are.
    ///
    /// # Errors
    /// `Corrupt` if the remote segment is damaged; `DiskFull` or `Io` if the scratch file cannot be written.
    pub fn copy(&mut self, feed: &mut Feed, bytes: &[u8]) -> Result<(), LogError> {
        feed.push(bytes, |entry| {
            self.output.push(entry);
            Ok(())
        })?;
        self.flush()
    }

    /// Adds the aborted transactions of a copied input, from its transaction `index`, to the new segment.
    ///
    /// # Errors
    /// The index is malformed.
    pub fn copy_aborted(&mut self, input: &Input, index: &[u8]) -> Result<(), LogError> {
        input.aborted(index).map(|aborted| self.output.aborted(aborted))
    }

    pub(super) fn flush(&mut self) -> Result<(), LogError> {
        self.output.flush()?;
        self.output.check_size()
    }

    /// Finishes the segment for an upload, and replaces the offset, time and transaction index in `indexes` with its
    /// own. A remote segment cannot be empty. So if compaction has removed every batch, the last one is written as a
    /// batch without records.
    ///
    /// # Errors
    /// The empty batch cannot be written.
    pub fn finish(mut self, indexes: &mut SegmentIndexes) -> Result<Staged, LogError> {
        if let Some(last) = &self.last
            && self.output.segment.size == 0
        {
            let placeholder = BatchBuilder::placeholder(last.view());
            self.output.push(Entry::parse(&placeholder).expect("the builder makes valid batches"));
            self.flush()?;
        }
        let [offset, time, aborted] = self.output.seal().map(|(_, bytes)| Bytes::from(bytes));
        (indexes.offset, indexes.timestamp) = (offset, time);
        indexes.transaction = Some(aborted).filter(|aborted| !aborted.is_empty());
        let Output { segment, log, has_changed, .. } = self.output;
        let max_timestamp = segment.newest.map(|newest| newest.timestamp).filter(|newest| newest.0 >= 0);
        let size_bytes = segment.size;
        let scratch = self.scratch;
        Ok(Staged { log, position: 0, size_bytes, max_timestamp, has_changed, scratch })
    }

    /// Finishes the segment for the local log. `snapshot` is the producer snapshot at its base offset, or empty.
    ///
    /// # Errors
    /// The segment's files cannot be written or synced.
    pub fn sync(mut self, snapshot: &[u8]) -> Result<Recalled, LogError> {
        let StagingArea { files, dir, .. } = &self.scratch.area;
        let kinds = self.output.persist(files, dir, &self.scratch.suffix, snapshot)?;
        Ok(Recalled { segment: self.output.segment, kinds, scratch: self.scratch })
    }
}

impl io::Read for Staged {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.log.read_at(into, self.position).map_err(|error| {
            io::Error::new(error.kind(), format!("read {}: {error}", self.scratch.path(Kind::Log).display()))
        })?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Scratch {
    pub(crate) fn path(&self, kind: Kind) -> PathBuf {
        self.area.dir.join(kind.name(self.offsets.start) + &self.suffix)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        for kind in Kind::ALL {
            // Errors are ignored: most kinds of file do not exist, and opening the log removes any leftover.
            let _ = self.area.files.disk().remove_file(&self.path(kind));
        }
    }
}
