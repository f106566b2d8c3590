//! Decides which appends go to a [write buffer](crate::segment::BufferedFile) and not to the file.
//!
//! An append is buffered if the log has no files yet, or if it is small and the node has too many to keep open. The
//! thread that appends then neither creates nor opens a file. Only logs whose appends are synced before they are
//! committed use buffers, and only in a directory with a journal.

use std::io::IoSlice;
use std::sync::Arc;

use chronik_types::{Millis, TopicId};

use super::append::Extent;
use super::{Context, Log};
use crate::disk::File;
use crate::error::LogError;
use crate::segment::{BUFFER_BYTES_MAX, BufferedFile, Segment, WriteBuffers};

impl Log {
    /// Runs `append` so that its batches reach the operating system, and so outlive this process, unless the log has no
    /// files yet ([`Log::is_buffered`]).
    pub fn write_through<T>(&mut self, append: impl FnOnce(&mut Log) -> T) -> T {
        self.sync.writes_through = true;
        let appended = append(self);
        self.sync.writes_through = false;
        appended
    }

    /// Whether the last batches are in a write buffer, so that only a sync makes them outlive this process.
    pub fn is_buffered(&self) -> bool {
        self.buffered().is_some()
    }

    /// Whether the log has batches but no folder yet.
    pub(super) fn lacks_folder(&self) -> bool {
        self.buffered().is_some_and(|file| file.is_missing())
    }

    /// Flushes the write buffer, which creates the log's folder if necessary. Blocks.
    pub(super) fn flush_buffer(&self) -> Result<(), LogError> {
        self.buffered().map_or(Ok(()), |file| file.flush()).context("write to", &self.dir)
    }

    pub(super) fn buffered(&self) -> Option<Arc<BufferedFile>> {
        self.segments.last()?.files.buffered()
    }

    /// Like [`Log::begin_first`], but leaves the creation of the files to a flush. Returns false if it may not.
    pub(super) fn begin_first_buffered(&mut self, extent: Extent, now: Millis) -> bool {
        let is_near = extent.last.0 - self.end.0 <= i64::from(i32::MAX);
        let may = is_near && self.topic_id != TopicId::ZERO && !self.topic_id_unwritten && !self.unlisted;
        let Some((buffers, name)) =
            self.buffers().filter(|buffers| may && buffers.has_room(extent.size)).zip(self.name())
        else {
            return false;
        };
        let mut segment = Segment::new(&self.dir, self.end, 0, now);
        segment.gauge = Some(Box::default());
        let file = buffers.begin(name, &segment.files, 0, Some(self.topic_id), &[]);
        self.segments = vec![segment];
        self.sync.new_directory();
        self.sync.buffered(file);
        self.checkpoint.changed = true;
        true
    }

    /// Appends to the write buffer and returns it, or returns `None` if the bytes are to be written to the file.
    pub(super) fn buffer(&self, parts: &[IoSlice<'_>]) -> Option<Arc<BufferedFile>> {
        let buffers = self.buffers()?;
        let active = self.segments.last()?;
        if self.sync.writes_through && !self.lacks_folder() {
            return None;
        }
        if let Some(file) = active.files.buffered() {
            return buffers.append(&file, active.size, parts).then_some(file);
        }
        let uses_file = if active.files.is_log_open() {
            !self.files.is_crowded() || self.files.may_hold_more()
        } else {
            // Only a node with thousands of logs has summaries, and after a start none of their files is open.
            !self.files.is_crowded() && self.checkpoint.summarized_end == 0
        };
        if uses_file {
            return None;
        }
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let fits = len <= BUFFER_BYTES_MAX && buffers.has_room(len);
        let name = fits.then(|| self.name())??;
        Some(buffers.begin(name, &active.files, active.size, None, parts))
    }

    fn buffers(&self) -> Option<&Arc<WriteBuffers>> {
        let may = self.options.durable_first && !self.sync.avoids_journal;
        self.journal.as_ref().filter(|_| may).map(|journal| journal.buffers())
    }
}
