//! Copies a log's files to its future folder, in steps, while the log keeps changing.
//!
//! Each step works from a [`CopyPlan`], a snapshot of the log's segments. It first removes from the copy what
//! retention, compaction or a truncation has changed, and then appends. Every write is synced before the next begins,
//! so a crash can tear at most the last [`COPY_STEP_BYTES`].

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::{Arc, Weak};

use chronik_types::{Offset, SortedMap};

use super::{DELETED, FutureLog, MoveError, is_own, unless_missing};
use crate::checkpoint::{UNLISTED, txn_checksums};
use crate::disk::{File, Mode, read_file};
use crate::error::{Context, LogError};
use crate::files::Files;
use crate::log::Log;
use crate::log::checkpoint::EPOCHS;
use crate::log::open::UNFINISHED;
use crate::segment::{Kind, SegmentFiles};
use chronik_records::batch::{HEADER_LEN, Header};

/// The most bytes that are written to a file of the copy between two syncs.
pub const COPY_STEP_BYTES: u64 = 8 << 20;
/// The most segments that one step works on, since each costs several syncs however small it is.
const STEP_SEGMENTS: usize = 16;
/// The number of bytes read at a time.
const BUFFER_BYTES: u64 = 256 << 10;

/// A snapshot of a log's segments.
#[derive(Debug)]
pub struct CopyPlan {
    files: Arc<Files>,
    dir: Arc<Path>,
    segments: Vec<Planned>,
    end: Offset,
    /// Whether the log has never been compacted. Two such logs that have the same batch at the same position also have
    /// the same bytes before it.
    is_dense: bool,
}

#[derive(Debug)]
struct Planned {
    files: Arc<SegmentFiles>,
    size: u32,
    truncations: u32,
    /// Whether all of the segment's files are final.
    is_sealed: bool,
}

/// A segment in the future folder.
#[derive(Debug)]
pub(super) struct CopiedSegment {
    base: Offset,
    len: u32,
    /// The source segment, and its truncation count at the time of copying. `None` if an earlier run copied the
    /// segment.
    source: Option<(Weak<SegmentFiles>, u32)>,
    /// Whether the final versions of its indexes and its producer snapshot have been copied.
    is_finished: bool,
}

/// The result of [`FutureLog::copy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied {
    /// The number of bytes written.
    pub bytes: u64,
    /// Whether the copy has all batches of the plan.
    pub is_complete: bool,
}

impl Log {
    /// Takes a snapshot of the segments, to be copied without the log's lock. Does no I/O.
    pub fn plan_copy(&self) -> CopyPlan {
        let segments = self.segments.iter().enumerate().map(|(at, segment)| Planned {
            files: Arc::clone(&segment.files),
            size: segment.size,
            truncations: segment.files.readers.truncations(),
            is_sealed: at + 1 < self.segments.len() && segment.memory_index.is_none(),
        });
        CopyPlan {
            files: Arc::clone(&self.files),
            dir: Arc::clone(&self.dir),
            segments: segments.collect(),
            end: self.end,
            is_dense: !self.options.compact && self.rare.cleaned_to.is_none(),
        }
    }
}

impl CopyPlan {
    /// The size of the log in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size)).sum()
    }
}

impl Planned {
    /// Returns the position of the last indexed batch at or before `position`, or 0. An index may be stale after a
    /// truncation, so an entry is trusted only if the batch at its position has the indexed offset.
    fn indexed_batch(&self, files: &Files, log: &dyn File, position: u32) -> io::Result<u32> {
        let position = unless_missing(self.files.floor_position_in_file(files, position))?.unwrap_or(0);
        let mut bytes = Vec::new();
        log.read_append(&mut bytes, position.into(), HEADER_LEN)?;
        let Ok(header) = Header::parse(&bytes) else { return Ok(0) };
        let floor = |offset| self.files.floor_in_file(files, offset);
        let is_named =
            floor(header.last_offset())? == position && floor(header.last_offset().plus(-1))? < position;
        Ok(if is_named { position } else { 0 })
    }
}

impl CopiedSegment {
    pub(super) fn found(base: Offset, len: u32) -> CopiedSegment {
        CopiedSegment { base, len, source: None, is_finished: false }
    }

    fn of(planned: &Planned, len: u32) -> CopiedSegment {
        let source = Some((Arc::downgrade(&planned.files), planned.truncations));
        CopiedSegment { base: planned.files.base(), len, source, is_finished: false }
    }

