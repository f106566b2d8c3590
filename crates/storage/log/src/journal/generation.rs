//! One generation of a journal file, which lasts from when the file is empty until all logs with entries in it are
//! synced.
//!
//! Entries are buffered in memory for group commit. The first caller of [`Generation::commit`] writes and syncs all
//! buffered entries. Callers that waited meanwhile either find their entries durable or write the next group.

use std::path::PathBuf;
use std::sync::Arc;

use crate::lock::Mutex;
use chronik_types::Offset;
use foldhash::fast::FixedState;
use indexmap::IndexMap;
use smallvec::SmallVec;

use super::file::JournalFile;
use super::format::{Batches, Block, Entry, FIRST_BLOCK, SECTOR};
use super::syncer::{LogFiles, Syncer};
use crate::disk::scheduler::Work;
use crate::disk::{File, is_full};
use crate::error::SyncError;

/// A log with this many journaled bytes is written back before its generation ends. That limits the size of its write
/// buffer, and the time that a sync of its own file takes.
const UNWRITTEN_BYTES_MAX: usize = 512 << 10;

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
    /// The block that was last written. It is kept so that its allocations can be reused.
    block: Block,
    /// The position at which the last block in the file ends.
    end: usize,
    /// The file position up to which entries are durable, or the error of a failed write, which is never retried.
    durable: Result<usize, SyncError>,
    /// Whether a block did not fit on the disk. No more blocks are written then.
    is_out_of_room: bool,
}

#[derive(Debug, Default)]
struct Gathered {
    /// The next block, and its position.
    block: Block,
    at: usize,
    logs: IndexMap<Arc<str>, CoveredLog, FixedState>,
    /// The logs that have reached [`UNWRITTEN_BYTES_MAX`].
    large: Vec<Arc<str>>,
    /// How many of `logs` have been synced since the generation was closed.
    synced: usize,
    is_closed: bool,
}

/// A log with entries in this generation.
#[derive(Debug)]
struct CoveredLog {
    /// The base offset of the first segment with entries that are not cancelled.
    first_segment: Offset,
    last: LastEntry,
    /// The bytes journaled since the log was last written back.
    bytes: usize,
    unsynced: LogFiles,
}

/// The journal position and the segment of a log's last entry in a generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastEntry {
    end: usize,
    segment: Offset,
}

impl Gathered {
    /// Buffers an entry and returns its end position, or `None` if it does not fit or the generation is closed.
    fn push(&mut self, entry: &Entry<impl Batches>, of: &Generation) -> Option<usize> {
        let room = of.len_max.saturating_sub(self.at + SECTOR);
        (!self.is_closed && self.block.push(entry, of.number, room)).then(|| self.at + self.block.len())
    }

    /// Whether the log has added no entry after `last` for a segment that begins below `below`. A cancellation would
    /// otherwise cancel that entry too, although its bytes are not synced.
    fn is_unchanged(&self, log: &str, last: Option<LastEntry>, below: Offset) -> bool {
        last.is_some_and(|last| last.segment >= below) || last == self.logs.get(log).map(|log| log.last)
    }

    /// Notes that the log's entries for segments that begin below `below` are cancelled. The caller has synced their
    /// files. Those are closed here, so that deleting them frees their space.
    fn uncover(&mut self, log: &str, below: Offset) {
        if let Some(log) = self.logs.get_mut(log) {
            log.first_segment = log.first_segment.max(below);
            log.unsynced.files.retain(|(segment, _)| *segment >= below);
        }
    }
}

impl Generation {
    pub(super) fn new(file: JournalFile, len_max: usize) -> Arc<Generation> {
        assert!(
            len_max.is_multiple_of(SECTOR) && file.len.is_multiple_of(SECTOR),
            "a journal file consists of whole sectors"
        );
        Arc::new(Generation {
            path: file.path.clone(),
            number: file.generation,
            len_max: len_max.max(file.len),
            gathered: Mutex::new(Gathered { at: FIRST_BLOCK, ..Gathered::default() }),
            written: Mutex::new(Written {
                file,
                block: Block::default(),
                end: FIRST_BLOCK,
                durable: Ok(FIRST_BLOCK),
                is_out_of_room: false,
            }),
        })
    }

