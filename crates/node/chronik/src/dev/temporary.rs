//! The temporary directory of `chronik dev`. If the process is killed, the next `chronik dev` removes it.
//!
//! The owning process holds a lock on a marker file in the directory. A directory counts as abandoned only if it has a
//! marker that can be locked. The marker's name includes that of the directory, so a copy of the directory under
//! another name has no valid marker, and is never removed.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result};
use rustix::process::geteuid;
use tempfile::{NamedTempFile, TempDir};

const PREFIX: &str = "chronik-dev-";

/// A directory that is removed when this is dropped.
pub struct Temporary {
    directory: TempDir,
    /// `None` on a file system without locks.
    _marker: Option<File>,
}

impl Temporary {
    /// Creates a directory, after removing this user's abandoned ones.
    pub fn create() -> Result<Temporary> {
        // A container image may have no /tmp.
        let parent =
            Some(std::env::temp_dir()).filter(|parent| parent.is_dir()).unwrap_or_else(|| ".".into());
        for entry in fs::read_dir(&parent).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                // Ignore errors: most mean that the directory is in use, and none is a reason not to start.
                let _ = remove_if_abandoned(&entry.path());
            }
        }
        let directory = absolute(parent).and_then(|parent| TempDir::with_prefix_in(PREFIX, parent));
        let directory = directory.context("create a temporary directory: name one with --data-dir")?;
        Ok(Temporary { _marker: mark(directory.path()).ok(), directory })
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    pub fn remove(self) -> Result<()> {
        let path = self.path().to_owned();
        self.directory.close().with_context(|| format!("remove {}", path.display()))
    }
}

/// Returns the absolute path of `--data-dir`. If an earlier run created it as a temporary directory, its marker is
/// removed, so that no later run deletes it.
pub fn keep(directory: &Path) -> Result<PathBuf> {
    if let Ok(marker) = directory.canonicalize().map(|real| marker(&real))
        && marker.exists()
    {
        fs::remove_file(&marker).with_context(|| format!("remove {}", marker.display()))?;
    }
    absolute(directory).context("find the current directory")
}

fn marker(directory: &Path) -> PathBuf {
    directory.join(format!(".{}.is-temporary", directory.file_name().unwrap_or_default().display()))
}

/// Creates the marker. It is locked under a temporary name and then renamed, so that no other run finds it unlocked.
fn mark(directory: &Path) -> io::Result<File> {
    let file = NamedTempFile::new_in(directory)?;
    file.as_file().try_lock()?;
    Ok(file.persist(marker(directory))?)
}

fn remove_if_abandoned(directory: &Path) -> io::Result<()> {
    let metadata = directory.symlink_metadata()?;
    if metadata.is_dir() && metadata.uid() == geteuid().as_raw() {
        let marker = File::open(marker(directory))?;
        marker.try_lock()?;
        fs::remove_dir_all(directory)?;
    }
    Ok(())
}