    fn is_from(&self, planned: &Planned) -> bool {
        self.source.as_ref().is_some_and(|(files, _)| files.as_ptr() == Arc::as_ptr(&planned.files))
    }

    fn is_prefix_of(&self, planned: &Planned) -> bool {
        self.is_from(planned) && self.source.as_ref().is_some_and(|(_, count)| *count == planned.truncations)
    }
}

impl FutureLog {
    /// The size of the copied segments in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.len)).sum()
    }

    /// Estimates the offset up to which the log is copied, by interpolating within the last copied segment.
    pub fn end_offset(&self, plan: &CopyPlan) -> Offset {
        let start = plan.segments.first().map_or(plan.end, |first| first.files.base());
        let Some(last) = self.segments.last() else { return start };
        let Some(planned) = plan.segments.get(self.segments.len() - 1) else { return start };
        let next = plan.segments.get(self.segments.len()).map_or(plan.end, |next| next.files.base());
        let share = u128::from(next.0.abs_diff(last.base.0)) * u128::from(last.len);
        share.checked_div(planned.size.into()).map_or(next, |offsets| last.base.plus(offsets as i64))
    }

    /// Returns the number of bytes left to copy, or `None` if part of the existing copy must be copied again.
    pub fn missing_bytes(&self, plan: &CopyPlan) -> Option<u64> {
        let kept = &self.segments[self.expired(plan)..];
        let is_prefix = self.is_loaded
            && kept.len() <= plan.segments.len()
            && kept.iter().zip(&plan.segments).all(|(copied, planned)| copied.is_prefix_of(planned));
        is_prefix.then(|| plan.size_bytes() - kept.iter().map(|copied| u64::from(copied.len)).sum::<u64>())
    }

    /// Removes from the copy the segments and bytes that the log no longer has.
    ///
    /// # Errors
    /// A file operation fails. The variant says in which of the two directories.
    pub fn align(&mut self, plan: &CopyPlan) -> Result<(), MoveError> {
        if !self.is_loaded {
            self.load()?;
        }
        for _ in 0..self.expired(plan) {
            self.remove_segment(0)?;
        }
        let mut at = 0;
        while let Some(copied) = self.segments.get(at) {
            let planned = plan.segments.get(at).filter(|planned| planned.files.base() == copied.base);
            match planned {
                Some(planned) if copied.is_prefix_of(planned) => {}
                Some(planned) if copied.is_from(planned) || copied.source.is_none() && plan.is_dense => {
                    self.resume(at, plan)?;
                }
                _ => self.remove_segments_from(at)?,
            }
            at += 1;
        }
        Ok(())
    }

    /// Copies at most `bytes_max` more bytes of batches, and the other files of the segments that this completes.
    ///
    /// # Errors
    /// A file operation fails. The variant says in which of the two directories.
    pub fn copy(&mut self, plan: &CopyPlan, bytes_max: u64) -> Result<Copied, MoveError> {
        self.align(plan)?;
        let mut bytes = 0;
        let mut touched = 0;
        for (at, planned) in plan.segments.iter().enumerate() {
            let copied = self.segments.get(at);
            let is_whole = copied.is_some_and(|copied| copied.len == planned.size);
            if is_whole && copied.is_some_and(|copied| copied.is_finished == planned.is_sealed) {
                continue;
            }
            if bytes >= bytes_max || touched == STEP_SEGMENTS {
                return Ok(Copied { bytes, is_complete: false });
            }
            touched += 1;
            if !is_whole {
                bytes += self.append(at, plan, (bytes_max - bytes).min(COPY_STEP_BYTES))?;
            }
            if self.segments[at].len < planned.size {
                return Ok(Copied { bytes, is_complete: false });
            }
            if planned.is_sealed {
                for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Log) {
                    bytes += self.copy_file(&plan.dir, &kind.name(planned.files.base()))?;
                }
                self.sync_folder()?;
            }
            self.segments[at].is_finished = planned.is_sealed;
        }
        Ok(Copied { bytes, is_complete: true })
    }

    /// Copies the files that [`FutureLog::copy`] skips: the indexes of unfinished segments, the leader epochs, and
    /// saved truncated batches. Only files that differ are written. Returns the number of bytes written.
    ///
    /// # Errors
    /// A file operation fails. The variant says in which of the two directories.
    pub fn copy_other_files(&mut self, plan: &CopyPlan) -> Result<u64, MoveError> {
        let theirs = unless_missing(self.disk.list(&plan.dir))
            .context("list", &plan.dir)
            .map_err(MoveError::Source)?;
        let ours = self.disk.list(&self.folder).context("list", &self.folder)?;
        let [theirs, mut ours] = [theirs.unwrap_or_default(), ours].map(|entries| {
            let others = entries.into_iter().filter(|entry| !entry.is_dir && self.is_other_file(&entry.name));
            others.map(|entry| (entry.name, entry.len)).collect::<SortedMap<_, _>>()
        });
        let mut bytes = 0;
        let mut has_changed = false;
        for (name, len) in theirs {
            if ours.remove(&name) != Some(len) || self.differs(&plan.dir, &name)? {
                bytes += self.copy_file(&plan.dir, &name)?;
                has_changed = true;
            }
        }
        ours.keys().try_for_each(|name| self.remove(name))?;
        if has_changed || !ours.is_empty() {
            self.sync_folder()?;
        }
        Ok(bytes)
    }

    fn is_other_file(&self, name: &str) -> bool {
        let Some((kind, base)) = Kind::parse(name) else {
            return !is_own(name)
                && name != UNLISTED
                && !UNFINISHED.iter().any(|suffix| name.ends_with(suffix));
        };
        let copied = self.segments.binary_search_by_key(&base, |copied| copied.base);
        kind != Kind::Log && !copied.is_ok_and(|at| self.segments[at].is_finished)
    }

    /// Compares a file of the log with its copy, which has the same length. Files that are written only once are not
    /// read: they may be large.
    fn differs(&self, dir: &Path, name: &str) -> Result<bool, MoveError> {
        if Kind::parse(name).is_none() && name != EPOCHS && name != txn_checksums::NAME {
            return Ok(false);
        }
        let from = dir.join(name);
        let to = self.folder.join(name);
        let theirs = unless_missing(read_file(&*self.disk, &from))
            .context("read", &from)
            .map_err(MoveError::Source)?;
        Ok(theirs != Some(read_file(&*self.disk, &to).context("read", &to)?))
    }

    /// How many of the copied segments lie before the log's first one.
    fn expired(&self, plan: &CopyPlan) -> usize {
        let first = plan.segments.first().map(|first| first.files.base());
        self.segments.partition_point(|copied| first.is_none_or(|first| copied.base < first))
    }

    /// Keeps the prefix of a copied segment that still matches the source after a restart or a truncation. Two logs
    /// that share a batch (same offset and leader epoch) are equal before that batch, so little has to be compared.
    fn resume(&mut self, at: usize, plan: &CopyPlan) -> Result<(), MoveError> {
        let planned = &plan.segments[at];
        let len = self.segments[at].len;
        let is_followed = self.segments[at].source.is_none() && at + 1 < self.segments.len();
        if is_followed && len == planned.size && self.common_position(plan, planned, len)?.is_some() {
            self.segments[at] = CopiedSegment::of(planned, len);
            return Ok(());
        }
        self.remove_segments_from(at + 1)?;
        let synced = len.saturating_sub(COPY_STEP_BYTES as u32).min(planned.size);
        let kept = self.common_position(plan, planned, synced)?.unwrap_or(0);
        let base = planned.files.base();
        self.remove_files(base, |kind| kind != Kind::Log)?;
        let path = self.folder.join(Kind::Log.name(base));
        let file = self.disk.open(&path, Mode::Write).context("open", &path)?;
        file.set_len(kept.into()).and_then(|()| file.sync_data()).context("truncate", &path)?;
        self.segments[at] = CopiedSegment::of(planned, kept);
        Ok(())
    }

    /// Returns the position of the last indexed batch before `end`, if the copy has the same batch there and the same
    /// bytes from there to `end`.
    fn common_position(
        &self,
        plan: &CopyPlan,
        planned: &Planned,
        end: u32,
    ) -> Result<Option<u32>, MoveError> {
        let Some(last) = end.checked_sub(HEADER_LEN as u32) else { return Ok(None) };
        let from = planned.files.path(Kind::Log);
        let to = self.folder.join(Kind::Log.name(planned.files.base()));
        let source = planned.files.log(&plan.files).context("open", &from).map_err(MoveError::Source)?;
        let Ok(position) = planned.indexed_batch(&plan.files, &*source, last) else { return Ok(None) };
        let copy = self.disk.open(&to, Mode::Read).context("open", &to)?;
        for at in (u64::from(position)..end.into()).step_by(BUFFER_BYTES as usize) {
            let len = (u64::from(end) - at).min(BUFFER_BYTES) as usize;
            let mut theirs = Vec::new();
            let mut ours = Vec::new();
            source.read_append(&mut theirs, at, len).context("read", &from).map_err(MoveError::Source)?;
            if copy.read_append(&mut ours, at, len).context("read", &to)? < len || ours != theirs {
                return Ok(None);
            }
        }
        Ok(Some(position))
    }

    /// Durably appends at most `bytes_max` bytes to the copy of segment `at`, and returns the count. Stops early if the
    /// segment is truncated meanwhile.
    fn append(&mut self, at: usize, plan: &CopyPlan, bytes_max: u64) -> Result<u64, MoveError> {
        let planned = &plan.segments[at];
        let from = planned.files.path(Kind::Log);
        let to = self.folder.join(Kind::Log.name(planned.files.base()));
        let is_new = at == self.segments.len();
        let target =
            self.disk.open(&to, if is_new { Mode::Truncate } else { Mode::Write }).context("open", &to)?;
        if is_new {
            self.sync_folder()?;
            self.segments.push(CopiedSegment::of(planned, 0));
        }
        let source = planned.files.log(&plan.files).context("open", &from).map_err(MoveError::Source)?;
        let start = u64::from(self.segments[at].len);
        let end = u64::from(planned.size).min(start + bytes_max);
        let mut position = start;
        let mut buffer = Vec::new();
        while position < end {
            buffer.clear();
            let wanted = (end - position).min(BUFFER_BYTES) as usize;
            let read = source.read_append(&mut buffer, position, wanted);
            if planned.files.readers.truncations() != planned.truncations {
                break;
            }
            if read.context("read", &from).map_err(MoveError::Source)? < wanted {
                return Err(MoveError::Source(LogError::corrupt(&from, format!("it ends before {end}"))));
            }
            target.write_all_at(&mut [IoSlice::new(&buffer)], position).context("write", &to)?;
            position += wanted as u64;
        }
        // Keep the modification time, which retention uses if the records have no timestamps.
        if let Some(time) = self.disk.modified(&from).ok().flatten() {
            self.disk.set_modified(&to, time).context("set the time of", &to)?;
        }
        target.sync_data().context("sync", &to)?;
        self.segments[at].len = position as u32;
        Ok(position - start)
    }

    /// Atomically copies the file `name` from `dir`, or removes the copy if the source file is missing. Returns the
    /// file's length. The caller syncs the folder.
    fn copy_file(&self, dir: &Path, name: &str) -> Result<u64, MoveError> {
        let from = dir.join(name);
        let to = self.folder.join(name);
        let source = unless_missing(self.disk.open(&from, Mode::Read)).context("open", &from);
        let Some(source) = source.map_err(MoveError::Source)? else {
            self.remove(name)?;
            return Ok(0);
        };
        let temporary = self.folder.join(format!("copying{DELETED}"));
        let target = self.disk.open(&temporary, Mode::Truncate).context("create", &temporary)?;
        let mut position = 0;
        let mut buffer = Vec::new();
        loop {
            buffer.clear();
            let read =
                source.read_append(&mut buffer, position, BUFFER_BYTES as usize).context("read", &from);
            if read.map_err(MoveError::Source)? == 0 {
                break;
            }
            target.write_all_at(&mut [IoSlice::new(&buffer)], position).context("write", &to)?;
            position += buffer.len() as u64;
        }
        target.sync_data().and_then(|()| self.disk.rename(&temporary, &to)).context("write", &to)?;
        Ok(position)
    }

    /// Removes segments, newest first, so that a crash leaves no gap.
    fn remove_segments_from(&mut self, keep: usize) -> Result<(), LogError> {
        (keep..self.segments.len()).rev().try_for_each(|at| self.remove_segment(at))
    }

    fn remove_segment(&mut self, at: usize) -> Result<(), LogError> {
        self.remove_files(self.segments[at].base, |_| true)?;
        self.segments.remove(at);
        Ok(())
    }

    fn remove_files(&self, base: Offset, is_wanted: impl Fn(Kind) -> bool) -> Result<(), LogError> {
        let mut kinds = Kind::ALL.into_iter().rev().filter(|kind| is_wanted(*kind));
        kinds.try_for_each(|kind| self.remove(&kind.name(base)))?;
        self.sync_folder()
    }
}
