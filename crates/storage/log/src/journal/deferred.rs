//! Journal entries that a replay could not write, because the disk is full or a log's folder is obstructed.
//!
//! The journal's folder is renamed to `chronik-journal.N`, which needs no space. The node then starts with a new
//! journal, so that an operator can delete topics to make room. Once some logs' entries are written, the folder is
//! replaced by one with the remaining entries, or removed if none remain.
//!
//! A log is not opened while such a folder has entries for it. Its segments therefore do not change, and the replay of
//! those entries can be repeated at any time.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::lock::Mutex;
use chronik_types::{SortedMap, TopicId};

use super::file::JournalFile;
use super::format::{Block, Entry, FIRST_BLOCK, SECTOR};
use super::location::Location;
use super::resume::FileOrder;
use super::rewrite::{ByLog, Unwritten, read_folder, remove_journal, rewrite_all};
use super::{FILES, FOLDER, Replayed};
use crate::disk::Disk;
use crate::error::{Context, LogError};

/// The disk space that a retry leaves free. On a full disk the quorum deletes reserve files to make room for the
/// metadata log, and the retry must not take that room.
const MARGIN_BYTES: u64 = 1 << 20;
/// An upper estimate of the space that a log takes beside its batches.
const LOG_OVERHEAD_BYTES: u64 = 3 * 4096;

/// The deferred entries of a log directory.
#[derive(Debug)]
pub(crate) struct Deferred {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The logs that have deferred entries, each with the reason why it cannot be opened. Never locked during I/O.
    blocked: Mutex<SortedMap<Arc<str>, LogError>>,
    /// Locked while entries are written.
    state: Mutex<DeferredState>,
}

#[derive(Debug, Default)]
struct DeferredState {
    /// The folders of the deferred journals, oldest first.
    folders: Vec<(PathBuf, FileOrder)>,
    /// The entries that remain to be written.
    entries: ByLog,
}

