//! A future log: the copy of a log in another log directory, which takes the log's place once it is complete (KIP-113).
//!
//! The files are copied byte for byte, outside the log's lock ([`copy`]). The last bytes are copied under the lock, and
//! the same [`Log`] then continues in the new directory ([`switch`]), with all that it holds in memory.
//!
//! Kafka resumes copying into any `-future` folder that it finds, so the folder must always be valid for Kafka: it has
//! a topic id, and its segments are a prefix of the log. After a crash Kafka recovers the segments as usual. After a
//! clean shutdown Kafka would skip recovery, so a clean shutdown hides the segments from Kafka ([`FutureLog::park`]).
//!
//! [`Log`]: super::Log

mod copy;
mod switch;
#[cfg(test)]
mod tests;

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::{TopicId, TopicPartition};
use uuid::Uuid;

use super::retention::DELETED;
use crate::checkpoint::{COPY_MARKER, partition_metadata};
use crate::dir::LogDir;
use crate::dir_name::{DirKind, DirName};
use crate::disk::{Disk, Mode, sync_all, unless_missing};
use crate::error::{Context, LogError};
use crate::segment::Kind;

use copy::CopiedSegment;
pub use copy::{COPY_STEP_BYTES, Copied, CopyPlan};

/// A `-future` folder, and what has been copied to it. All methods that touch files block.
#[derive(Debug)]
pub struct FutureLog {
    disk: Arc<dyn Disk>,
    name: TopicPartition,
    folder: PathBuf,
    /// Whether the folder has been renamed from its `-future` name to that of a current log.
    is_renamed: bool,
    /// Whether the folder has been listed into `segments`. The first copy step does that.
    is_loaded: bool,
    /// The copied segments, sorted by base offset.
    segments: Vec<CopiedSegment>,
}

/// An error that stops a move. The variant identifies which of the two log directories has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MoveError {
    /// The log's current directory has failed.
    #[error(transparent)]
    Source(LogError),
    /// The copy's directory has failed.
    #[error(transparent)]
    Destination(#[from] LogError),
}

impl FutureLog {
    /// Takes over a future folder that Chronik or Kafka left in `dir`. Does no I/O.
    pub fn found(dir: &LogDir, name: TopicPartition, folder: PathBuf) -> FutureLog {
        let disk = Arc::clone(dir.files().disk());
        FutureLog { disk, name, folder, is_renamed: false, is_loaded: false, segments: Vec::new() }
    }

    /// Durably creates an empty future folder for each log, given by name, topic id and any fresh id.
    ///
    /// # Errors
    /// A folder cannot be created or synced. All new folders are then removed on a best-effort basis.
    pub fn create_all(
        dir: &LogDir,
        logs: &[(TopicPartition, TopicId, Uuid)],
    ) -> Result<Vec<FutureLog>, LogError> {
        let disk = dir.files().disk();
        let paths = |kind| {
            logs.iter()
                .map(move |(name, _, unique)| dir.path().join(DirName::with_suffix(name, kind, *unique)))
        };
        // Kafka refuses to start if a future folder has no topic id. So each folder is created under a
        // `-delete` name, and renamed when it has the id.
        let prepared: Vec<PathBuf> = paths(DirKind::Deleted).collect();
        let create = || {
            let whole = disk.whole(dir.path());
            for (folder, (_, id, _)) in prepared.iter().zip(logs) {
                disk.create_dir_all(folder)?;
                let file = disk.open(&folder.join(partition_metadata::NAME), Mode::Truncate)?;
                file.write_all_at(&mut [IoSlice::new(partition_metadata::format(*id).as_bytes())], 0)?;
            }
            let sync = |folder: &PathBuf| {
                disk.open(&folder.join(partition_metadata::NAME), Mode::Write)?.sync_data()?;
                disk.sync_dir(folder)
            };
            sync_all(whole.as_deref(), &prepared, sync, |error| error)
                .into_iter()
                .collect::<io::Result<()>>()?;
            prepared.iter().zip(paths(DirKind::Future)).try_for_each(|(from, to)| disk.rename(from, &to))?;
            disk.sync_dir(dir.path())
        };
        if let Err(error) = create() {
            for (deleted, future) in prepared.iter().zip(paths(DirKind::Future)) {
                // Errors are ignored: the next start removes a deleted folder, and resumes a future one.
                let _ = disk.rename(&future, deleted);
                let _ = disk.remove_dir_all(deleted);
            }
            return Err(LogError::io("create a future log in", dir.path(), error));
        }
        let folders = logs.iter().zip(paths(DirKind::Future));
        Ok(folders.map(|((name, ..), folder)| FutureLog::found(dir, name.clone(), folder)).collect())
    }

    /// Whether Chronik has not begun copying into the folder, so that any segments in it were written by Kafka.
    ///
    /// # Errors
    /// Checking for the marker file `COPY_MARKER` fails.
    pub fn is_kafkas(&self) -> Result<bool, LogError> {
        let marker = self.folder.join(COPY_MARKER);
        Ok(!self.disk.exists(&marker).context("stat", &marker)?)
    }

