//! One generation of a journal file: its use from empty until the segments that it covers are synced.
//!
//! Entries are buffered in memory for group commit. The first caller of [`Generation::commit`] writes and syncs all
//! buffered entries. Callers that waited meanwhile either find their entries durable or write the next group.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use chronik_types::Offset;
use foldhash::fast::FixedState;
use indexmap::IndexMap;
use parking_lot::Mutex;
use smallvec::SmallVec;

use super::file::JournalFile;
use super::format::{Entry, FIRST_BLOCK, FRAME_LEN, SECTOR, seal};
use crate::disk::{Disk, File, FileSystem, ONE_BY_ONE_MAX, is_full, is_no_folder, sync_all};
use crate::error::SyncError;
use crate::segment::{WriteBuffers, unless_abandoned};

/// How many write buffers are flushed in parallel at a time. Fewer are left to one thread.
const FLUSHED_TOGETHER: usize = 1024;
/// After so many files a flush syncs the file system, because other syncs on the disk wait behind all that it writes.
const SYNCED_TOGETHER: usize = 2048;

/// How the sync of a generation's logs shares the machine with clients.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Pace {
    /// Whether the logs are synced together, which delays other syncs.
    pub(super) is_urgent: bool,
    /// Whether write buffers are flushed on several threads, which takes the processors from appends.
    pub(super) is_parallel: bool,
    /// Whether to stop flushing write buffers, and leave the rest to a later call.
    pub(super) yields: bool,
    /// Whether the journal is being closed, so that no client waits for the disk and one sync may cover all files.
    pub(super) is_last: bool,
}

impl Pace {
    /// For work that a client waits for.
    const FULL: Pace = Pace { is_urgent: true, is_parallel: true, yields: false, is_last: false };
}

/// How far the sync of a generation's logs has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Done,
    /// It has stopped because of [`Pace::yields`].
    Yielded,
}

/// Syncs the logs of a directory.
#[derive(Debug)]
pub(super) struct SegmentSyncer {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: Arc<Path>,
    /// A private handle, because the kernel reports a failed write only once per handle.
    pub(super) whole: Option<Arc<dyn FileSystem>>,
    pub(super) buffers: Arc<WriteBuffers>,
    /// The result of the last sync. A failed sync is never retried.
    pub(super) synced: Result<(), SyncError>,
}

/// The entries of a journal file since it was last emptied.
#[derive(Debug)]
pub(super) struct Generation {
    pub(super) path: PathBuf,
    number: u64,
    /// The maximum file length in bytes, a multiple of the sector size.
    pub(super) len_max: usize,
    gathered: Mutex<Gathered>,
    /// Held while the file is written.
    written: Mutex<Written>,
}

#[derive(Debug)]
struct Written {
    file: JournalFile,
    /// The position behind the last block in the file.
    end: usize,
    /// The file position up to which entries are durable, or the error of a failed write, which is never retried.
    durable: Result<usize, SyncError>,
    /// A block did not fit on the disk, so no more are written.
    is_out_of_room: bool,
}

#[derive(Debug)]
struct Gathered {
    /// The next block, and its position.
    block: Vec<u8>,
    at: usize,
    /// Shared only with the sync that follows closing.
    logs: Arc<UnsyncedLogs>,
    is_closed: bool,
}

type UnsyncedLogs = IndexMap<Arc<str>, UnsyncedLog, FixedState>;

/// A log with entries in this generation.
#[derive(Debug)]
struct UnsyncedLog {
    /// The base offset of the first segment with entries that are not cancelled.
    first_segment: AtomicI64,
    last: LastEntry,
    is_new: bool,
    /// The bytes journaled since the log last synced its own file.
    bytes: u32,
    /// The log's unsynced files and write buffers. Closing a file could lose the error that its sync would report.
    files: Mutex<SmallVec<[Arc<dyn File>; 1]>>,
}

impl UnsyncedLog {
    fn is_covered(&self, below: Offset) -> bool {
        self.first_segment.load(Ordering::Relaxed) < below.0
    }
}

/// The journal position and the segment of a log's last entry in a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LastEntry {
    end: usize,
    segment: Offset,
}

/// A log whose entries are to be cancelled, and what must be synced first.
#[derive(Debug)]
pub(super) struct Covered {
    name: Arc<str>,
    pub(super) is_new: bool,
    files: Vec<Arc<dyn File>>,
    /// In the current generation.
    last: Option<LastEntry>,
}

