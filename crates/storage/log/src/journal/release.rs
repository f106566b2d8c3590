//! Takes individual logs out of the journal, at a cost that does not depend on how many other logs it covers.
//!
//! The logs' files are synced, and then a *cancellation* is committed for each: an entry that makes a replay skip the
//! log's earlier entries. If a cancellation does not fit into the journal, or would also cancel an entry that the log
//! has added since the sync, the journal is emptied instead.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronik_types::Offset;

use super::Journal;
use super::generation::{Generation, LastEntry};
use super::syncer::LogFiles;
use crate::disk::scheduler::Work;
use crate::disk::{File, map_parallel};
use crate::error::{LogError, SyncError};
use crate::segment::unless_abandoned;

/// A snapshot of the journal's generations, with the unsynced files of the logs that are to be released.
struct Release {
    current: Option<Arc<Generation>>,
    previous: Option<Arc<Generation>>,
    unsynced: Vec<LogFiles>,
    /// The names of the logs in `unsynced`, each with its last entry in the current generation.
    last_entries: Vec<(Arc<str>, Option<LastEntry>)>,
}

impl Journal {
    /// Takes the log's segments with base offsets below `below` out of the journal. Afterwards neither a replay nor the
    /// flush of a write buffer can write earlier appends to those segments again. Blocks if they have entries or a
    /// write buffer.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn release(&self, log: &str, below: Offset) -> Result<(), LogError> {
        self.release_all(&[log], below)
    }

    /// Like [`Journal::release`] for each log, with shared syncs.
    ///
    /// # Errors
    /// As [`Journal::release`].
    pub fn release_all(&self, logs: &[impl AsRef<str>], below: Offset) -> Result<(), LogError> {
        {
            let mut state = self.state.lock();
            state.since_release = state.since_release.or(state.current.is_some().then_some(Duration::ZERO));
        }
        let buffers = logs.iter().filter_map(|log| self.buffers().of(log.as_ref(), below)).collect();
        let flushed = map_parallel(&**self.files.disk(), buffers, |file| unless_abandoned(file.flush()));
        flushed.into_iter().collect::<io::Result<()>>().map_err(|error| self.unflushed(error))?;
        let release = self.plan(logs, below);
        if release.unsynced.is_empty() || self.cancel(&release, below).map_err(|error| self.failed(error))? {
            return Ok(());
        }
        // Check again under the lock: a concurrent rotation may have released the entries.
        self.rotating(
            |rotation| {
                if self.plan(logs, below).unsynced.is_empty() { Ok(()) } else { self.rotate(rotation) }
            },
        )
    }

    /// Drops the write buffer and closes the files of a deleted log that cannot be released because the disk is full.
    /// Its entries stay in the journal.
    pub(crate) fn abandon(&self, log: &str) {
        self.buffers().abandon(log);
        let state = self.state.lock();
        state.previous.iter().chain(&state.current).for_each(|generation| generation.abandon(log));
    }

    fn plan(&self, logs: &[impl AsRef<str>], below: Offset) -> Release {
        let (current, previous) = {
            let state = self.state.lock();
            (state.current.clone(), state.previous.clone())
        };
        let find = |log: &str| {
            // Read the last entry before the files, so that the files of all entries up to that one are among those
            // that get synced.
            let last = current.as_ref().and_then(|current| current.last_entry(log));
            let mut covered = previous.iter().chain(&current).filter_map(|one| one.covered(log, below));
            let mut unsynced = covered.next()?;
            for more in covered {
                unsynced.is_new |= more.is_new;
                unsynced.files.extend(more.files);
            }
            Some(((Arc::clone(&unsynced.name), last), unsynced))
        };
        let (last_entries, unsynced) = logs.iter().filter_map(|log| find(log.as_ref())).unzip();
        Release { current, previous, unsynced, last_entries }
    }

    /// Syncs the logs and cancels their entries. Returns false if the journal has not taken all cancellations.
    fn cancel(&self, release: &Release, below: Offset) -> Result<bool, SyncError> {
        let Some(current) = &release.current else { return Ok(false) };
        self.refuse_if_failed()?;
        self.syncer.flush(&release.unsynced, Work::Foreground)?;
        self.syncer.sync(&release.unsynced, false)?;
        self.bounds.write_noted();
        chronik_types::mark!(ReleaseDuringJournalStep, release.previous.is_some());
        if chronik_types::planted!(SkipCancellation) {
            return Ok(true);
        }
        current.cancel(&release.last_entries, below, release.previous.as_deref())
    }
}
