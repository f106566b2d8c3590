//! One generation of a journal file: its use from empty until the segments that it covers are synced.
//!
//! Entries are buffered in memory for group commit. The first caller of [`Generation::commit`] writes and syncs all
//! buffered entries. Callers that waited meanwhile either find their entries durable or write the next group.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::Offset;
use parking_lot::Mutex;
use smallvec::SmallVec;

use super::file::JournalFile;
use super::format::{Entry, FIRST_BLOCK, FRAME_LEN, SECTOR, seal};
use crate::disk::{Disk, File, FileSystem, ONE_BY_ONE_MAX, is_full, map_parallel, sync_all};
use crate::error::SyncError;
use crate::segment::{BufferedFile, WriteBuffers};

/// How many write buffers are flushed in parallel at a time. Fewer are left to one thread.
const FLUSHED_TOGETHER: usize = 1024;

/// How the sync of a generation's logs shares the machine with clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// Whether the logs are synced together, which delays other syncs.
    pub(super) is_urgent: bool,
    /// Whether write buffers are flushed on several threads, which takes the processors from appends.
    pub(super) is_parallel: bool,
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
    logs: Arc<BTreeMap<Arc<str>, UnsyncedLog>>,
    is_closed: bool,
}

/// A log with entries in this generation.
#[derive(Clone, Debug)]
struct UnsyncedLog {
    first_segment: Offset,
    is_new: bool,
    /// The bytes journaled since the log last synced its own file.
    bytes: usize,
    /// The log's unsynced files and write buffers. Closing a file could lose the error that its sync would report.
    files: SmallVec<[Arc<dyn File>; 2]>,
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
            written: Mutex::new(Written { file, durable: Ok(FIRST_BLOCK), is_out_of_room: false }),
        })
    }

    /// Buffers an entry and holds on to the segment files that it covers. Returns the entry's end position, or `None`
    /// if it does not fit or the generation is closed.
    pub(super) fn add(&self, entry: &Entry, files: &[Arc<dyn File>]) -> Option<usize> {
        let gathered = &mut *self.gathered.lock();
        let before = gathered.block.len();
        gathered.block.reserve(entry.batches.len() + 3 * SECTOR);
        gathered.block.resize(before.max(FRAME_LEN), 0);
        entry.write(&mut gathered.block, self.number);
        let end = gathered.at + gathered.block.len();
        if gathered.is_closed || end + SECTOR > self.len_max {
            gathered.block.truncate(before);
            return None;
        }
        let first = UnsyncedLog {
            first_segment: entry.segment,
            is_new: entry.is_first,
            bytes: 0,
            files: SmallVec::new(),
        };
        let log = Arc::make_mut(&mut gathered.logs).entry(Arc::clone(&entry.log)).or_insert(first);
        log.bytes += entry.batches.len();
        for file in files {
            if log.files.last().is_none_or(|last| !Arc::ptr_eq(last, file)) {
                log.files.push(Arc::clone(file));
            }
        }
        Some(end)
    }

    /// Whether the log has journaled at least `bytes`. If so, resets its counter.
    pub(super) fn take_bytes(&self, log: &str, bytes: usize) -> bool {
        let mut gathered = self.gathered.lock();
        let log = Arc::get_mut(&mut gathered.logs).and_then(|logs| logs.get_mut(log));
        log.filter(|log| log.bytes >= bytes).map(|log| log.bytes = 0).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.gathered.lock().logs.is_empty()
    }

    pub(super) fn is_mostly_full(&self) -> bool {
        self.gathered.lock().at > self.len_max / 4 * 3
    }

    /// Whether there are entries for a segment of this log that begins below the offset.
    pub(super) fn covers(&self, log: &str, below: Offset) -> bool {
        self.gathered.lock().logs.get(log).is_some_and(|log| log.first_segment < below)
    }

    /// Makes the entries up to `end` durable. Blocks.
    pub(super) fn commit(&self, end: usize, syncer: &Mutex<SegmentSyncer>) -> Result<(), SyncError> {
        let Written { file, durable, is_out_of_room } = &mut *self.written.lock();
        if durable.clone()? >= end {
            return Ok(());
        }
        if !*is_out_of_room {
            let (mut block, at) = self.take_block();
            seal(&mut block, file.generation);
            let next = at + block.len();
            match file.write_block(block, at, self.len_max) {
                Err(error) if is_full(&error) => *is_out_of_room = true,
                written => *durable = written.map(|()| next).map_err(SyncError::failed),
            }
        }
        if *is_out_of_room {
            // The journal cannot grow, so sync the segments instead. Most of their space is already allocated.
            match self.sync_logs(syncer, &|| Pace { is_urgent: true, is_parallel: true }) {
                Err(error @ SyncError::Unflushed(_)) => return Err(error),
                synced => *durable = synced.map(|()| usize::MAX),
            }
        }
        durable.clone().map(drop)
    }

    fn take_block(&self) -> (Vec<u8>, usize) {
        let mut gathered = self.gathered.lock();
        let (block, at) = (std::mem::take(&mut gathered.block), gathered.at);
        gathered.at += block.len().next_multiple_of(SECTOR);
        (block, at)
    }

    /// Syncs the covered segments and returns the journal file, which can then be reused. Blocks.
    pub(super) fn finish(
        &self,
        syncer: &Mutex<SegmentSyncer>,
        pace: &dyn Fn() -> Pace,
    ) -> Result<JournalFile, SyncError> {
        self.sync_logs(syncer, pace)?;
        let Written { file, durable, .. } = &mut *self.written.lock();
        durable.clone()?;
        *durable = Ok(usize::MAX);
        Ok(file.clone())
    }

    fn sync_logs(&self, syncer: &Mutex<SegmentSyncer>, pace: &dyn Fn() -> Pace) -> Result<(), SyncError> {
        let logs = {
            let mut gathered = self.gathered.lock();
            gathered.is_closed = true;
            Arc::clone(&gathered.logs)
        };
        syncer.lock().sync(&logs.iter().collect::<Vec<_>>(), pace)
    }
}

