//! The temporary directory of `chronik dev`. If the process is killed, the next one removes it.
//!
//! The owner holds a lock on a marker file in it. A directory is abandoned only if it has a marker that can be locked.
//! The marker is named after its directory, so a copy under another name has none.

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
        // An image may have no /tmp.
        let parent =
            Some(std::env::temp_dir()).filter(|parent| parent.is_dir()).unwrap_or_else(|| ".".into());
        for entry in fs::read_dir(&parent).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                // Most fail because they are in use. None is a reason not to start.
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

/// Returns the absolute path of `--data-dir`. If that was a temporary directory, no later run removes it.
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

/// Creates the marker, which is locked before it gets its name.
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
