//! One of the journal's two files. It is extended with zeros ahead of the write position and never shrinks, so most
//! syncs persist no length or allocation change and need no new disk space.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::format::{Block, FIRST_BLOCK, FRAME_LEN, HEADERS, MAGIC, SECTOR, end_marker, seal};
use crate::disk::{Disk, File, Mode};

/// The number of zero bytes added at a time. Writing them roughly doubles the duration of one sync.
pub(super) const GROWTH_STEP: usize = 128 << 10;

/// An open journal file.
#[derive(Clone, Debug)]
pub(super) struct JournalFile {
    pub(super) path: PathBuf,
    file: Arc<dyn File>,
    /// The file length in bytes, a multiple of the sector size.
    pub(super) len: usize,
    pub(super) generation: u64,
}

impl JournalFile {
    /// Creates an empty file of `len` bytes under a temporary name, until [`JournalFile::install`] renames it to
    /// `path`.
    pub(super) fn prepare(
        disk: &dyn Disk,
        path: PathBuf,
        len: usize,
        generation: u64,
    ) -> io::Result<JournalFile> {
        let file = disk.open(&path.with_extension("tmp"), Mode::Truncate)?;
        file.write_all_at(&mut [IoSlice::new(&vec![0; len])], 0)?;
        let mut created = JournalFile { path, file, len, generation };
        created.reset(generation)?;
        Ok(created)
    }

    /// Durably gives a prepared file its name.
    pub(super) fn install(disk: &dyn Disk, path: &Path) -> io::Result<()> {
        disk.rename(&path.with_extension("tmp"), path)?;
        path.parent().map_or(Ok(()), |folder| disk.sync_dir(folder))
    }

    /// Durably invalidates all blocks by starting a new generation. One header is synced before the other is written,
    /// so a crash cannot tear both. While their generations differ, the file counts as empty.
    pub(super) fn reset(&mut self, generation: u64) -> io::Result<()> {
        let mut header = [&[0; FRAME_LEN], MAGIC, &(self.len as u64).to_be_bytes()].concat();
        seal(&mut header, generation);
        self.generation = generation;
        self.write_durably(&header, HEADERS[0])?;
        self.write_durably(&end_marker(generation), FIRST_BLOCK)?;
        self.write_durably(&header, HEADERS[1])
    }

    /// Writes and syncs a sealed block and the end marker at position `at`. If a small block makes the file grow, zeros
    /// extend the file to the next multiple of [`GROWTH_STEP`], but not beyond `len_max`.
    pub(super) fn write_block(&mut self, block: &mut Block, at: usize, len_max: usize) -> io::Result<()> {
        assert!(at >= FIRST_BLOCK, "a block never overwrites a header");
        assert!(
            at.is_multiple_of(SECTOR) && block.len().is_multiple_of(SECTOR),
            "a block shares no sector with another, so that a torn write cannot harm it"
        );
        block.mark_end(self.generation);
        // Do not pad after a large block. The zeros would speed up only a few more such syncs, and would double the
        // bytes written.
        if at + block.len() > self.len && block.len() < GROWTH_STEP / 4 {
            block.pad_to((at + block.len()).next_multiple_of(GROWTH_STEP).min(len_max) - at);
        }
        let written = self.file.write_all_at(&mut block.parts(), at as u64);
        if let Err(error) = written.and_then(|()| self.file.sync_data()) {
            // Undo the partial write: the padding must not use up the last disk space, and a partial block must not
            // look like damage.
            let _ = self.file.set_len(self.len as u64);
            let _ = self.write_durably(&end_marker(self.generation), at);
            return Err(error);
        }
        self.len = self.len.max(at + block.len());
        Ok(())
    }

    fn write_durably(&self, bytes: &[u8], at: usize) -> io::Result<()> {
        self.file.write_all_at(&mut [IoSlice::new(bytes)], at as u64)?;
        self.file.sync_data()
    }
}