impl SegmentSyncer {
    /// Flushes what the write buffers hold now. Many files are synced in several parts.
    fn flush_buffers(&self, pace: &dyn Fn() -> Pace) -> Result<(), SyncError> {
        let mut all = VecDeque::from(self.buffers.all());
        while !all.is_empty() {
            // Appending to a page that is not cached waits for the disk to read it, so many files need several threads.
            let part: Vec<_> = all.drain(..all.len().min(FLUSHED_TOGETHER)).collect();
            let flush = |file: Arc<BufferedFile>| file.flush();
            let flushed: io::Result<()> = if part.len() == FLUSHED_TOGETHER && pace().is_parallel {
                map_parallel(&*self.disk, part, flush).into_iter().collect()
            } else {
                part.into_iter().try_for_each(flush)
            };
            flushed.map_err(SyncError::of_flush)?;
            if let Some(whole) = &self.whole
                && self.buffers.is_sync_due()
            {
                self.buffers.take_closed_unsynced();
                whole.sync(usize::MAX, &mut || ())?;
            }
        }
        Ok(())
    }

    /// Flushes the write buffers and syncs the logs one by one, which leaves the disk free for syncs that clients wait
    /// for. Syncs the rest together once that is urgent, or if there are more than `ONE_BY_ONE_MAX`.
    fn sync(&mut self, logs: &[(&Arc<str>, &UnsyncedLog)], pace: &dyn Fn() -> Pace) -> Result<(), SyncError> {
        self.synced.clone()?;
        match self.flush_buffers(pace) {
            Err(error @ SyncError::Unflushed(_)) => return Err(error),
            flushed => self.synced = flushed,
        }
        self.synced.clone()?;
        let sync = |&(name, log): &(&Arc<str>, &UnsyncedLog)| {
            log.files.iter().try_for_each(|file| file.sync_data())?;
            if log.is_new { self.disk.sync_dir(&self.path.join(&**name)) } else { Ok(()) }
        };
        let (mut files, mut rest) = (Ok(()), logs);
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
        self.synced.clone()
    }
}