    /// Buffers an entry and holds on to the segment files that it covers. Returns the entry's end position, or `None`
    /// if it does not fit or the generation is closed.
    pub(super) fn add(&self, entry: &Entry<impl Batches>, files: &[Arc<dyn File>]) -> Option<usize> {
        assert!(entry.batches.byte_len() > 0, "an entry without batches would be replayed as a cancellation");
        let gathered = &mut *self.gathered.lock();
        let end = gathered.push(entry, self)?;
        let last = LastEntry { end, segment: entry.segment };
        let log = gathered.logs.entry(Arc::clone(&entry.log)).or_insert_with(|| CoveredLog {
            first_segment: entry.segment,
            last,
            bytes: 0,
            unsynced: LogFiles { name: Arc::clone(&entry.log), is_new: false, files: SmallVec::new() },
        });
        log.first_segment = log.first_segment.min(entry.segment);
        log.last = last;
        let was_small = log.bytes < UNWRITTEN_BYTES_MAX;
        log.bytes += entry.batches.byte_len();
        if was_small && log.bytes >= UNWRITTEN_BYTES_MAX {
            gathered.large.push(Arc::clone(&entry.log));
        }
        log.unsynced.is_new |= entry.is_first;
        for file in files {
            if log.unsynced.files.last().is_none_or(|(_, last)| !Arc::ptr_eq(last, file)) {
                log.unsynced.files.push((entry.segment, Arc::clone(file)));
            }
        }
        Some(end)
    }

    pub(super) fn has_large_logs(&self) -> bool {
        !self.gathered.lock().large.is_empty()
    }

    /// Returns the logs that are due to be written back.
    pub(super) fn take_large_logs(&self) -> Vec<LogFiles> {
        let Gathered { logs, large, .. } = &mut *self.gathered.lock();
        let take = |name: Arc<str>| {
            let log = &mut logs[&name];
            log.bytes = 0;
            log.unsynced.clone()
        };
        large.drain(..).map(take).collect()
    }

    /// Returns the size of the entries as a percentage of the file's maximum length, rounded up.
    pub(super) fn used_percent(&self) -> usize {
        let gathered = self.gathered.lock();
        (100 * (gathered.at - FIRST_BLOCK + gathered.block.len())).div_ceil(self.len_max - FIRST_BLOCK)
    }

    /// Returns the log's unsynced files if it has entries for a segment that begins below `below`.
    pub(super) fn covered(&self, log: &str, below: Offset) -> Option<LogFiles> {
        let gathered = self.gathered.lock();
        gathered.logs.get(log).filter(|log| log.first_segment < below).map(|log| log.unsynced.clone())
    }

    pub(super) fn last_entry(&self, log: &str) -> Option<LastEntry> {
        self.gathered.lock().logs.get(log).map(|log| log.last)
    }

    /// Durably cancels the logs' entries for segments that begin below `below`, here and in the `previous` generation.
    /// Each log comes with its last entry as of the caller's sync of its files. Returns false if the file could not
    /// take every cancellation, or if a log has since added an entry for such a segment. Blocks.
    pub(super) fn cancel(
        &self,
        logs: &[(Arc<str>, Option<LastEntry>)],
        below: Offset,
        previous: Option<&Generation>,
    ) -> Result<bool, SyncError> {
        let push = |_, (log, last): &(Arc<str>, Option<LastEntry>)| {
            let mut gathered = self.gathered.lock();
            gathered
                .is_unchanged(log, *last, below)
                .then(|| gathered.push(&Entry::cancellation(log, below), self))?
        };
        let Some(end) = logs.iter().try_fold(0, push) else { return Ok(false) };
        {
            let written = &mut *self.written.lock();
            self.write(written, end)?;
            // Check `written.end` and not `written.durable`. The latter also advances when the segments are synced
            // instead of the journal, but a cancellation must be in the journal file.
            if written.end < end {
                return Ok(false);
            }
        }
        for (log, last) in logs {
            previous.inspect(|previous| previous.gathered.lock().uncover(log, below));
            let mut gathered = self.gathered.lock();
            if gathered.is_unchanged(log, *last, below) {
                gathered.uncover(log, below);
            }
        }
        Ok(true)
    }

