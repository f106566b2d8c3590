//! Takes single logs out of the journal, at a cost that does not depend on how many other logs it covers.
//!
//! The logs' files are synced, and then a *cancellation* is committed for each: an entry that makes a replay skip the
//! log's earlier entries. If the journal cannot take one, or a log has added an entry meanwhile that it would cancel
//! too, the journal is emptied instead.

use std::io;
use std::sync::Arc;

use chronik_types::Offset;

use super::generation::{Covered, Generation};
use super::{Journal, SINGLY_MAX};
use crate::disk::{File, map_parallel, sync_all_in_parallel};
use crate::error::{LogError, SyncError};
use crate::segment::unless_abandoned;

/// The journal's generations at one moment, and what they cover of the logs to be released.
struct Release {
    current: Option<Arc<Generation>>,
    previous: Option<Arc<Generation>>,
    logs: Vec<Covered>,
    below: Offset,
}

impl Journal {
    /// Ensures that neither a replay nor a flush can write what the log has appended so far to its segments that start
    /// below `below`. Blocks if there are entries or a write buffer for them.
    ///
    /// Errors: as [`Journal::make_room`].
    pub fn release(&self, log: &str, below: Offset) -> Result<(), LogError> {
        self.release_all(&[log], below)
    }

    /// Like [`Journal::release`] for each log, with shared syncs.
    pub fn release_all(&self, logs: &[impl AsRef<str>], below: Offset) -> Result<(), LogError> {
        let buffers = logs.iter().filter_map(|log| self.buffers.of(log.as_ref(), below)).collect();
        let flushed = map_parallel(&**self.files.disk(), buffers, |file| unless_abandoned(file.flush()));
        flushed.into_iter().collect::<io::Result<()>>().map_err(|error| self.unflushed(error))?;
        let release = self.plan(logs, below);
        if release.logs.is_empty() || self.cancel(&release)? {
            return Ok(());
        }
        // Check again under the lock: a concurrent rotation may have released the entries.
        self.urgently(
            |rotation| if self.plan(logs, below).logs.is_empty() { Ok(()) } else { self.rotate(rotation) },
        )
    }

    fn plan(&self, logs: &[impl AsRef<str>], below: Offset) -> Release {
        let (current, previous) = {
            let state = self.state.lock();
            (state.current.clone(), state.previous.clone())
        };
        let covered = |log: &str| Covered::find(log, below, current.as_deref(), previous.as_deref());
        let logs = logs.iter().filter_map(|log| covered(log.as_ref())).collect();
        Release { current, previous, logs, below }
    }

    /// Syncs the logs and cancels their entries. Returns false if the journal has not taken all cancellations.
    fn cancel(&self, Release { current, previous, logs, below }: &Release) -> Result<bool, LogError> {
        let Some(current) = current else { return Ok(false) };
        {
            let _releasing = self.releasing.read();
            self.sync_covered(logs).map_err(|error| self.failed(error))?;
        }
        self.bounds.write_noted();
        current.cancel(logs, *below, previous.as_deref()).map_err(|error| self.failed(error))
    }

    fn sync_covered(&self, logs: &[Covered]) -> Result<(), SyncError> {
        self.refuse_if_failed()?;
        logs.iter().try_for_each(Covered::flush).map_err(SyncError::of_flush)?;
        let disk = &**self.files.disk();
        let dir = self.folder.parent().unwrap_or(&self.folder);
        let whole = self.whole_for_releases.as_deref().filter(|_| logs.len() > SINGLY_MAX);
        let synced = sync_all_in_parallel(disk, whole, logs, |log| log.sync(disk, dir), |error| error);
        synced.into_iter().collect::<io::Result<()>>()?;
        if logs.iter().any(|log| log.is_new) {
            disk.sync_dir(dir)?;
        }
        Ok(())
    }
}
