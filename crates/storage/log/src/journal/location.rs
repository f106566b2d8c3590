//! A journal whose files are on a device of their own (`chronik.journal.dir`).
//!
//! The log directory keeps its journal folder, so that Kafka still refuses to start after a crash. The journal folder
//! then has only one file, with the path of the folder on the other device, so a replay needs no configuration. The
//! folder on the other device has a random name, so that one from another device or an earlier run cannot be mistaken
//! for it.
//!
//! A copy of the log directory points to the same folder, and its replay would remove the original's journal. To
//! prevent this, the folder is locked while it is in use, and has a file with the path of the owning log directory.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use crate::disk::{Disk, Lock, read_file, replace_file, unless_missing};
use crate::error::{Context, LogError};

const NAME: &str = "location";
const LOCK: &str = ".lock";
const OWNER: &str = "owner";

/// The folder of a journal's files.
#[derive(Clone, Debug)]
pub(super) struct Location {
    pub(super) path: PathBuf,
    /// The lock on a folder on another device, which the log directory's lock does not cover.
    lock: Option<Arc<dyn Lock>>,
}

impl Location {
    pub(super) fn new(path: PathBuf) -> Location {
        Location { path, lock: None }
    }

    /// Durably creates the folder of the journal's files. If that is on another device, also creates `folder` in the
    /// log directory, with the file that points to it.
    pub(super) fn create(&mut self, disk: &dyn Disk, folder: &Path) -> io::Result<()> {
        for path in [&self.path, folder] {
            disk.create_dir_all(path)?;
            path.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))?;
        }
        if self.path == folder {
            return Ok(());
        }
        if self.lock.is_none() {
            self.lock = Some(disk.lock(&self.path.join(LOCK))?.into());
        }
        write_path(disk, &self.path.join(OWNER), &log_dir_of(folder)?)?;
        write_path(disk, &folder.join(NAME), &self.path)
    }

    /// Finds and locks the files of the journal in `folder`.
    ///
    /// Errors: `Unsupported` if they are on a device that is not mounted, or belong to another log directory.
    /// Continuing without them would lose acknowledged records.
    pub(super) fn resolve(disk: &dyn Disk, folder: &Path) -> Result<Location, LogError> {
        let Some(path) = read_path(disk, &folder.join(NAME))? else {
            return Ok(Location::new(folder.to_owned()));
        };
        let refuse = |problem: String, case: &str| {
            let reason = format!(
                "the journal in {} {problem}. If {case}, delete {}: the node then starts without its last records, and \
                 other replicas lead until it has caught up",
                path.display(),
                folder.display()
            );
            Err(LogError::Unsupported { path: folder.join(NAME), reason })
        };
        if let Err(error) = disk.names(&path) {
            let problem = format!(
                "cannot be read after a crash ({error}). Mount the device that has it and start again"
            );
            return refuse(problem, "that device is lost");
        }
        let lock = match disk.lock(&path.join(LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return refuse(
                    "is in use by a running node".to_owned(),
                    "this is a copy of its log directory",
                );
            }
            lock => lock.context("lock", &path)?,
        };
        let log_dir = log_dir_of(folder).context("resolve", folder)?;
        let owner_file = path.join(OWNER);
        match read_path(disk, &owner_file)? {
            None => write_path(disk, &owner_file, &log_dir).context("write", &owner_file)?,
            Some(owner) if owner == log_dir => {}
            Some(owner) => {
                let problem = format!(
                    "belongs to the log directory {}. If that has moved here, delete {} and start again",
                    owner.display(),
                    owner_file.display()
                );
                return refuse(problem, "this is a copy of it");
            }
        }
        Ok(Location { path, lock: Some(lock.into()) })
    }

    /// Durably removes the journal `folder` in the log directory, and then the folder on the other device, if there is
    /// one.
    pub(super) fn remove(&self, disk: &dyn Disk, folder: &Path) -> io::Result<()> {
        for path in std::iter::once(folder).chain((self.path != folder).then_some(&*self.path)) {
            disk.remove_dir_all(path)?;
            path.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))?;
        }
        Ok(())
    }
}

fn log_dir_of(folder: &Path) -> io::Result<PathBuf> {
    absolute(folder.parent().unwrap_or(folder))
}

fn write_path(disk: &dyn Disk, file: &Path, path: &Path) -> io::Result<()> {
    replace_file(disk, file, path.as_os_str().as_bytes())
}

fn read_path(disk: &dyn Disk, file: &Path) -> Result<Option<PathBuf>, LogError> {
    let bytes = unless_missing(read_file(disk, file)).context("read", file)?;
    Ok(bytes.map(|bytes| OsStr::from_bytes(&bytes).into()))
}
