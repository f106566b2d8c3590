//! Truncates the end of a log, as a follower does when it has diverged from its leader.
//!
//! Files are removed from the end backwards, so a crash leaves a log that ends somewhere in the truncated range. An I/O
//! error midway poisons the log, and reopening it determines the actual state. Running out of file descriptors does not
//! poison the log: the truncation waits until a descriptor is free.

use std::io;
use std::sync::Arc;

use chronik_types::permit::Permit;
use chronik_types::{Millis, Offset};

use super::checkpoint::EPOCHS;
use super::small_files::is_floor;
use super::{Context, Flush, Log};
use crate::checkpoint::epochs;
use crate::disk::{is_full, remove_if_there, replace_file};
use crate::error::LogError;
use crate::producers::Producers;
use crate::segment::{HeaderScan, Kind, ScanError};

/// The range that a truncation removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The new log end offset. After a full truncation it may be above `to`.
    pub from: Offset,
    /// The log end offset before the truncation.
    pub to: Offset,
    /// The size of the removed batches in bytes.
    pub bytes: u64,
}

impl Log {
    /// Durably truncates the log to `end`, or to the start of the batch that holds `end`. Producer state, epochs and
    /// indexes are rolled back with it. Returns `None` if the log already ended at or before `end`.
    ///
    /// The caller must first cap this log's recovery point at [`Log::truncation_point`] and checkpoint it
    /// ([`crate::LogDir::write_checkpoint`]). Otherwise recovery after a crash would trust the batches
    /// appended after the truncation without verifying them.
    ///
    /// # Errors
    /// The log is poisoned, a batch is damaged, or a file operation fails. Afterwards the log is either poisoned or
    /// unchanged.
    pub fn truncate_to(
        &mut self,
        end: Offset,
        now: Millis,
        permit: &Permit,
    ) -> Result<Option<Truncation>, LogError> {
        let Some((truncation, flush)) = self.begin_truncation(end, now, permit)? else { return Ok(None) };
        self.finish_truncation(flush.run())?;
        Ok(Some(truncation))
    }

    /// Like [`Log::truncate_to`], but leaves the sync to the caller, who gives its result to
    /// [`Log::finish_truncation`]. Until then a crash may bring the truncated batches back. The log can be used
    /// meanwhile: a sync of later appends also makes the truncation durable.
    ///
    /// # Errors
    /// As [`Log::truncate_to`].
    pub fn begin_truncation(
        &mut self,
        end: Offset,
        now: Millis,
        permit: &Permit,
    ) -> Result<Option<(Truncation, Flush)>, LogError> {
        self.refuse_if_poisoned()?;
        if end >= self.end {
            self.forget_empty_epoch();
            return Ok(None);
        }
        if self.segments.first().is_none_or(|first| end < first.base()) {
            let truncation = self.truncate_fully_and_start_at(self.truncation_point(end)?, now, permit)?;
            return Ok(Some((truncation, self.flush_of_truncation())));
        }
        if end < self.start {
            // Flush the write buffer first, since `set_unlisted` creates a marker file and needs the folder to exist.
            self.leave_journal()?;
            self.set_unlisted()?;
        }
        let bytes = self.size_bytes();
        let to = self.end;
        self.poison_on_error(|log| log.cut(end, now))?;
        assert!(self.end <= end, "a truncated log ends at or below the requested offset");
        let truncation = Truncation { from: self.end, to, bytes: bytes - self.size_bytes() };
        Ok(Some((truncation, self.flush_of_truncation())))
    }

    /// Notes the result of a truncation's [`Flush`].
    ///
    /// # Errors
    /// `Io`; the log is poisoned.
    pub fn finish_truncation(&mut self, flushed: Result<(), LogError>) -> Result<(), LogError> {
        flushed.map_err(|error| {
            self.sync.poison();
            // A failed sync cannot be retried, so report it as `Io` even if the disk was full.
            let source = Arc::new(io::Error::other(error));
            LogError::Io { what: "truncate", path: self.dir.to_path_buf(), source }
        })
    }

    fn flush_of_truncation(&self) -> Flush {
        let mut flush = self.flush_from(usize::MAX);
        flush.files = self.files.retrying();
        // Open the segment again. On the log's own descriptor, the flush could consume a write error that the log's
        // syncs must see.
        flush.others.extend(self.segments.last().map(|active| active.files.path(Kind::Log)));
        // The files may be gone when the flush runs. The log may have moved, which syncs it, or been deleted. An
        // emptied log also has no folder if the disk was full.
        flush.may_be_gone = true;
        flush
    }

