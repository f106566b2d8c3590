//! Replaces a log's folder with its future folder.
//!
//! A rename cannot span two disks, so the switch takes two renames. First the copy gets the log's name. Then the
//! original is marked as deleted, which commits the move. Nothing is appended in between, so a crash between the
//! renames leaves two equal logs. The copy still has its marker file, and becomes a future log ([`LogDir::demote`]).

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use uuid::Uuid;

use super::{COPY_STEP_BYTES, FutureLog, MoveError, fatal, unless_missing};
use crate::bounds::Bounds;
use crate::checkpoint::COPY_MARKER;
use crate::dir::LogDir;
use crate::error::LogError;
use crate::log::Log;
use crate::log::sync::SyncState;

impl Log {
    /// Sets whether the log syncs its own files instead of using the journal. A log that avoids the journal adds no
    /// entries to it, so the log's existing entries can be released without the log's lock.
    pub fn avoid_journal(&mut self, is_avoided: bool) {
        self.sync.avoids_journal = is_avoided;
    }

    /// Whether [`Log::switch_to`] may be called now: no job works on the files, and little is left to copy.
    pub fn can_switch_to(&self, future: &FutureLog) -> bool {
        let missing = future.missing_bytes(&self.plan_copy());
        self.sync.is_idle()
            && !self.checkpoint.is_running
            && missing.is_some_and(|bytes| bytes <= COPY_STEP_BYTES)
    }

    /// Completes the copy in directory `to`, and switches the log to it. The whole log is then durable. The checkpoint
    /// files of `to` must list the log already. `unique` is any fresh id. Blocks.
    ///
    /// Returns the path of the former folder in `from`, for [`LogDir::remove`], if the log had one. Call
    /// [`FutureLog::finish`] next.
    ///
    /// # Errors
    /// A file operation fails, and the log stays in `from`. After [`MoveError::Source`] with `Io`, the copy must be
    /// kept: the original may already be marked as deleted. In that case the log is poisoned, and only the next start
    /// can tell which of the two folders is the log.
    pub fn switch_to(
        &mut self,
        future: &mut FutureLog,
        from: &LogDir,
        to: &LogDir,
        unique: Uuid,
    ) -> Result<Option<PathBuf>, MoveError> {
        assert!(self.can_switch_to(future), "a log switches only while no job works on its files");
        self.refuse_if_poisoned().and_then(|()| self.leave_journal()).map_err(MoveError::Source)?;
        let plan = self.plan_copy();
        while !future.copy(&plan, COPY_STEP_BYTES)?.is_complete {}
        future.copy_other_files(&plan)?;
        assert_eq!(future.size_bytes(), self.size_bytes(), "a log is replaced only by a complete copy");
        to.bounds().keep(
            self.topic_id,
            future.name.partition,
            Bounds { start: self.start, end: self.end },
        )?;
        future.promote()?;
        // Readers that are under way open files by path, so they are redirected while both folders exist.
        let folder: Arc<std::path::Path> = future.folder.as_path().into();
        self.segments.iter().for_each(|segment| segment.files.relocate(&folder));
        let former = match from.mark_deleted(&future.name, unique) {
            Ok(former) => former,
            Err(error) if error.is_disk_full() && matches!(self.files.disk().exists(&self.dir), Ok(true)) => {
                self.segments.iter().for_each(|segment| segment.files.relocate(&self.dir));
                return Err(MoveError::Source(error));
            }
            Err(error) => {
                self.sync.poison();
                return Err(MoveError::Source(fatal("move", &self.dir, io::Error::other(error))));
            }
        };
        self.dir = folder;
        self.journal = to.journal().cloned();
        self.sync = SyncState::durable_to(self.end);
        (self.unlisted, self.topic_id_unwritten) = (false, false);
        self.generation += 1;
        self.checkpoint.summarized_end = 0;
        self.assert_offsets();
        Ok(former)
    }
}

impl FutureLog {
    /// Durably removes the file that marks the folder as an unfinished copy, after [`Log::switch_to`]. Needs no lock.
    ///
    /// # Errors
    /// The marker cannot be removed, or the folder cannot be synced. A deleted folder is not an error.
    pub fn finish(self) -> Result<(), LogError> {
        assert!(self.is_renamed, "only a copy that has replaced its log loses its marker");
        let removed = self
            .disk
            .remove_file(&self.folder.join(COPY_MARKER))
            .and_then(|()| self.disk.sync_dir(&self.folder));
        // The topic may have been deleted meanwhile.
        unless_missing(removed).map(drop).map_err(|error| fatal("finish the move to", &self.folder, error))
    }
}
