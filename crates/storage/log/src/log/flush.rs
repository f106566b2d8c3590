//! Syncs that an operation on a log has left to its caller, so that many logs can share one sync of the file system.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Context, Log};
use crate::disk::{FileSystem, Mode, remove_if_there, sync_all_in_parallel};
use crate::error::LogError;
use crate::files::Files;
use crate::segment::SegmentFiles;

/// Files in one log's folder that have been written and not synced. The folder itself is synced after them.
#[derive(Debug)]
#[must_use]
pub struct Flush {
    pub(super) files: Arc<Files>,
    dir: Arc<Path>,
    segments: Vec<Arc<SegmentFiles>>,
    /// Files that are not segments.
    pub(super) others: Vec<PathBuf>,
    /// Whether the folder's own entry in the log directory may be new.
    pub(super) syncs_parent: bool,
    /// Whether missing files are ignored, because the log may have been moved or deleted.
    pub(super) may_be_gone: bool,
}

impl Flush {
    /// Runs the syncs. Blocks, and needs no lock.
    ///
    /// # Errors
    /// A file or the log's folder cannot be synced.
    pub fn run(&self) -> Result<(), LogError> {
        self.sync().context("sync", &self.dir)
    }

    /// Runs each flush like [`Flush::run`], but with a single sync of the whole file system where that is cheaper.
    pub fn run_together(flushes: &[&Flush], whole: Option<&dyn FileSystem>) -> Vec<Result<(), LogError>> {
        let Some(first) = flushes.first() else { return Vec::new() };
        let results =
            sync_all_in_parallel(&**first.files.disk(), whole, flushes, |flush| flush.sync(), |error| error);
        flushes.iter().zip(results).map(|(flush, result)| result.context("sync", &flush.dir)).collect()
    }

    /// Removes the files that are not segments, for when the disk turns out to have no room for them.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn discard(self) -> Result<(), LogError> {
        self.others
            .iter()
            .try_for_each(|path| remove_if_there(&**self.files.disk(), path).context("remove", path))
    }

    fn sync(&self) -> io::Result<()> {
        match self.sync_files() {
            Err(error) if self.may_be_gone && error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn sync_files(&self) -> io::Result<()> {
        let disk = self.files.disk();
        self.segments.iter().try_for_each(|segment| segment.log(&self.files)?.sync_data())?;
        self.others.iter().try_for_each(|path| disk.open(path, Mode::Write)?.sync_data())?;
        let dirs = if self.syncs_parent { 2 } else { 1 };
        self.dir.ancestors().take(dirs).try_for_each(|dir| disk.sync_dir(dir))
    }
}

impl Log {
    /// Returns a flush of the folder, and of the segments from index `first` on.
    pub(super) fn flush_from(&self, first: usize) -> Flush {
        Flush {
            files: Arc::clone(&self.files),
            dir: Arc::clone(&self.dir),
            segments: self.segments.iter().skip(first).map(|segment| Arc::clone(&segment.files)).collect(),
            others: Vec::new(),
            syncs_parent: false,
            may_be_gone: false,
        }
    }
}
