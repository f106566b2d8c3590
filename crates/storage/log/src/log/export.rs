//! Hands out the closed segments of a tiered log for upload. An export is planned under the log's lock and read outside
//! of it.
//!
//! Once a segment is uploaded, every replica deletes its own copy. So the batches are verified first, and the offset
//! and time indexes, which have no checksum, are built from them and not read from their files.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use chronik_types::{LeaderEpoch, Millis, Offset, ProducerId};

use super::recover::replay_batches;
use super::retention::largest_timestamp;
use super::{Context, Log};
use crate::checkpoint::epochs;
use crate::disk::scheduler::Work;
use crate::disk::{Mode, read_file, unless_missing};
use crate::error::LogError;
use crate::files::Files;
use crate::index;
use crate::producers::Producers;
use crate::segment::{AbortedSearch, BatchScan, Kind, ScanError, Segment, SegmentFiles};

/// A segment on the local disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    /// The base offset.
    pub start: Offset,
    /// The next segment's base offset, or the log end offset.
    pub end: Offset,
    /// The size of the `.log` file.
    pub size_bytes: u32,
    /// The largest timestamp, or the time of the last write if the records have none.
    pub max_timestamp: Millis,
    /// Whether this is the active segment.
    pub is_active: bool,
}

/// The indexes that are stored with a remote segment (`LogSegmentData`), each in the format of its local file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndexes {
    /// `.index`.
    pub offset: Bytes,
    /// `.timeindex`.
    pub timestamp: Bytes,
    /// The `.snapshot` at the segment's end.
    pub producer_snapshot: Bytes,
    /// `leader-epoch-checkpoint`, from the log's start to the segment's end.
    pub leader_epoch: Bytes,
    /// `.txnindex`, if a transaction was aborted in the segment.
    pub transaction: Option<Bytes>,
}

impl SegmentIndexes {
    /// Parses the leader epochs. Returns `None` if they are malformed.
    pub fn epochs(&self) -> Option<Vec<(LeaderEpoch, Offset)>> {
        epochs::parse(str::from_utf8(&self.leader_epoch).ok()?).ok()
    }

    /// Replaces the leader epochs.
    pub fn set_epochs(&mut self, entries: &[(LeaderEpoch, Offset)]) {
        self.leader_epoch = epochs::format(entries).into();
    }
}

/// A closed segment that can be read without access to the log, even after it has been deleted.
#[derive(Debug)]
pub struct SegmentExport {
    /// The segment.
    pub segment: LocalSegment,
    /// The leader epochs within the segment, each with its first offset. The first entry begins at the segment's start.
    /// Records in the old formats have epoch -1.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    files: Arc<Files>,
    source: Arc<SegmentFiles>,
    truncations: u32,
    generation: u64,
    index_interval_bytes: u32,
    leader_epoch: Bytes,
    aborted: Option<AbortedSearch>,
    aborted_later: AbortedSearch,
}

type ReadAt = dyn Fn(&mut Vec<u8>, u64, usize) -> io::Result<usize> + Send;

/// Reads a `.log` file from its beginning. Blocks.
pub struct SegmentReader {
    read_at: Box<ReadAt>,
    position: u64,
    size: u64,
    buffer: Vec<u8>,
}

/// Rebuilds a producer snapshot from the segments before it, without access to the log.
#[derive(Debug)]
pub struct SnapshotRebuild {
    files: Arc<Files>,
    /// The segments up to the snapshot's offset, each with its size.
    segments: Vec<(Arc<SegmentFiles>, u32)>,
    now: Millis,
    expiration_ms: i64,
}

impl Log {
    /// Describes at most `count_max` local segments, from the one that holds `from`. Reads a batch header of each.
    ///
    /// # Errors
    /// A segment cannot be read.
    pub fn local_segments(&mut self, from: Offset, count_max: usize) -> Result<Vec<LocalSegment>, LogError> {
        (self.index_of(from)..self.segments.len()).take(count_max).map(|at| self.describe(at)).collect()
    }

    /// The size in bytes of the local segments that begin at or after `from`.
    pub fn size_from(&self, from: Offset) -> u64 {
        let first = self.segments.partition_point(|segment| segment.base() < from);
        self.segments[first..].iter().map(|segment| u64::from(segment.size)).sum()
    }

    /// The number and the size in bytes of the closed segments that end after `from`.
    pub fn closed_after(&self, from: Offset) -> (usize, u64) {
        let closed = &self.segments[self.index_of(from)..self.segments.len().saturating_sub(1)];
        (closed.len(), closed.iter().map(|segment| u64::from(segment.size)).sum())
    }

    /// The base offset of the active segment, if that has records.
    pub fn active_start(&self) -> Option<Offset> {
        self.segments.last().filter(|active| active.size > 0).map(Segment::base)
    }

    /// The end of the last segment that [`Log::export`] would return.
    pub fn exportable_end(&mut self, high_watermark: Offset) -> Offset {
        let limit = self.last_stable_offset(high_watermark).min(self.sync.durable);
        self.segments.get(self.index_of(limit)).map_or(self.start, Segment::base)
    }

