//! Saves batches before a truncation removes them, together with a report that gives the reason.
//!
//! Both files are in the log's own directory: `<first offset>-<leader epoch>.truncated` and `....truncated.json`. Kafka
//! and this crate ignore files with such names, and they are deleted with the partition. The batches are saved
//! unchanged, so that they can be produced again.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::{LeaderEpoch, Offset};

use super::{Context, Flush, Log};
use crate::disk::{File, Mode};
use crate::error::LogError;

/// The extension of the file that holds the batches.
const SUFFIX: &str = "truncated";

/// A file for batches that are about to be truncated. Blocks; needs no lock.
#[derive(Debug)]
pub struct TruncatedFile {
    flush: Flush,
    path: PathBuf,
    file: Arc<dyn File>,
    bytes: u64,
}

impl Log {
    /// Returns the path of the file that [`Log::create_truncated_file`] creates.
    pub fn truncated_file(&self, from: Offset, epoch: LeaderEpoch) -> PathBuf {
        self.dir.join(format!("{:020}-{epoch}.{SUFFIX}", from.0))
    }

    /// Creates the file for the batches from offset `from` on, which this replica truncates to follow the leader of
    /// `epoch`. An existing file with that name is from an attempt that a crash interrupted, and is overwritten.
    ///
    /// # Errors
    /// The write buffer cannot be flushed, or the file cannot be created.
    pub fn create_truncated_file(&self, from: Offset, epoch: LeaderEpoch) -> Result<TruncatedFile, LogError> {
        self.flush_buffer()?;
        let path = self.truncated_file(from, epoch);
        let file = self.files.disk().open(&path, Mode::Truncate).context("create", &path)?;
        self.files.set_aside.note(&self.dir);
        let mut flush = self.flush_from(usize::MAX);
        flush.others.push(path.clone());
        Ok(TruncatedFile { flush, path, file, bytes: 0 })
    }
}

impl TruncatedFile {
    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the number of bytes written.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends whole batches to the file.
    ///
    /// # Errors
    /// The file cannot be written, as on a full disk.
    pub fn write(&mut self, batches: &[u8]) -> Result<(), LogError> {
        let written = self.file.write_all_at(&mut [IoSlice::new(batches)], self.bytes);
        written.context("write", &self.path)?;
        self.bytes += batches.len() as u64;
        Ok(())
    }

    /// Writes the JSON `report` next to the file. The log may be truncated only after the returned flush has run. On a
    /// full disk both files are removed.
    ///
    /// # Errors
    /// The report cannot be written.
    pub fn finish(self, report: &str) -> Result<Flush, LogError> {
        let path = self.path.with_extension(format!("{SUFFIX}.json"));
        let mut flush = self.flush;
        let file = flush.files.disk().open(&path, Mode::Truncate);
        let written = file.and_then(|file| file.write_all_at(&mut [IoSlice::new(report.as_bytes())], 0));
        let written = written.context("write", &path);
        flush.others.push(path);
        match written {
            Ok(()) => Ok(flush),
            Err(error) if error.is_disk_full() => flush.discard().and(Err(error)),
            Err(error) => Err(error),
        }
    }

    /// Deletes the file, for when the batches did not all fit on the disk.
    ///
    /// # Errors
    /// The removal fails.
    pub fn discard(self) -> Result<(), LogError> {
        self.flush.discard()
    }
}

/// Whether a file in a log's folder holds truncated batches or their report.
pub(super) fn is_aside(name: &str) -> bool {
    name.strip_suffix(".json").unwrap_or(name).ends_with(SUFFIX)
}