impl Covered {
    /// Returns `None` unless the log has entries for a segment that begins below `below`.
    pub(super) fn find(
        log: &str,
        below: Offset,
        current: Option<&Generation>,
        previous: Option<&Generation>,
    ) -> Option<Covered> {
        let mut found = None;
        let mut last = None;
        for (generation, is_current) in [(previous, false), (current, true)] {
            let Some(gathered) = generation.map(|generation| generation.gathered.lock()) else { continue };
            let Some((name, log)) = gathered.logs.get_key_value(log) else { continue };
            last = is_current.then_some(log.last);
            if log.is_covered(below) {
                let new = || Covered { name: Arc::clone(name), is_new: false, files: Vec::new(), last: None };
                let covered = found.get_or_insert_with(new);
                covered.is_new |= log.is_new;
                covered.files.extend(log.files.lock().iter().cloned());
            }
        }
        found.map(|covered| Covered { last, ..covered })
    }

    /// Flushes the write buffers among the files.
    pub(super) fn flush(&self) -> io::Result<()> {
        self.files.iter().try_for_each(|file| unless_abandoned(file.flush()))
    }

    /// Syncs the files, and the folder of a new log in the log directory `dir`.
    pub(super) fn sync(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        sync_log(disk, &self.files, self.is_new.then(|| dir.join(&*self.name)))
    }

    /// Whether the current generation has got no further entry for a segment that begins below `below`.
    fn is_unchanged(&self, current: &Gathered, below: Offset) -> bool {
        self.last.is_some_and(|last| last.segment >= below)
            || self.last == current.logs.get(&self.name).map(|log| log.last)
    }
}

fn sync_log(disk: &dyn Disk, files: &[Arc<dyn File>], new_folder: Option<PathBuf>) -> io::Result<()> {
    files.iter().try_for_each(|file| file.sync_data())?;
    match new_folder.map_or(Ok(()), |folder| disk.sync_dir(&folder)) {
        // The log has been deleted, or its folder could not be created.
        Err(error) if is_no_folder(&error) => Ok(()),
        other => other,
    }
}

impl Gathered {
    /// Notes that the log's entries for segments that begin below `below` are cancelled.
    fn uncover(&self, log: &str, below: Offset) {
        if let Some(log) = self.logs.get(log) {
            log.first_segment.fetch_max(below.0, Ordering::Relaxed);
        }
    }

    /// Buffers an entry and returns its end position, or `None` if it does not fit or the generation is closed.
    fn push(&mut self, entry: &Entry, of: &Generation) -> Option<usize> {
        let before = self.block.len();
        self.block.reserve(entry.batches.len() + 3 * SECTOR);
        self.block.resize(before.max(FRAME_LEN), 0);
        entry.write(&mut self.block, of.number);
        let end = self.at + self.block.len();
        if self.is_closed || end + SECTOR > of.len_max {
            self.block.truncate(before);
            return None;
        }
        Some(end)
    }
}

impl Generation {
    pub(super) fn new(file: JournalFile, len_max: usize) -> Arc<Generation> {
        let gathered =
            Gathered { block: Vec::new(), at: FIRST_BLOCK, logs: Arc::default(), is_closed: false };
        Arc::new(Generation {
            path: file.path.clone(),
            number: file.generation,
            len_max: len_max.max(file.len),
            gathered: Mutex::new(gathered),
            written: Mutex::new(Written {
                file,
                end: FIRST_BLOCK,
                durable: Ok(FIRST_BLOCK),
                is_out_of_room: false,
            }),
        })
    }

    /// Buffers an entry and holds on to the segment files that it covers. Returns the entry's end position, or `None`
    /// if it does not fit or the generation is closed.
    pub(super) fn add(&self, entry: &Entry, files: &[Arc<dyn File>]) -> Option<usize> {
        let gathered = &mut *self.gathered.lock();
        let end = gathered.push(entry, self)?;
        let last = LastEntry { end, segment: entry.segment };
        let logs = Arc::get_mut(&mut gathered.logs).expect("the logs are shared only after closing");
        let log = logs.entry(Arc::clone(&entry.log)).or_insert_with(|| UnsyncedLog {
            first_segment: AtomicI64::new(i64::MAX),
            last,
            is_new: false,
            bytes: 0,
            files: Mutex::default(),
        });
        log.first_segment.fetch_min(entry.segment.0, Ordering::Relaxed);
        (log.last, log.is_new) = (last, log.is_new || entry.is_first);
        log.bytes += entry.batches.len() as u32;
        let held = log.files.get_mut();
        for file in files {
            if held.last().is_none_or(|last| !Arc::ptr_eq(last, file)) {
                held.push(Arc::clone(file));
            }
        }
        Some(end)
    }