    /// Closes the files of a deleted log without syncing them.
    pub(super) fn abandon(&self, log: &str) {
        if let Some(log) = self.gathered.lock().logs.get_mut(log) {
            log.unsynced.files.clear();
        }
    }

    /// Makes the entries up to `end` durable. Blocks.
    pub(super) fn commit(&self, end: usize, syncer: &Syncer) -> Result<(), SyncError> {
        let written = &mut *self.written.lock();
        self.write(written, end)?;
        if written.durable.clone()? < end {
            // The journal cannot grow, so sync the segments instead. Most of their space is already allocated.
            self.close();
            match self.sync_logs(syncer, usize::MAX, Work::Foreground) {
                Err(error @ SyncError::Unflushed(_)) => return Err(error),
                synced => written.durable = synced.map(|()| usize::MAX),
            }
        }
        written.durable.clone().map(drop)
    }

    /// Writes and syncs the buffered entries, unless those up to `end` are durable or the disk has no room.
    fn write(&self, written: &mut Written, end: usize) -> Result<(), SyncError> {
        if written.durable.clone()? >= end || written.is_out_of_room {
            return Ok(());
        }
        let (at, next) = {
            let gathered = &mut *self.gathered.lock();
            std::mem::swap(&mut written.block, &mut gathered.block);
            let next = gathered.at + written.block.len().next_multiple_of(SECTOR);
            (std::mem::replace(&mut gathered.at, next), next)
        };
        assert_eq!(at, written.end, "each block follows the one before it, so that a replay reaches it");
        assert!(end <= next, "the block holds the entry that is being committed");
        assert!(next + SECTOR <= self.len_max, "the block and the end marker fit into the file");
        written.block.seal(self.number);
        match written.file.write_block(&mut written.block, at, self.len_max) {
            Ok(()) => (written.end, written.durable) = (next, Ok(next)),
            Err(error) if is_full(&error) => written.is_out_of_room = true,
            Err(error) => written.durable = Err(SyncError::failed(error)),
        }
        written.block.clear();
        written.durable.clone().map(drop)
    }

    /// Stops taking entries.
    pub(super) fn close(&self) {
        self.gathered.lock().is_closed = true;
    }

    /// How many logs have entries.
    pub(super) fn covered_count(&self) -> usize {
        self.gathered.lock().logs.len()
    }

    /// How many logs remain to be synced.
    pub(super) fn unsynced_count(&self) -> usize {
        let gathered = self.gathered.lock();
        gathered.logs.len() - gathered.synced
    }

    /// Flushes and syncs the next `count` logs, and closes their files. Blocks.
    pub(super) fn sync_logs(&self, syncer: &Syncer, count: usize, work: Work) -> Result<(), SyncError> {
        let gathered = self.gathered.lock();
        assert!(gathered.is_closed, "a log that has been synced gets no more entries in this generation");
        let first = gathered.synced;
        let logs: Vec<_> =
            gathered.logs[first..].values().take(count).map(|log| log.unsynced.clone()).collect();
        drop(gathered);
        syncer.flush(&logs, work)?;
        if !chronik_types::planted!(DropEntriesUnsynced) {
            work.run(|| syncer.sync(&logs, true))?;
        }
        let gathered = &mut *self.gathered.lock();
        gathered.synced = gathered.synced.max(first + logs.len());
        gathered.logs[first..].values_mut().take(count).for_each(|log| log.unsynced.files.clear());
        Ok(())
    }

    /// Returns the journal file for its next use, once all logs are synced.
    pub(super) fn finish(&self) -> Result<JournalFile, SyncError> {
        assert_eq!(self.unsynced_count(), 0, "entries are dropped only after their logs are synced");
        let Written { file, durable, .. } = &mut *self.written.lock();
        durable.clone()?;
        *durable = Ok(usize::MAX);
        Ok(file.clone())
    }
}