    /// Returns the segment that holds `from`, or the first one if `from` is below the local start. Returns `None`
    /// unless it is closed and ends at or below both the last stable offset and the durable offset.
    ///
    /// # Errors
    /// The log is poisoned, or a segment cannot be read.
    pub fn export(
        &mut self,
        from: Offset,
        high_watermark: Offset,
    ) -> Result<Option<SegmentExport>, LogError> {
        self.refuse_if_poisoned()?;
        let at = self.index_of(from.max(self.start));
        let limit = self.exportable_end(high_watermark);
        if self.segments.get(at + 1).is_none_or(|next| next.base() > limit) {
            return Ok(None);
        }
        let segment = self.describe(at)?;
        let entries = self.epochs.entries();
        let entries = &entries[..entries.partition_point(|(_, start)| *start < segment.end)];
        // The segment may begin below the log start offset, where the log keeps no epochs. The segment's first epoch is
        // then the one at the log start offset.
        let known_from = segment.start.max(self.start);
        let first = (self.epochs.epoch_at(known_from).unwrap_or(LeaderEpoch::NONE), segment.start);
        let later = entries.iter().filter(|(_, start)| *start > known_from).copied();
        let local = &self.segments[at];
        let has_aborted = local.has_aborted_in_file(segment.start) || !local.txn_index.entries.is_empty();
        let own =
            || AbortedSearch::new(&self.files, &self.segments[at..=at], segment.start, Offset(i64::MAX));
        Ok(Some(SegmentExport {
            segment,
            epochs: std::iter::once(first).chain(later).collect(),
            files: Arc::clone(&self.files),
            source: Arc::clone(&local.files),
            truncations: local.files.readers.truncations(),
            generation: self.generation,
            index_interval_bytes: self.options.index_interval_bytes,
            leader_epoch: epochs::format(entries).into(),
            aborted: has_aborted.then(own),
            aborted_later: self.aborted_transactions(segment.end, segment.end),
        }))
    }

    /// Plans to rebuild the producer snapshot at the end of an exported segment. Returns `None` if the log has been
    /// truncated or moved since the export, or no longer has the segment.
    pub fn rebuild_snapshot(&self, export: &SegmentExport) -> Option<SnapshotRebuild> {
        let segments = &self.segments[..=self.place_of_export(export)?];
        Some(SnapshotRebuild {
            files: Arc::clone(&self.files),
            segments: segments.iter().map(|segment| (Arc::clone(&segment.files), segment.size)).collect(),
            now: export.segment.max_timestamp,
            expiration_ms: self.options.producers.expiration_ms,
        })
    }

    /// Writes a rebuilt snapshot to its file, so that the next rebuild can start from it. Returns false, without
    /// writing, in the cases in which [`Log::rebuild_snapshot`] returns `None`.
    ///
    /// # Errors
    /// The file cannot be written, as on a full disk.
    pub fn keep_snapshot(&mut self, export: &SegmentExport, snapshot: &[u8]) -> Result<bool, LogError> {
        if self.place_of_export(export).is_none() {
            return Ok(false);
        }
        let path = self.dir.join(Kind::Snapshot.name(export.segment.end));
        let file = self.files.disk().open(&path, Mode::Truncate);
        file.and_then(|file| file.write_all_at(&mut [IoSlice::new(snapshot)], 0)).context("write", &path)?;
        self.checkpoint.files.unsynced.insert(export.segment.end);
        self.checkpoint.changed = true;
        Ok(true)
    }

    fn place_of_export(&self, export: &SegmentExport) -> Option<usize> {
        let at = self.index_of(export.segment.start);
        let is_same = Arc::ptr_eq(&self.segments.get(at)?.files, &export.source);
        (is_same && export.generation == self.generation).then_some(at)
    }

    /// The index of the segment that holds `offset`, or 0.
    fn index_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base() <= offset).saturating_sub(1)
    }

    fn describe(&mut self, at: usize) -> Result<LocalSegment, LogError> {
        let next = self.segments.get(at + 1).map(Segment::base);
        let segment = &mut self.segments[at];
        Ok(LocalSegment {
            start: segment.base(),
            end: next.unwrap_or(self.end),
            size_bytes: segment.size,
            max_timestamp: largest_timestamp(segment, &self.files)?,
            is_active: next.is_none(),
        })
    }
}

impl SegmentExport {
    /// Whether no transaction was aborted in the segment (KIP-1058).
    pub fn has_no_aborted(&self) -> bool {
        self.aborted.is_none()
    }

    /// Returns the producers whose transaction is open at the segment's end and was aborted later. Blocks.
    ///
    /// # Errors
    /// A transaction index cannot be read.
    pub fn aborted_later(&self) -> io::Result<Vec<ProducerId>> {
        Ok(self.aborted_later.run()?.iter().map(|aborted| aborted.producer_id).collect())
    }

    /// Whether the segment has been truncated since the export.
    pub fn is_stale(&self) -> bool {
        self.source.readers.truncations() != self.truncations
    }