    /// Whether the log has journaled at least `bytes`. If so, resets its counter.
    pub(super) fn take_bytes(&self, log: &str, bytes: usize) -> bool {
        let mut gathered = self.gathered.lock();
        let log = Arc::get_mut(&mut gathered.logs).and_then(|logs| logs.get_mut(log));
        log.filter(|log| log.bytes as usize >= bytes).map(|log| log.bytes = 0).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        let gathered = self.gathered.lock();
        gathered.at == FIRST_BLOCK && gathered.block.is_empty()
    }

    pub(super) fn is_mostly_full(&self) -> bool {
        self.gathered.lock().at > self.len_max / 4 * 3
    }

    /// Whether there are entries for a segment of this log that begins below the offset.
    pub(super) fn covers(&self, log: &str, below: Offset) -> bool {
        self.gathered.lock().logs.get(log).is_some_and(|log| log.is_covered(below))
    }

    /// Durably cancels the logs' entries for segments that begin below `below`, here and in the `previous` generation.
    /// Returns false if the file has not taken every cancellation. Blocks.
    pub(super) fn cancel(
        &self,
        logs: &[Covered],
        below: Offset,
        previous: Option<&Generation>,
    ) -> Result<bool, SyncError> {
        let push = |_, log: &Covered| {
            let mut gathered = self.gathered.lock();
            log.is_unchanged(&gathered, below)
                .then(|| gathered.push(&Entry::cancellation(&log.name, below), self))?
        };
        let Some(end) = logs.iter().try_fold(0, push) else { return Ok(false) };
        {
            let written = &mut *self.written.lock();
            self.write(written, end)?;
            // Entries also count as durable once their segments are synced, but a cancellation must be in the file.
            if written.end < end {
                return Ok(false);
            }
        }
        for log in logs {
            previous.inspect(|previous| previous.gathered.lock().uncover(&log.name, below));
            let gathered = self.gathered.lock();
            if log.is_unchanged(&gathered, below) {
                gathered.uncover(&log.name, below);
            }
        }
        Ok(true)
    }

    /// Makes the entries up to `end` durable. Blocks.
    pub(super) fn commit(&self, end: usize, syncer: &Mutex<SegmentSyncer>) -> Result<(), SyncError> {
        let written = &mut *self.written.lock();
        self.write(written, end)?;
        if written.durable.clone()? < end {
            // The journal cannot grow, so sync the segments instead. Most of their space is already allocated.
            match self.sync_logs(syncer, &|| Pace::FULL) {
                Err(error @ SyncError::Unflushed(_)) => return Err(error),
                synced => written.durable = synced.map(|_| usize::MAX),
            }
        }
        written.durable.clone().map(drop)
    }

    /// Writes and syncs the buffered entries, unless those up to `end` are durable or the disk has no room.
    fn write(&self, written: &mut Written, end: usize) -> Result<(), SyncError> {
        if written.durable.clone()? >= end || written.is_out_of_room {
            return Ok(());
        }
        let (mut block, at) = self.take_block();
        seal(&mut block, written.file.generation);
        let next = at + block.len();
        match written.file.write_block(block, at, self.len_max) {
            Ok(()) => (written.end, written.durable) = (next, Ok(next)),
            Err(error) if is_full(&error) => written.is_out_of_room = true,
            Err(error) => written.durable = Err(SyncError::failed(error)),
        }
        written.durable.clone().map(drop)
    }

    fn take_block(&self) -> (Vec<u8>, usize) {
        let mut gathered = self.gathered.lock();
        let block = std::mem::take(&mut gathered.block);
        let at = gathered.at;
        gathered.at += block.len().next_multiple_of(SECTOR);
        (block, at)
    }

