//! Keeps copies of key filters on the local disk, so that a table's memory does not grow with its rows.
//!
//! The copies are a cache. Their files are unlinked at once and never synced, so nothing is left after a crash or a
//! return to Kafka. A filter has checksums, and after any error it is read from the store again.

use std::io::IoSlice;
use std::sync::Arc;

use chronik_log::disk::{File, Mode};
use chronik_replica::dirs::Dir;
use chronik_table::upsert::Key;
use chronik_table::upsert::index::{FILTER_PAGE_BYTES, Segment};
use chronik_types::lock::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most spill files per broker. Each takes a file descriptor, and at most a twelfth of its data file's size.
const FILES_MAX: usize = 128;
/// No copy is made on a disk with fewer free bytes.
const FREE_BYTES_MIN: u64 = 4 << 30;
/// One read of a single filter page takes as long as copying this many pages in a larger read.
const PAGES_PER_READ: usize = 16;
/// The name of a file in a log directory, for the moment between its creation and its removal.
const NAME: &str = "table-filters.tmp";

/// Creates the spill files of a broker.
pub(crate) struct Spills {
    dirs: Arc<Vec<Dir>>,
    permits: Arc<Semaphore>,
    creating: Mutex<()>,
}

/// A sparse file with the filters of one data file, each at the byte position that it has in the data file.
pub(super) struct Spill {
    file: Arc<dyn File>,
    _permit: OwnedSemaphorePermit,
}

impl Spills {
    pub(crate) fn new(dirs: Arc<Vec<Dir>>) -> Arc<Spills> {
        Arc::new(Spills { dirs, permits: Arc::new(Semaphore::new(FILES_MAX)), creating: Mutex::default() })
    }

    /// Returns an empty file, unless there are too many or no log directory has room. Blocks.
    pub(super) fn create(&self) -> Option<Arc<Spill>> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().ok()?;
        let _creating = self.creating.lock();
        let file = self.dirs.iter().filter(|dir| !dir.data.is_unusable()).find_map(|dir| {
            let disk = dir.log_dir.files().disk();
            disk.space(&dir.data.path).ok().filter(|space| space.available_bytes >= FREE_BYTES_MIN)?;
            let path = dir.data.path.join(NAME);
            let file = disk.open(&path, Mode::Truncate).ok()?;
            disk.remove_file(&path).ok()?;
            Some(file)
        })?;
        Some(Arc::new(Spill { file, _permit: permit }))
    }
}

impl Spill {
    /// Stores a segment's filter. Blocks.
    pub(super) fn write(&self, segment: Segment, filter: &[u8]) {
        // A failed write is harmless: the missing part fails its checksum, and is read from the store again.
        let _ = self.file.write_all_at(&mut [IoSlice::new(filter)], segment.filter().start);
    }

    /// Like [`Segment::candidates`]. Returns `None` if the filter is missing or damaged. Blocks.
    pub(super) fn candidates(&self, segment: Segment, keys: &[Key]) -> Option<Vec<Key>> {
        let range = segment.filter();
        let len = (range.end - range.start) as usize;
        if keys.len() * PAGES_PER_READ * FILTER_PAGE_BYTES > len {
            let mut filter = Vec::new();
            self.file.read_append(&mut filter, range.start, len).ok()?;
            return segment.candidates(keys, &filter).ok();
        }
        let read = |at: usize| {
            let mut page = [0; FILTER_PAGE_BYTES];
            self.file.read_at(&mut page, range.start + at as u64).ok().map(|_| page)
        };
        segment.candidates_by_page(keys, read).ok()
    }
}
