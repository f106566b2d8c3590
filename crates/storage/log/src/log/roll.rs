//! Rolls a new segment: by size, by time, when an index is full, or when relative offsets would overflow
//! (`LogSegment.shouldRoll`).
//!
//! The old segment's indexes and the producer snapshot are written first, and then the new file is created. A failure
//! at any step leaves the old segment active and complete.

use std::io::{self, IoSlice};
use std::path::Path;

use chronik_types::{Millis, Offset, TopicId};

use super::append::Extent;
use super::{Context, Log};
use crate::checkpoint::UNLISTED;
use crate::disk::Mode;
use crate::error::LogError;
use crate::segment::{Kind, MemoryIndex, Segment};

/// The least age of a segment that is rolled for compaction. Records with old timestamps are overdue on arrival, and
/// must not cause a roll each.
const COMPACTION_ROLL_AGE_MS: i64 = 5_000;

impl Log {
    /// Rolls a new segment unless the active one is empty.
    ///
    /// # Errors
    /// The log is poisoned, or the active segment cannot be sealed or the new one created.
    pub fn roll(&mut self, now: Millis) -> Result<(), LogError> {
        self.refuse_if_poisoned()?;
        if self.segments.last().is_none_or(|segment| segment.size == 0) {
            return Ok(());
        }
        self.load_active_index().context("read the index of", &self.dir)?;
        self.roll_at(self.end, now)
    }

    /// Rolls the active segment of a compacted log if its first record is older than `max.compaction.lag.ms`, because
    /// an idle log has no append that would. Otherwise returns when that will be the case.
    ///
    /// # Errors
    /// The first batch cannot be read; or as [`Log::roll`].
    pub fn roll_for_compaction(&mut self, now: Millis) -> Result<Option<Millis>, LogError> {
        let lag = self.options.max_compaction_lag_ms;
        let has_limit = self.options.compact && lag < i64::MAX;
        let Some(segment) = self.segments.last_mut().filter(|segment| has_limit && segment.size > 0) else {
            return Ok(None);
        };
        let first = match segment.first_timestamp(&self.files) {
            // Leave the report of a damaged batch to whoever reads it.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            first => first.map_err(|error| LogError::io("read", &segment.files.path(Kind::Log), error))?,
        };
        let first = first.filter(|first| first.0 >= 0).unwrap_or(segment.begun);
        let earliest = segment.begun.0.saturating_add(lag.min(COMPACTION_ROLL_AGE_MS));
        let due = Millis(first.0.saturating_add(lag).max(earliest).saturating_add(1));
        if now < due {
            return Ok(Some(due));
        }
        self.roll(now).map(|()| None)
    }

    pub(super) fn must_roll(&mut self, extent: Extent, now: Millis) -> Result<bool, LogError> {
        let Log { options, files, dir, segments, .. } = self;
        let segment = segments.last_mut().expect("a log has a segment before it is appended to");
        let offsets_fit = extent.last.0 - segment.base().0 <= i64::from(i32::MAX);
        if segment.size == 0 {
            return Ok(!offsets_fit);
        }
        let full = u64::from(segment.size) + extent.size as u64 > u64::from(options.segment_bytes)
            || segment
                .memory_index
                .as_ref()
                .is_some_and(|memory_index| memory_index.is_full(options.segment_index_bytes));
        if full || !offsets_fit {
            return Ok(true);
        }
        let first = match segment.first_timestamp(files) {
            // The first batch is damaged, which must not stop appends. Roll, and leave the report to whoever reads that
            // batch.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(true),
            first => first.map_err(|error| LogError::io("read", &segment.files.path(Kind::Log), error))?,
        };
        let waited = match first.filter(|first| first.0 >= 0) {
            Some(first) => extent.timestamp.0.saturating_sub(first.0),
            None => now.0.saturating_sub(segment.begun.0),
        };
        // The active segment is never compacted, so roll it within `max.compaction.lag.ms`.
        let lag = if options.compact { options.max_compaction_lag_ms.max(1) } else { i64::MAX };
        let segment_ms = options.segment_ms.min(lag);
        let jitter_max = options.segment_jitter_ms.min(segment_ms);
        let jitter = if jitter_max > 0 { jitter_of(dir, segment.base()) % jitter_max } else { 0 };
        Ok(waited > segment_ms - jitter)
    }

    /// Brings the end of the active segment's index into memory.
    pub(super) fn load_active_index(&mut self) -> io::Result<()> {
        let Some(segment) = self.segments.last_mut() else { return Ok(()) };
        if segment.memory_index.is_some() {
            return Ok(());
        }
        let mut memory_index = MemoryIndex::default();
        if segment.size > 0 {
            memory_index = MemoryIndex::load_tail(&self.files, &segment.files)?;
            let last = memory_index.entries.offsets.last().map_or(0, |entry| entry.position);
            memory_index.set_since_entry(segment.size.saturating_sub(last));
            segment.newest(&self.files)?;
        }
        segment.memory_index = Some(Box::new(memory_index));
        Ok(())
    }