    /// Whether the folder has records, and is no unfinished copy by Chronik.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn may_be_whole(&self) -> Result<bool, LogError> {
        let files = self.disk.list(&self.folder).context("list", &self.folder)?;
        let has_records =
            files.iter().any(|file| file.len > 0 && matches!(Kind::parse(&file.name), Some((Kind::Log, _))));
        Ok(has_records && self.is_kafkas()?)
    }

    /// Durably gives the folder the name of a current log.
    ///
    /// # Errors
    /// The rename or the sync fails.
    pub fn promote(&mut self) -> Result<(), LogError> {
        let current = self.folder.with_file_name(self.name.to_string());
        self.disk.rename(&self.folder, &current).context("rename", &self.folder)?;
        (self.folder, self.is_renamed) = (current, true);
        self.sync_parent()
    }

    /// Durably renames the folder to a deleted one, and returns its path for [`LogDir::remove`]. `unique` is any fresh
    /// id.
    ///
    /// # Errors
    /// The rename or the sync fails.
    pub fn discard(self, unique: Uuid) -> Result<PathBuf, LogError> {
        let deleted = self.folder.with_file_name(DirName::with_suffix(&self.name, DirKind::Deleted, unique));
        let renamed = match self.disk.rename(&self.folder, &deleted) {
            // Even a rename can fail on a full disk. Remove the folder at once in that case.
            Err(error) if crate::disk::is_full(&error) => self.disk.remove_dir_all(&self.folder),
            other => other,
        };
        renamed.map_err(|error| fatal("remove", &self.folder, error))?;
        self.sync_parent()?;
        Ok(deleted)
    }

    /// Durably renames the folder to that of a stray log in `dir`, and returns its path. `unique` is any fresh id.
    ///
    /// # Errors
    /// The rename or the sync fails.
    pub fn set_stray(self, dir: &LogDir, unique: Uuid) -> Result<PathBuf, LogError> {
        let stray = dir.path().join(DirName::with_suffix(&self.name, DirKind::Stray, unique));
        self.disk.rename(&self.folder, &stray).context("rename", &self.folder)?;
        dir.files().set_aside.note(&stray);
        self.sync_parent()?;
        Ok(stray)
    }

    /// Prepares the folder for a clean shutdown by renaming the segments to `.deleted`. Kafka would delete them and
    /// copy the log from the start. Chronik renames them back and resumes the copy.
    ///
    /// # Errors
    /// A file operation or the sync of the directory fails.
    pub fn park(self) -> Result<(), LogError> {
        if self.is_renamed {
            return Ok(());
        }
        let names = self.remove_all_but_segments()?;
        for name in names.iter().rev().filter(|name| !name.ends_with(DELETED)) {
            let from = self.folder.join(name);
            let to = self.folder.join(format!("{name}{DELETED}"));
            self.disk.rename(&from, &to).context("rename", &from)?;
        }
        self.sync_folder()
    }

    /// Finds the segments that an earlier run copied. Segments that Kafka copied are removed, because it rolls them at
    /// other offsets than the source has, and does not sync them in order.
    fn load(&mut self) -> Result<(), LogError> {
        let is_kafkas = self.is_kafkas()?;
        let names = self.remove_all_but_segments()?;
        self.segments.clear();
        if is_kafkas {
            for name in names.iter().rev() {
                self.remove(name)?;
                self.sync_folder()?;
            }
            let marker = self.folder.join(COPY_MARKER);
            self.disk.open(&marker, Mode::Create).context("create", &marker)?;
        } else {
            for name in &names {
                let Some((_, base)) = Kind::parse(name.trim_end_matches(DELETED)) else { continue };
                let path = self.folder.join(Kind::Log.name(base));
                if name.ends_with(DELETED) {
                    self.disk.rename(&self.folder.join(name), &path).context("rename to", &path)?;
                }
                let len =
                    self.disk.open(&path, Mode::Read).and_then(|file| file.len()).context("open", &path)?;
                self.segments.push(CopiedSegment::found(base, u32::try_from(len).unwrap_or(u32::MAX)));
            }
        }
        self.sync_folder()?;
        self.is_loaded = true;
        Ok(())
    }

    /// Removes indexes, snapshots and the like. Returns the names of the `.log` files, parked or not, in order.
    fn remove_all_but_segments(&self) -> Result<Vec<String>, LogError> {
        let mut segments = Vec::new();
        for entry in self.disk.list(&self.folder).context("list", &self.folder)? {
            if let Some((Kind::Log, _)) = Kind::parse(entry.name.trim_end_matches(DELETED)) {
                segments.push(entry.name);
            } else if !entry.is_dir && !is_own(&entry.name) {
                self.remove(&entry.name)?;
            }
        }
        Ok(segments)
    }

    fn remove(&self, name: &str) -> Result<(), LogError> {
        let path = self.folder.join(name);
        unless_missing(self.disk.remove_file(&path)).map(drop).context("remove", &path)
    }

    fn sync_folder(&self) -> Result<(), LogError> {
        self.disk.sync_dir(&self.folder).context("sync", &self.folder)
    }

    fn sync_parent(&self) -> Result<(), LogError> {
        let parent = self.folder.parent().unwrap_or(&self.folder);
        self.disk.sync_dir(parent).map_err(|error| fatal("sync", parent, error))
    }
}

/// Whether this file belongs to the future folder itself, and is not copied from the log.
fn is_own(name: &str) -> bool {
    name == partition_metadata::NAME || name == COPY_MARKER
}

/// Returns an error that takes the directory offline even if its cause is a full disk. It is for failures after which
/// it is unknown which folders the directory has.
pub(super) fn fatal(what: &'static str, path: &Path, error: io::Error) -> LogError {
    LogError::Io { what, path: path.to_owned(), source: Arc::new(error) }
}