    /// Syncs the covered segments and returns the journal file, which can then be reused. Returns `None` if it has
    /// yielded. Blocks.
    pub(super) fn finish(
        &self,
        syncer: &Mutex<SegmentSyncer>,
        pace: &dyn Fn() -> Pace,
    ) -> Result<Option<JournalFile>, SyncError> {
        if self.sync_logs(syncer, pace)? == Progress::Yielded {
            return Ok(None);
        }
        let Written { file, durable, .. } = &mut *self.written.lock();
        durable.clone()?;
        *durable = Ok(usize::MAX);
        Ok(Some(file.clone()))
    }

    fn sync_logs(
        &self,
        syncer: &Mutex<SegmentSyncer>,
        pace: &dyn Fn() -> Pace,
    ) -> Result<Progress, SyncError> {
        let logs = {
            let mut gathered = self.gathered.lock();
            gathered.is_closed = true;
            Arc::clone(&gathered.logs)
        };
        syncer.lock().sync(&logs, pace)
    }
}

impl SegmentSyncer {
    /// Flushes what the write buffers hold now. Many files are synced in several parts, after each of which `logs` let
    /// go of their buffers.
    fn flush_buffers(&self, logs: &UnsyncedLogs, pace: &dyn Fn() -> Pace) -> Result<Progress, SyncError> {
        let mut all = VecDeque::from(self.buffers.all());
        let mut unsynced = Vec::new();
        while !all.is_empty() {
            let pace = pace();
            if pace.yields {
                return Ok(Progress::Yielded);
            }
            let part: Vec<_> = all.drain(..all.len().min(FLUSHED_TOGETHER)).collect();
            let flushed = if part.len() == FLUSHED_TOGETHER && pace.is_parallel {
                self.buffers.flush_parallel(&part)
            } else {
                part.iter().try_for_each(|file| unless_abandoned(file.flush()))
            };
            flushed.map_err(SyncError::of_flush)?;
            unsynced.extend(part);
            if let Some(whole) = &self.whole
                && !pace.is_last
                && self.buffers.closed_unsynced() >= SYNCED_TOGETHER
            {
                self.buffers.take_closed_unsynced();
                whole.sync(usize::MAX, &mut || ())?;
                for synced in unsynced.drain(..) {
                    let Some(log) = logs.get(synced.log()) else { continue };
                    log.files.lock().retain(|file| !ptr::addr_eq(Arc::as_ptr(file), Arc::as_ptr(&synced)));
                }
            }
        }
        Ok(Progress::Done)
    }

    /// Flushes the write buffers and syncs the logs one by one, which leaves the disk free for syncs that clients wait
    /// for. Syncs the rest together once that is urgent, or if there are more than `ONE_BY_ONE_MAX`.
    fn sync(&mut self, logs: &UnsyncedLogs, pace: &dyn Fn() -> Pace) -> Result<Progress, SyncError> {
        self.synced.clone()?;
        match self.flush_buffers(logs, pace) {
            stopped @ (Err(SyncError::Unflushed(_)) | Ok(Progress::Yielded)) => return stopped,
            flushed => self.synced = flushed.map(drop),
        }
        self.synced.clone()?;
        let logs = &logs.iter().collect::<Vec<_>>()[..];
        let sync = |&(name, log): &(&Arc<str>, &UnsyncedLog)| {
            let files = log.files.lock().clone();
            sync_log(&*self.disk, &files, log.is_new.then(|| self.path.join(&**name)))
        };
        let mut files = Ok(());
        let mut rest = logs;
        let has_closed = self.buffers.take_closed_unsynced();
        if let Some(whole) = self.whole.as_ref().filter(|_| has_closed || logs.len() > ONE_BY_ONE_MAX) {
            let all = whole.sync(usize::MAX, &mut || files = logs.iter().try_for_each(sync));
            (files, rest) = (all.and(files), &[]);
        }
        while files.is_ok() && !rest.is_empty() {
            let (now, later) = rest.split_at(if pace().is_urgent { rest.len() } else { 1 });
            files = sync_all(self.whole.as_deref(), now, sync, |error| error).into_iter().collect();
            rest = later;
        }
        let has_new = logs.iter().any(|(_, log)| log.is_new);
        let names = files.and_then(|()| if has_new { self.disk.sync_dir(&self.path) } else { Ok(()) });
        self.synced = names.map_err(SyncError::failed);
        self.synced.clone().map(|()| Progress::Done)
    }
}
