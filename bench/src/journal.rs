//! The journal of the floor (minimal baseline) broker: the cheapest way to make small batches in many files durable.
//!
//! The batches appended since the last sync are written a second time, with one direct write into a preallocated file,
//! and only that file is synced. The file has two halves. While one half fills, a thread syncs the file system, after
//! which the other half can be reused.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::thread::JoinHandle;

use rustix::fs::OFlags;

/// The size of each half of the journal, which is also the limit for one write.
const HALF_BYTES: usize = 32 << 20;
/// The alignment that direct writes need, in memory and in the file.
const BLOCK_BYTES: usize = 4096;

pub struct Journal {
    file: File,
    half: usize,
    /// The number of bytes used in the current half.
    used: usize,
    syncing: Option<JoinHandle<io::Result<()>>>,
}

/// Bytes that begin at a block boundary in memory.
#[derive(Default)]
pub struct Blocks {
    memory: Vec<u8>,
    start: usize,
}

impl Blocks {
    /// Appends the bytes and returns true, unless the total would exceed half of the journal.
    pub fn push(&mut self, bytes: &[u8]) -> bool {
        if self.memory.is_empty() {
            // The memory is never moved, and its pages cost nothing until they are used.
            self.memory.reserve(HALF_BYTES + BLOCK_BYTES);
            self.start = self.memory.as_ptr().align_offset(BLOCK_BYTES);
            self.memory.resize(self.start, 0);
        }
        let fits = self.memory.len() - self.start + bytes.len() <= HALF_BYTES;
        if fits {
            self.memory.extend_from_slice(bytes);
        }
        fits
    }

    pub fn clear(&mut self) {
        self.memory.clear();
    }

    fn padded(&mut self) -> &[u8] {
        let length = (self.memory.len() - self.start).next_multiple_of(BLOCK_BYTES);
        self.memory.resize(self.start + length, 0);
        &self.memory[self.start..]
    }
}

impl Journal {
    pub fn create(path: &Path) -> io::Result<Journal> {
        std::fs::write(path, vec![0; 2 * HALF_BYTES])?;
        let file = File::options().write(true).custom_flags(OFlags::DIRECT.bits() as i32).open(path)?;
        file.sync_all()?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
        Ok(Journal { file, half: 0, used: 0, syncing: None })
    }

    /// Makes the bytes durable. They must have been written to their own files before.
    pub fn write(&mut self, blocks: &mut Blocks) -> io::Result<()> {
        let bytes = blocks.padded();
        if self.used + bytes.len() > HALF_BYTES {
            self.syncing.take().map_or(Ok(()), |thread| thread.join().expect("a sync does not panic"))?;
            let file = self.file.try_clone()?;
            self.syncing = Some(std::thread::spawn(move || sync_file_system(&file)));
            self.half = 1 - self.half;
            self.used = 0;
        }
        self.file.write_all_at(bytes, (self.half * HALF_BYTES + self.used) as u64)?;
        self.used += bytes.len();
        self.file.sync_data()
    }
}

/// Syncs the whole file system that contains `file`.
pub fn sync_file_system(file: &File) -> io::Result<()> {
    rustix::fs::syncfs(file)?;
    // On ext4 without a journal, `syncfs` leaves the last inodes in the disk's cache.
    file.sync_data()
}
