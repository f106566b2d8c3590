//! One of a journal's two files. All of its blocks are written once before it is used: a sync then has neither a length nor
//! an allocation to make durable, and needs no room.

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use super::format::{FIRST_BLOCK, FRAME_LEN, HEADERS, MAGIC, seal};
use crate::disk::{Disk, File, Mode};

/// Zeros that are written and synced at a time, in bytes: a sync of the other file waits for no more.
const GROWTH_STEP: usize = 256 << 10;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct JournalFile {
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    /// In bytes, whole sectors.
    pub(super) len: usize,
    pub(super) generation: u64,
}

impl JournalFile {
    /// A file without room for blocks. It gets its name when it has its headers; the caller syncs the directory.
    pub(super) fn create(disk: &dyn Disk, path: PathBuf, generation: u64) -> io::Result<JournalFile> {
        let temporary = path.with_extension("tmp");
        let file = disk.open(&temporary, Mode::Truncate)?;
        let mut created = JournalFile { path, file, len: FIRST_BLOCK, generation };
        created.reset(generation)?;
        disk.rename(&temporary, &created.path)?;
        Ok(created)
    }

    /// Makes all blocks invalid, durably. One header is synced before the other is written: if both are bad, that is damage.
    pub(super) fn reset(&mut self, generation: u64) -> io::Result<()> {
        let mut header = [&[0; FRAME_LEN], MAGIC].concat();
        seal(&mut header, generation);
        self.generation = generation;
        HEADERS.into_iter().try_for_each(|at| self.write_durably(&header, at))
    }

    /// Makes it at least `len` bytes long.
    pub(super) fn grow(&mut self, len: usize) -> io::Result<()> {
        let zeros = vec![0; GROWTH_STEP.min(len.saturating_sub(self.len))];
        while self.len < len {
            let step = zeros.len().min(len - self.len);
            self.write_durably(&zeros[..step], self.len)?;
            self.len += step;
        }
        Ok(())
    }

    pub(super) fn write_durably(&self, bytes: &[u8], at: usize) -> io::Result<()> {
        self.file.write_all_at(&mut [IoSlice::new(bytes)], at as u64)?;
        self.file.sync_data()
    }
}
