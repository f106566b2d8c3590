//! Retention (`UnifiedLog.deleteOldSegments`), in two steps. With a permit, the log start offset rises past the segments
//! that are too old or exceed the size limit. Then the segments below the start are removed.
//!
//! For a tiered log, the caller makes the new log start offset durable between the steps. Otherwise a crash could
//! restore the old offset, which would imply that the deleted records are in the object store.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::permit::{Permit, Reason};
use chronik_types::{Millis, Offset};

use super::small_files::verified_max_timestamp;
use super::{Context, Log};
use crate::disk::{Disk, remove_if_there};
use crate::error::LogError;
use crate::files::Files;
use crate::segment::{Kind, Segment};

/// The suffix of files that await deletion.
pub(super) const DELETED: &str = ".deleted";

/// Files that have been renamed to `*.deleted` and wait for their removal (`file.delete.delay.ms` later, so that
/// readers that hold them can finish). They are also removed when the log is opened.
#[derive(Debug)]
#[must_use]
pub struct RemovalJob {
    disk: Arc<dyn Disk>,
    dir: Arc<Path>,
    segments: Vec<Offset>,
    paths: Vec<PathBuf>,
}

impl RemovalJob {
    pub(super) fn new(disk: &Arc<dyn Disk>, dir: &Arc<Path>) -> RemovalJob {
        RemovalJob { disk: Arc::clone(disk), dir: Arc::clone(dir), segments: Vec::new(), paths: Vec::new() }
    }

    /// Makes the renames durable. Blocks; needs no lock.
    ///
    /// # Errors
    /// The folder cannot be synced. A deleted or moved folder is not an error.
    pub fn make_durable(&self) -> Result<(), LogError> {
        match self.disk.sync_dir(&self.dir) {
            // The log has been deleted or moved meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced.context("sync", &self.dir),
        }
    }

    /// Returns the base offsets of the deleted segments.
    pub fn segments(&self) -> &[Offset] {
        &self.segments
    }

    /// Removes the files. Blocks; needs no lock.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn run(self) -> Result<(), LogError> {
        for path in &self.paths {
            // The whole log may have been deleted meanwhile.
            remove_if_there(&*self.disk, path).context("remove", path)?;
        }
        Ok(())
    }
}

/// Why a segment older than `retention.ms` cannot be deleted, which also blocks all later segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionBlock {
    /// The segment has records above the high watermark.
    Uncommitted,
    /// The segment has a record whose timestamp is in the future.
    FutureTimestamp,
}

pub(super) fn last_change(segment: &Segment, disk: &dyn Disk) -> Result<Millis, LogError> {
    if segment.last_append != Millis::NONE {
        return Ok(segment.last_append);
    }
    let path = segment.files.path(Kind::Log);
    Ok(disk.modified(&path).context("stat", &path)?.unwrap_or(segment.begun))
}

/// Returns the segment's largest timestamp, or its last write time if it has none (`LogSegment.largestTimestamp`).
pub(super) fn largest_timestamp(segment: &mut Segment, files: &Files) -> Result<Millis, LogError> {
    match verified_max_timestamp(segment, files).context("read", &segment.files.path(Kind::Log))? {
        Some(newest) => Ok(newest.timestamp),
        None => last_change(segment, &**files.disk()),
    }
}

impl Log {
    /// Returns the first offset that retention and compaction must keep. Only schedules (topics of delayed records) and
    /// topics with an Iceberg table have this limit. It is the log start offset until [`Log::set_needed_from`] sets it.
    pub fn needed_from(&self) -> Offset {
        let is_needed = self.options.is_schedule || self.options.has_table;
        if is_needed { self.rare.needed_from.unwrap_or(self.start) } else { Offset(i64::MAX) }
    }

    /// Sets or clears the offset that [`Log::needed_from`] returns. The value is kept in memory only.
    pub fn set_needed_from(&mut self, needed_from: Option<Offset>) {
        self.rare = super::RareOffsets { needed_from, ..*self.rare }.into();
    }

    /// Returns the first offset that retention must keep. A mirrored log keeps every record that its source still has.
    /// While the source's log start offset is unknown, the log keeps everything.
    pub fn retained_from(&self) -> Offset {
        let needed = self.needed_from();
        if self.options.is_mirrored {
            needed.min(self.rare.source_start.unwrap_or(self.start))
        } else {
            needed
        }
    }

    /// Sets or clears the log start offset of a mirrored log's source. The value is kept in memory only. Returns
    /// whether it has changed.
    pub fn set_source_start(&mut self, source_start: Option<Offset>) -> bool {
        let is_new = self.rare.source_start != source_start;
        if is_new {
            self.rare = super::RareOffsets { source_start, ..*self.rare }.into();
        }
        is_new
    }

    /// Whether local segments are deleted by `retention.ms`.
    fn expires(&self) -> bool {
        self.options.delete && self.options.retention_ms >= 0 && !self.is_offloaded()
    }