    /// Where [`Log::truncate_to`] would end the log: at `end`, or at the start of the batch that holds it. Blocks.
    ///
    /// If `end` is in the remote part of a tiered log, the log is truncated to its start offset. The producer state at
    /// `end` is unknown, and an empty log that started at `end` would make other replicas delete the earlier records.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn truncation_point(&self, end: Offset) -> Result<Offset, LogError> {
        let after = self.segments.partition_point(|segment| segment.base() <= end);
        match after.checked_sub(1) {
            Some(at) if end < self.end => Ok(self.place_of(at, end)?.1),
            _ if self.is_tiered() && end < self.local_start_offset() => Ok(end.min(self.start)),
            _ => Ok(end),
        }
    }

    /// Caps the recovery point at `end` until the log is truncated there; `None` lifts the cap. Call this before
    /// writing the recovery points for a truncation, so that a concurrent checkpoint cannot raise it again.
    pub fn hold_recovery_point(&mut self, end: Option<Offset>) {
        self.rare = super::RareOffsets { held_at: end, ..*self.rare }.into();
    }

    /// Whether the cap lowers the recovery point, so that the checkpointed one may be too high.
    pub fn is_recovery_point_lowered(&self) -> bool {
        self.recovery_point() < self.checkpoint.recovery_point
    }

    /// Durably removes all records and restarts the log at `start`. Used by a follower that is behind its leader's log
    /// start offset, and by the metadata log after a snapshot. The caller must first write the recovery points, as for
    /// [`Log::truncate_to`].
    ///
    /// # Errors
    /// The log is poisoned, or a file operation fails. The failure poisons the log, unless the disk was too full to
    /// release the log from the journal.
    pub fn truncate_fully_and_start_at(
        &mut self,
        start: Offset,
        now: Millis,
        _: &Permit,
    ) -> Result<Truncation, LogError> {
        self.refuse_if_poisoned()?;
        let truncation = Truncation { from: start, to: self.end, bytes: self.size_bytes() };
        self.poison_on_error(|log| log.start_over(start, now))?;
        Ok(truncation)
    }

    pub(super) fn poison_on_error(
        &mut self,
        action: impl FnOnce(&mut Log) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.leave_journal()?;
        let retrying = self.files.retrying();
        let files = std::mem::replace(&mut self.files, retrying);
        // A log that has grown too large to be bare (see `is_bare`) may have written an index without a checkpoint. The
        // log must not count as bare again after a truncation shrinks it.
        self.checkpoint.has_files |= !self.is_bare() && !self.segments.is_empty();
        let result = action(self);
        self.files = files;
        if result.is_err() {
            self.sync.poison();
        }
        result.inspect(|()| self.assert_offsets())
    }

    fn cut(&mut self, end: Offset, now: Millis) -> Result<(), LogError> {
        self.on_truncated(end);
        let keep = self.segments.partition_point(|segment| segment.base() <= end);
        self.remove_segments_from(keep)?;
        self.load_active_index().context("read the index of", &self.dir.clone())?;
        let (position, end) = self.place_of(keep - 1, end)?;
        self.active().files.readers.note_truncation();
        self.detach_lent_bytes(position)?;
        let files = self.files.clone();
        let segment = self.active();
        let path = segment.files.path(Kind::Log);
        let log = segment.files.log(&files).context("open", &path)?;
        log.set_len(u64::from(position)).context("truncate", &path)?;
        segment.files.readers.clear();
        segment.size = position;
        segment.forget_aborted_from(&files, end).context("truncate the transaction index of", &path)?;
        let base = segment.base();
        self.checkpoint.files.unsynced.insert(base);
        self.end = end;
        self.sync.truncated(end);
        self.sync.defer();
        self.checkpoint.recovery_point = self.checkpoint.recovery_point.min(end);
        self.hold_recovery_point(None);
        self.reindex_active(position)?;
        self.start = self.start.min(end);
        let has_lost_epochs = self.epochs.truncate_from_end(end);
        self.roll_back(has_lost_epochs, now)
    }

    /// Removes segments, newest first, with all their files.
    pub(super) fn remove_segments_from(&mut self, keep: usize) -> Result<(), LogError> {
        while self.segments.len() > keep {
            let Some(segment) = self.segments.pop() else { break };
            segment.release(&self.files)?;
            for kind in Kind::ALL {
                self.remove_if_there(&kind.name(segment.base()))?;
            }
            self.checkpoint.files.unsynced.remove(&segment.base());
            // Sync after each segment, so that a crash cannot reorder the removals.
            self.files.disk().sync_dir(&self.dir).context("sync", &self.dir)?;
        }
        Ok(())
    }

    pub(super) fn remove_if_there(&self, name: &str) -> Result<(), LogError> {
        let path = self.dir.join(name);
        remove_if_there(&**self.files.disk(), &path).context("remove", &path)
    }

    /// Returns the byte position at which segment `at` must be truncated to end at or before `end`, and the resulting
    /// end offset.
    fn place_of(&self, at: usize, end: Offset) -> Result<(u32, Offset), LogError> {
        let files = self.files.clone();
        let segment = &self.segments[at];
        let path = segment.files.path(Kind::Log);
        let log = segment.files.log(&files).context("open", &path)?;
        let floor = segment.floor(&files, end).context("read the index of", &path)?;
        let floor = if is_floor(&*log, floor, segment.size, end) { floor } else { 0 };
        for found in HeaderScan::new(&*log, floor, segment.size) {
            let (position, header) = found.map_err(ScanError::into_io).context("read", &path)?;
            let header = header.view();
            if header.last_offset() >= end {
                return Ok((position, end.min(header.base_offset()).max(segment.base())));
            }
        }
        Ok((segment.size, end))
    }

    /// Makes the active segment's index end at `size`, reading again the batches after the last remaining
    /// entry.
    fn reindex_active(&mut self, size: u32) -> Result<(), LogError> {
        let interval = self.options.index_interval_bytes;
        let files = self.files.clone();
        let segment = self.active();
        let path = segment.files.path(Kind::Log);
        if let Some(memory_index) = &mut segment.memory_index {
            memory_index.load_all(&files, &segment.files).context("read the index of", &path)?;
        }
        let from = segment.restart_index(size);
        let log = segment.files.log(&files).context("open", &path)?;
        for found in HeaderScan::new(&*log, from, size) {
            let (position, header) = found.map_err(ScanError::into_io).context("read", &path)?;
            segment.note_unchecked(header.view(), position, interval);
        }
        Ok(())
    }

    /// Rolls the producer state and its snapshots back to the new log end offset. With `has_lost_epochs`, also rewrites
    /// the leader epoch checkpoint. These files are changed durably, because recovery would otherwise apply them to the
    /// batches that are appended next.
    pub(super) fn roll_back(&mut self, has_lost_epochs: bool, now: Millis) -> Result<(), LogError> {
        self.epochs_unwritten |= has_lost_epochs;
        self.checkpoint.changed = true;
        if self.is_bare() {
            return self.load_producers(&[], self.end, now);
        }
        self.checkpoint.has_files = true;
        let snapshots = self.snapshots()?;
        let ahead: Vec<_> = snapshots.iter().filter(|&&offset| offset > self.end).collect();
        ahead.iter().try_for_each(|&&offset| self.remove_if_there(&Kind::Snapshot.name(offset)))?;
        self.load_producers(&snapshots, self.end, now)?;
        if has_lost_epochs {
            let path = self.dir.join(EPOCHS);
            let text = epochs::format(self.epochs.entries());
            match replace_file(&**self.files.disk(), &path, text.as_bytes()) {
                Ok(()) => self.epochs_unwritten = false,
                // The next checkpoint writes the epochs. Recovery only trusts the file up to the recovery point.
                Err(error) if is_full(&error) => {}
                Err(error) => return Err(LogError::io("write", &path, error)),
            }
        }
        if ahead.is_empty() {
            Ok(())
        } else {
            self.files.disk().sync_dir(&self.dir).context("sync", &self.dir)
        }
    }

    pub(super) fn start_over(&mut self, start: Offset, now: Millis) -> Result<(), LogError> {
        self.on_truncated(start);
        self.set_cleaned_to(None);
        self.remove_segments_from(0)?;
        // Only a checkpointed start offset that is too high must be invalidated. A lower one is harmless, and may be
        // the only record of where the log starts.
        let is_lower = start < self.start;
        self.start = start;
        self.end = start;
        self.sync.truncated(start);
        self.sync.durable = start;
        self.checkpoint.recovery_point = start;
        self.hold_recovery_point(None);
        self.producers = Producers::default();
        self.epochs.clear();
        self.epochs_unwritten = true;
        let begun = if self.files.disk().exists(&self.dir).context("stat", &self.dir)? {
            for offset in self.snapshots()? {
                self.remove_if_there(&Kind::Snapshot.name(offset))?;
            }
            let marked = if is_lower || self.unlisted { self.set_unlisted() } else { Ok(()) };
            marked.and_then(|()| self.begin_segment(start, now))
        } else {
            // Create a segment, because only its file name records where an empty log continues.
            self.begin_first(now)
        };
        match begun {
            // The next append makes the files, when there is room.
            Err(error) if error.is_disk_full() => return Ok(()),
            other => other?,
        }
        self.roll_back(self.checkpoint.has_files, now)?;
        let synced = self.sync()?;
        debug_assert_eq!(synced, start, "an emptied log is durable up to its start");
        Ok(())
    }
}