    /// Returns a reader of the segment's bytes, which fails if the segment is truncated meanwhile.
    pub fn reader(&self) -> SegmentReader {
        let files = Arc::clone(&self.files);
        let source = Arc::clone(&self.source);
        let truncations = self.truncations;
        SegmentReader::new(self.segment.size_bytes, move |into, position, len| {
            let log = source.log(&files)?;
            let read = Work::Upload.run(|| log.read_append(into, position, len));
            let is_stale = source.readers.truncations() != truncations;
            if is_stale { Err(io::Error::other("the segment was truncated")) } else { read }
        })
    }

    /// Verifies the batches and returns the indexes. The producer snapshot is empty if its file is missing or damaged
    /// ([`Log::rebuild_snapshot`]). Blocks. Discard the result if the export is stale afterwards.
    ///
    /// # Errors
    /// `InvalidData` if the segment is damaged; I/O errors.
    pub fn indexes(&self) -> io::Result<SegmentIndexes> {
        let LocalSegment { start, end, size_bytes, .. } = self.segment;
        let path = self.source.path(Kind::Log);
        let mut built = Segment::new(&path.as_path().into(), start, 0, Millis(0));
        built.memory_index = Some(Box::default());
        let log = self.source.log(&self.files)?;
        let mut scan = BatchScan::new(&*log, 0, size_bytes);
        let mut next = start;
        while let Some((position, entry)) = scan.next().map_err(ScanError::into_io)? {
            entry.verify_crc().map_err(|error| ScanError::Bad { position, error }.into_io())?;
            let header = entry.describe().within(start);
            let header = header.view();
            // The checksum does not cover the base offset.
            if !(next..end).contains(&header.base_offset()) || header.next_offset() > end {
                let reason = format!("at position {position}: a batch at offset {}", header.base_offset());
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
            next = header.next_offset();
            built.note(header, position, self.index_interval_bytes);
        }
        let mut memory_index = built.memory_index.take().unwrap_or_default();
        memory_index.push_time(built.newest.map(|newest| built.time_entry(newest)));
        let aborted = self.aborted.as_ref().map(AbortedSearch::run).transpose()?;
        Ok(SegmentIndexes {
            offset: index::encode(&memory_index.entries.offsets).into(),
            timestamp: index::encode(&memory_index.entries.times).into(),
            producer_snapshot: read_snapshot(&self.files, &self.source, end)?.unwrap_or_default().into(),
            leader_epoch: self.leader_epoch.clone(),
            transaction: aborted.map(|entries| index::txn::encode(&entries).into()),
        })
    }
}

impl SegmentReader {
    /// A reader of `size` bytes. `read_at` works like [`crate::disk::File::read_append`].
    pub(crate) fn new(
        size: u32,
        read_at: impl Fn(&mut Vec<u8>, u64, usize) -> io::Result<usize> + Send + 'static,
    ) -> SegmentReader {
        SegmentReader { read_at: Box::new(read_at), position: 0, size: size.into(), buffer: Vec::new() }
    }
}

impl io::Read for SegmentReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let wanted = into.len().min((self.size - self.position) as usize);
        self.buffer.clear();
        if wanted > 0 && (self.read_at)(&mut self.buffer, self.position, wanted)? < wanted {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        into[..wanted].copy_from_slice(&self.buffer);
        self.position += wanted as u64;
        Ok(wanted)
    }
}

impl std::fmt::Debug for SegmentReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SegmentReader({} of {})", self.position, self.size)
    }
}

impl SnapshotRebuild {
    /// Replays the segments after the last intact snapshot, and returns the new one. Blocks.
    ///
    /// # Errors
    /// A snapshot or a segment cannot be read.
    pub fn run(&self) -> io::Result<Bytes> {
        let mut producers = Producers::default();
        let mut first = 0;
        for (at, (segment, _)) in self.segments.iter().enumerate().rev() {
            let snapshot = read_snapshot(&self.files, segment, segment.base())?;
            let load = |bytes: Vec<u8>| Producers::from_snapshot(&bytes, self.now, self.expiration_ms);
            if let Some(loaded) = snapshot.and_then(load) {
                (producers, first) = (loaded, at);
                break;
            }
        }
        for (segment, size) in &self.segments[first..] {
            let log = segment.log(&self.files)?;
            replay_batches(&mut producers, &*log, 0..*size, Offset::ZERO..Offset(i64::MAX))?;
        }
        producers.expire(self.now, self.expiration_ms);
        Ok(producers.to_snapshot().into())
    }
}

/// Reads the snapshot at `offset` in the folder of `segment`. Returns `None` if it is missing or damaged.
fn read_snapshot(files: &Files, segment: &SegmentFiles, offset: Offset) -> io::Result<Option<Vec<u8>>> {
    let path = segment.path(Kind::Log).with_file_name(Kind::Snapshot.name(offset));
    Ok(unless_missing(read_file(&**files.disk(), &path))?.filter(|bytes| Producers::is_snapshot(bytes)))
}