    /// If the first segment was last written more than `retention.ms` ago but cannot be deleted, returns the reason and
    /// the segment's age in milliseconds.
    ///
    /// # Errors
    /// A segment cannot be read.
    pub fn retention_block(
        &mut self,
        now: Millis,
        high_watermark: Offset,
    ) -> Result<Option<(RetentionBlock, i64)>, LogError> {
        let end = self.segments.get(1).map_or(self.end, |next| next.base());
        let expires = self.expires();
        let Some(first) = self.segments.first_mut().filter(|first| expires && first.size > 0) else {
            return Ok(None);
        };
        let block = if end > high_watermark {
            RetentionBlock::Uncommitted
        } else {
            let newest =
                verified_max_timestamp(first, &self.files).context("read", &first.files.path(Kind::Log))?;
            if newest.is_none_or(|newest| newest.timestamp <= now) {
                return Ok(None);
            }
            RetentionBlock::FutureTimestamp
        };
        let age_ms = now.0.saturating_sub(last_change(first, &**self.files.disk())?.0);
        Ok((age_ms > self.options.retention_ms).then_some((block, age_ms)))
    }

    /// Returns the next time at which [`Log::expired`] or [`Log::retention_block`] finds something even if the log does
    /// not change, or `None` if there is no such time. Segments are deleted from the front, so only the first one
    /// counts.
    ///
    /// # Errors
    /// A segment cannot be read.
    pub fn retention_deadline(
        &mut self,
        now: Millis,
        high_watermark: Offset,
    ) -> Result<Option<Millis>, LogError> {
        let next = self.segments.get(1).map(Segment::base);
        let expires = self.expires();
        let Some(first) =
            self.segments.first_mut().filter(|first| expires && (first.size > 0 || next.is_some()))
        else {
            return Ok(None);
        };
        let newest = if next.unwrap_or(self.end) > high_watermark {
            None
        } else {
            verified_max_timestamp(first, &self.files).context("read", &first.files.path(Kind::Log))?
        };
        let since = match newest {
            Some(newest) if newest.timestamp <= now => newest.timestamp,
            Some(newest) => newest.timestamp.min(last_change(first, &**self.files.disk())?),
            None => last_change(first, &**self.files.disk())?,
        };
        Ok(Some(Millis(since.0.saturating_add(self.options.retention_ms).saturating_add(1))))
    }

    /// Returns the offsets that have expired by `reason`, which is [`Reason::RetentionTime`] or
    /// [`Reason::RetentionSize`]. Only whole segments that end at or below `bound` count. The range is empty if the
    /// only expired segment is the active one and all its records are already deleted. Returns `None` if nothing has
    /// expired, or while some records are only in the object store. The remote records precede the local ones, so they
    /// must be deleted first, even if their timestamps are newer.
    ///
    /// # Errors
    /// The log is poisoned, or a segment cannot be read.
    pub fn expired(
        &mut self,
        reason: Reason,
        now: Millis,
        bound: Offset,
    ) -> Result<Option<Range<Offset>>, LogError> {
        self.refuse_if_poisoned()?;
        if !self.options.delete || (self.is_tiered() && self.recall_end().is_some()) {
            return Ok(None);
        }
        let limits = match reason {
            Reason::RetentionTime => (u64::try_from(self.options.retention_ms).ok(), None),
            Reason::RetentionSize => (None, u64::try_from(self.options.retention_bytes).ok()),
            _ => (None, None),
        };
        let count = self.segments_beyond(now, limits, bound)?;
        let end = self.segments.get(count).map_or(self.end, Segment::base);
        Ok((count > self.segments_below(self.start)).then_some(self.start..end))
    }

    /// Raises the log start offset to `end`, the end of a range from [`Log::expired`]. An expired active segment is
    /// replaced by an empty one. If the disk is too full for that and closed segments have expired too, the start rises
    /// only to the active segment's base offset.
    ///
    /// # Errors
    /// The segment cannot be rolled.
    pub fn expire(&mut self, end: Offset, now: Millis, permit: &Permit) -> Result<(), LogError> {
        let count = self.segments.partition_point(|segment| segment.base() < end);
        let count = self.roll_if_all_expire(count, now)?;
        self.delete_records(self.segments[count].base(), permit);
        Ok(())
    }

    /// Returns one more than the base offset of the last segment that lies entirely below the log start offset, or
    /// `None` if there is none. This is the bound for releasing those segments from the journal.
    pub fn removable_below(&self) -> Option<Offset> {
        self.segments[..self.segments_below(self.start)].last().map(|segment| segment.base().next())
    }

    /// Removes the segments that lie entirely below both `offset` and the log start offset. That needs no permit, since
    /// their records are deleted already. Returns `None` if there are none.
    ///
    /// # Errors
    /// The log is poisoned, or a segment cannot be released from the journal or renamed.
    pub fn remove_below(&mut self, offset: Offset) -> Result<Option<RemovalJob>, LogError> {
        self.refuse_if_poisoned()?;
        let count = self.segments_below(offset.min(self.start));
        let Some(last) = self.segments[..count].last() else { return Ok(None) };
        self.leave_journal_below(last.base().next())?;
        let mut job = RemovalJob::new(self.files.disk(), &self.dir);
        // Files renamed before an error are deleted when the log is next opened.
        (0..count).try_for_each(|_| self.mark_first_deleted(&mut job))?;
        Ok(Some(job))
    }

