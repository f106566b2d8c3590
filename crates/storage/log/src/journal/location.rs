//! A journal whose files are on a device of their own (`chronik.journal.dir`).
//!
//! The log directory keeps its journal folder, so that Kafka still refuses to start after a crash. That folder then has
//! one file, which names the folder of the journal's files. The name is random, so no other device or earlier run has a
//! folder with it, and a replay needs no configuration.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, read_file, replace_file, unless_missing};
use crate::error::{Context, LogError};

const NAME: &str = "location";

/// Durably creates the journal `folder` of a log directory, whose files are to be in `files_in`.
pub(super) fn create(disk: &dyn Disk, folder: &Path, files_in: &Path) -> io::Result<()> {
    for path in [files_in, folder] {
        disk.create_dir_all(path)?;
        path.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))?;
    }
    if files_in == folder {
        return Ok(());
    }
    replace_file(disk, &folder.join(NAME), files_in.as_os_str().as_bytes())
}

/// Returns where the files of the journal in `folder` are.
///
/// Errors: `Unsupported` if they are on a device that is not there. Going on would give up acknowledged records.
pub(super) fn resolve(disk: &dyn Disk, folder: &Path) -> Result<PathBuf, LogError> {
    let path = folder.join(NAME);
    let Some(named) = unless_missing(read_file(disk, &path)).context("read", &path)? else {
        return Ok(folder.to_owned());
    };
    let files_in = PathBuf::from(OsStr::from_bytes(&named));
    let Err(error) = disk.names(&files_in) else { return Ok(files_in) };
    let reason = format!(
        "the node has crashed, and its journal in {} cannot be read ({error}). Mount the device that has it and start \
         again. If that device is lost, delete {}: the node then starts without its last records, and other replicas \
         lead until it has caught up",
        files_in.display(),
        folder.display()
    );
    Err(LogError::Unsupported { path, reason })
}

/// Durably removes the journal's folder, and then the one that it names.
pub(super) fn remove(disk: &dyn Disk, folder: &Path, files_in: &Path) -> io::Result<()> {
    for path in std::iter::once(folder).chain((files_in != folder).then_some(files_in)) {
        disk.remove_dir_all(path)?;
        path.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))?;
    }
    Ok(())
}