    /// Makes the directory and the first segment.
    pub(super) fn begin_first(&mut self, now: Millis) -> Result<(), LogError> {
        let dir = self.dir.clone();
        let disk = self.files.disk().clone();
        let could_use_journal = self.sync.may_use_journal();
        disk.create_dir_all(&dir).context("create", &dir)?;
        self.sync.new_directory();
        if self.topic_id != TopicId::ZERO {
            self.write_topic_id()?;
        }
        if self.unlisted {
            self.create_marker()?;
        }
        self.begin_segment(self.end, now)?;
        // Journal replay can recreate the folder and these files, so they do not force a file sync. Replay cannot
        // recreate the `UNLISTED` marker file.
        if could_use_journal && !self.unlisted {
            self.sync.allow_journal();
        }
        Ok(())
    }

    /// Creates the marker file that makes recovery ignore this log's checkpoint entries. It becomes durable with the
    /// next directory sync.
    pub(super) fn set_unlisted(&mut self) -> Result<(), LogError> {
        let is_listed_by_name = self.topic_id != TopicId::ZERO && self.topic_id != TopicId::METADATA;
        if is_listed_by_name {
            self.flush_buffer()?;
            self.create_marker()?;
            self.unlisted = true;
        }
        Ok(())
    }

    fn create_marker(&self) -> Result<(), LogError> {
        let path = self.dir.join(UNLISTED);
        self.files.disk().open(&path, Mode::Create).map(drop).context("create", &path)
    }

    /// Makes an empty segment, the new active one.
    pub(super) fn begin_segment(&mut self, base: Offset, now: Millis) -> Result<(), LogError> {
        let mut segment = Segment::new(&self.dir, base, 0, now);
        let path = segment.files.path(Kind::Log);
        let file = segment.files.create_log(&self.files).context("create", &path)?;
        segment.memory_index = Some(Box::default());
        // Allocate no spare capacity: on a node with many logs, most have only one segment.
        self.segments.reserve_exact(1);
        self.segments.push(segment);
        self.debug_assert_segments();
        self.sync.new_file(file);
        self.checkpoint.changed = true;
        Ok(())
    }

    pub(super) fn roll_at(&mut self, base: Offset, now: Millis) -> Result<(), LogError> {
        assert!(base >= self.end, "a new segment begins at or after the log end offset");
        self.flush_buffer()?;
        assert!(!self.is_buffered(), "only the active segment has a write buffer");
        self.write_indexes(true)?;
        self.write_snapshot(base)?;
        self.sync_before_roll()?;
        let old = self.segments.len() - 1;
        self.begin_segment(base, now)?;
        if !chronik_types::planted!(KeepRolledSegmentOpen) {
            self.sync.left_segment();
        }
        let old = &mut self.segments[old];
        old.memory_index = None;
        let old_base = old.base();
        self.checkpoint.files.unsynced.insert(old_base);
        Ok(())
    }

    /// Syncs the active segment of a compacted log before it rolls, because recovery could not distinguish a lost tail
    /// from a gap left by compaction. In an uncompacted log the old segment is only marked dirty, so that it is synced
    /// together with the new segment, even if the journal already has its batches.
    fn sync_before_roll(&mut self) -> Result<(), LogError> {
        let files = self.files.clone();
        let segment = self.active();
        let path = segment.files.path(Kind::Log);
        let file = segment.files.log(&files).context("open", &path)?;
        if !self.options.compact {
            self.sync.written(file);
            return Ok(());
        }
        let synced = file.sync_data();
        if synced.is_err() {
            self.sync.poison();
        }
        synced.context("sync", &path)
    }

    /// Writes the active segment's unwritten index entries. With `seal`, also adds a time index entry for its largest
    /// timestamp.
    pub(super) fn write_indexes(&mut self, seal: bool) -> Result<(), LogError> {
        let files = self.files.clone();
        let Some(segment) = self.segments.last_mut() else { return Ok(()) };
        self.checkpoint.has_files = true;
        let base = segment.base();
        let newest = segment.newest.filter(|newest| seal && newest.timestamp.0 >= 0);
        let newest = newest.map(|newest| segment.time_entry(newest));
        if let Some(memory_index) = &mut segment.memory_index {
            memory_index.push_time(newest);
            memory_index
                .write(&files, &segment.files)
                .context("write the indexes of", &segment.files.path(Kind::Log))?;
            self.checkpoint.files.unsynced.insert(base);
        }
        if segment.write_txn_index(&files).context("write", &segment.files.path(Kind::TxnIndex))? {
            self.checkpoint.files.unsynced.insert(base);
        }
        Ok(())
    }

    /// Writes the current producer state as the snapshot at `offset`: the log end offset, or the base offset of the
    /// next segment.
    pub(super) fn write_snapshot(&mut self, offset: Offset) -> Result<(), LogError> {
        let path = self.dir.join(Kind::Snapshot.name(offset));
        let bytes = self.producers.to_snapshot();
        let write = || {
            let file = self.files.disk().open(&path, Mode::Truncate)?;
            file.write_all_at(&mut [IoSlice::new(&bytes)], 0)
        };
        write().context("write", &path)?;
        self.checkpoint.files.unsynced.insert(offset);
        Ok(())
    }
}

/// Hashes the log's directory and the segment's base offset, to derive the roll jitter.
fn jitter_of(dir: &Path, base: Offset) -> i64 {
    let seed = dir.as_os_str().as_encoded_bytes();
    let hash = seed.iter().fold(base.0 as u64 ^ 0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    (hash >> 1) as i64
}