    fn segments_below(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base() <= offset).saturating_sub(1)
    }

    /// Rolls if the `count` expired segments include the active one. Returns how many can be deleted now: a roll needs
    /// space, so on a full disk the closed segments go first.
    fn roll_if_all_expire(&mut self, count: usize, now: Millis) -> Result<usize, LogError> {
        if count == 0 || count < self.segments.len() {
            return Ok(count);
        }
        match self.roll(now) {
            Err(error) if error.is_disk_full() && count > 1 && !self.sync.is_poisoned() => Ok(count - 1),
            rolled => rolled.map(|()| count),
        }
    }

    /// Returns the end of the local segments that a retention of `ms` and `bytes` would delete, if no other limit, such
    /// as the high watermark, applied.
    ///
    /// # Errors
    /// A segment cannot be read.
    pub fn expired_end(
        &mut self,
        now: Millis,
        ms: Option<u64>,
        bytes: Option<u64>,
    ) -> Result<Offset, LogError> {
        let count = self.segments_beyond(now, (ms, bytes), self.end)?;
        Ok(self.segments.get(count).map_or(self.end, Segment::base))
    }

    /// Returns how many segments at the front lie below the start or beyond a limit, and end at or below `bound`.
    fn segments_beyond(
        &mut self,
        now: Millis,
        (ms_max, bytes_max): (Option<u64>, Option<u64>),
        bound: Offset,
    ) -> Result<usize, LogError> {
        let files = self.files.clone();
        let mut excess = bytes_max.map_or(0, |bytes| self.size_bytes().saturating_sub(bytes));
        for at in 0..self.segments.len() {
            let next = self.segments.get(at + 1).map(|segment| segment.base());
            let start = self.start;
            let end = next.unwrap_or(self.end);
            let segment = &mut self.segments[at];
            let size = u64::from(segment.size);
            if end > bound || (next.is_none() && size == 0) {
                return Ok(at);
            }
            let below_start = next.is_some_and(|next| next <= start);
            let too_much = excess >= size && excess > 0;
            let mut too_old = false;
            if let Some(ms_max) = ms_max
                && !below_start
                && !too_much
            {
                too_old = now.0 > largest_timestamp(segment, &files)?.0.saturating_add_unsigned(ms_max);
            }
            if !below_start && !too_much && !too_old {
                return Ok(at);
            }
            excess = excess.saturating_sub(size);
        }
        Ok(self.segments.len())
    }

    /// Renames the first segment's files to `*.deleted` and removes it from the log.
    pub(super) fn mark_first_deleted(&mut self, job: &mut RemovalJob) -> Result<(), LogError> {
        assert!(self.segments.len() > 1, "the active segment is never deleted");
        let disk = self.files.disk().clone();
        self.segments[0].release(&self.files)?;
        mark_deleted(&self.segments[0], Kind::ALL, &*disk, job)?;
        let segment = self.segments.remove(0);
        self.checkpoint.files.unsynced.remove(&segment.base());
        Ok(())
    }

    /// Raises the log start offset to `to` (for DeleteRecords, or to follow the leader's); a lower `to` changes
    /// nothing. Records below it can no longer be read, and [`Log::remove_below`] removes their segments. The change
    /// is durable once the caller has checkpointed the start offsets ([`crate::LogDir::write_checkpoint`]).
    ///
    /// `to` is capped at the log end offset. On a leader, the caller must check it against the high watermark. Returns
    /// whether the log start offset changed.
    pub fn delete_records(&mut self, to: Offset, _: &Permit) -> bool {
        let to = to.min(self.end);
        if to <= self.start {
            return false;
        }
        self.start = to;
        self.assert_offsets();
        self.epochs_unwritten |= self.epochs.truncate_from_start(to);
        self.producers.start_raised(to);
        self.checkpoint.changed = true;
        true
    }
}

/// Renames a segment's files to `*.deleted`.
pub(super) fn mark_deleted(
    segment: &Segment,
    kinds: impl IntoIterator<Item = Kind>,
    disk: &dyn Disk,
    job: &mut RemovalJob,
) -> Result<(), LogError> {
    for kind in kinds {
        let path = segment.files.path(kind);
        let mut aside = path.clone().into_os_string();
        aside.push(DELETED);
        let aside = PathBuf::from(aside);
        match disk.rename(&path, &aside) {
            Ok(()) => job.paths.push(aside),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // An index left behind without its `.log` file is removed as an orphan on the next open.
            Err(_) if kind != Kind::Log => {}
            Err(error) => return Err(LogError::io("rename", &path, error)),
        }
    }
    job.segments.push(segment.base());
    Ok(())
}