/// Returns the numbers of the directory's deferred journals in ascending order.
fn numbers(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, LogError> {
    let names = disk.names(dir).context("list", dir)?;
    let number = |name: &str| name.strip_prefix(FOLDER)?.strip_prefix('.')?.parse().ok();
    let mut numbers: Vec<u64> = names.iter().filter_map(|entry| number(&entry.name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

fn folder_of(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{FOLDER}.{number}"))
}

fn next_folder(disk: &dyn Disk, dir: &Path) -> Result<PathBuf, LogError> {
    Ok(folder_of(dir, numbers(disk, dir)?.last().map_or(0, |last| last + 1)))
}

/// Durably turns the journal in `folder` into a deferred one.
pub(super) fn set_aside(disk: &dyn Disk, dir: &Path, folder: &Path) -> Result<(), LogError> {
    let to = next_folder(disk, dir)?;
    disk.rename(folder, &to).and_then(|()| disk.sync_dir(dir)).context("rename the journal to", &to)
}

impl Deferred {
    pub(crate) fn new(disk: &Arc<dyn Disk>, dir: &Path) -> Deferred {
        Deferred {
            disk: Arc::clone(disk),
            dir: dir.to_owned(),
            blocked: Mutex::default(),
            state: Mutex::default(),
        }
    }

    /// Reads the deferred journals and writes what can be written. Returns whether there were any. Blocks.
    pub(crate) fn load(&self) -> Result<bool, LogError> {
        let state = &mut *self.state.lock();
        *state = DeferredState::default();
        for number in numbers(&*self.disk, &self.dir)? {
            let folder = folder_of(&self.dir, number);
            // A missing file is not reported here. The logs' recorded bounds include these entries, so a log with
            // missing entries is reported as damaged when it is opened.
            let (entries, order) = read_folder(&*self.disk, &folder, &|_| false, &mut Replayed::default())?;
            state.entries.extend(entries);
            state.folders.push((folder, order));
        }
        if state.folders.is_empty() {
            return Ok(false);
        }
        let waits = LogError::DiskFull { what: "replay the journal in", path: self.dir.clone() };
        *self.blocked.lock() = state.entries.keys().map(|log| (Arc::clone(log), waits.clone())).collect();
        self.write(state).and_then(|()| self.shrink(state)).map(|()| true)
    }

    /// Writes the remaining entries, if the disk now has room for all of them. Blocks.
    pub(crate) fn retry(&self) -> Result<(), LogError> {
        let state = &mut *self.state.lock();
        if state.folders.is_empty() {
            return Ok(());
        }
        let bytes = state.entries.values().flatten().map(|entry| entry.len_max() as u64).sum::<u64>();
        let needed = bytes + state.entries.len() as u64 * LOG_OVERHEAD_BYTES + MARGIN_BYTES;
        if self.disk.space(&self.dir).is_ok_and(|space| space.available_bytes >= needed) {
            self.write(state)?;
        } else if !state.entries.is_empty() {
            return Ok(());
        }
        self.shrink(state)
    }

    /// Drops the entries of deleted logs. No log with one of their names can be opened until a folder without those
    /// entries has been written.
    pub(crate) fn forget(&self, logs: &[String]) -> Result<(), LogError> {
        if self.blocked.lock().is_empty() {
            return Ok(());
        }
        let state = &mut *self.state.lock();
        let before = state.entries.len();
        for log in logs {
            state.entries.remove(log.as_str());
        }
        if state.entries.len() < before { self.shrink(state) } else { Ok(()) }
    }

    /// Returns why a log cannot be opened, if it has deferred entries.
    pub(crate) fn refusal(&self, log: &str) -> Option<LogError> {
        self.blocked.lock().get(log).cloned()
    }

    /// Whether no log has deferred entries.
    pub(crate) fn is_empty(&self) -> bool {
        self.blocked.lock().is_empty()
    }

    /// Returns the name and the topic of each log whose entries remain to be written.
    pub(crate) fn unwritten(&self) -> SortedMap<Arc<str>, TopicId> {
        let state = self.state.lock();
        state
            .entries
            .iter()
            .filter_map(|(log, entries)| Some((Arc::clone(log), entries.last()?.topic_id)))
            .collect()
    }

    fn write(&self, state: &mut DeferredState) -> Result<(), LogError> {
        // Assume that entries may be missing: it is not known whether the journal was complete, or whether a log has
        // been deleted since.
        let unwritten: Unwritten = rewrite_all(&*self.disk, &self.dir, &mut state.entries, false)?;
        state.entries.retain(|log, _| unwritten.contains_key(log));
        self.blocked.lock().extend(unwritten);
        Ok(())
    }

    /// Replaces the folders by one that has only the remaining entries, and unblocks the logs whose entries are all
    /// written or dropped. Does nothing if the disk has no room for the new folder.
    fn shrink(&self, state: &mut DeferredState) -> Result<(), LogError> {
        let mut kept = Vec::new();
        if !state.entries.is_empty() {
            if state.entries.len() == self.blocked.lock().len() {
                return Ok(());
            }
            let folder = next_folder(&*self.disk, &self.dir)?;
            let generation = state.folders.last().map_or(0, |(_, order)| order.generation) + 1;
            let entries = state.entries.values().flatten();
            if let Err(error) = self.write_folder(&folder, entries, generation).context("write", &folder) {
                self.disk.remove_dir_all(&folder).context("remove", &folder)?;
                return if error.is_disk_full() { Ok(()) } else { Err(error) };
            }
            kept.push((folder.clone(), FileOrder { files_in: Location::new(folder), index: 0, generation }));
        }
        for (folder, order) in &state.folders {
            remove_journal(&*self.disk, folder, order)?;
        }
        state.folders = kept;
        self.blocked.lock().retain(|log, _| state.entries.contains_key(log));
        Ok(())
    }

    fn write_folder<'a>(
        &self,
        folder: &Path,
        entries: impl Iterator<Item = &'a Entry>,
        generation: u64,
    ) -> std::io::Result<()> {
        let mut block = Block::default();
        for entry in entries {
            block.push(entry, generation, usize::MAX);
        }
        block.seal(generation);
        let len = FIRST_BLOCK + block.len() + SECTOR;
        self.disk.create_dir_all(folder)?;
        let mut file =
            JournalFile::prepare(&*self.disk, folder.join(FILES[0]), FIRST_BLOCK + SECTOR, generation)?;
        file.write_block(&mut block, FIRST_BLOCK, len)?;
        JournalFile::install(&*self.disk, &file.path)?;
        self.disk.sync_dir(&self.dir)
    }
}
