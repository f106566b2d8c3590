//! A second copy of a follower's log, which it fetches when it may have missed tombstones ([`super::initial_copy`]).
//!
//! Only the fetcher sees the copy. For everything else, such as an election, the replica's log is the old one, until
//! the copy has reached the leader's high watermark and replaced the old log. A copy that ends below that high
//! watermark is no substitute, even if it has passed the old log's end: it lacks the keys whose last records come
//! later.
//!
//! The leader treats the fetch offset as the replica's log end. So the end of a complete copy is not sent as a fetch
//! offset until the copy has replaced the log. A copy lasts for one leader epoch, in which the high watermark does not
//! fall.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_log::{AppendError, Log, LogError, WriteBack};
use chronik_runtime::wait::Wait;
use chronik_types::permit::Reason;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset};
use uuid::Uuid;

use super::sync::SyncStatus;
use super::{CopyError, Fetched, InitialCopy, Partition, PartitionState};
use crate::watch::PartitionEvent;

pub(super) struct SecondCopy {
    pub(super) log: Log,
    progress: InitialCopy,
    /// Makes the names of the copy's folders unique.
    unique: Uuid,
    /// Whether the copy has reached both the leader's high watermark and the old log's end.
    pub(super) is_whole: bool,
    /// Completed when the copy is dropped.
    ended: Arc<Wait>,
}

impl Drop for SecondCopy {
    fn drop(&mut self) {
        self.ended.complete(ErrorCode::None);
    }
}

/// The folder of a second copy. Once the wait `ended` has completed, the folder holds the abandoned copy or the
/// replaced log, and is to be removed.
pub struct CopyFolder {
    pub path: PathBuf,
    pub ended: Arc<Wait>,
}

impl Partition {
    /// Begins a second copy at the leader's log start, in place of any earlier one. `unique` is any fresh id.
    ///
    /// # Errors
    /// `Stale`; `NoRoom` if the disk cannot take the log a second time; the file system cannot be queried.
    pub fn begin_second_copy(
        &self,
        epoch: LeaderEpoch,
        fetched: &Fetched,
        unique: Uuid,
    ) -> Result<CopyFolder, CopyError> {
        let mut state = self.state.lock();
        state.abandon_second_copy();
        let old = state.following(epoch).and(state.log.as_ref()).ok_or(CopyError::Stale)?;
        if !old.has_room_for(old.size_bytes()).map_err(|error| self.copy_failed(error.into()))? {
            return Err(CopyError::NoRoom);
        }
        let log = old.begin_replacement(&self.name, fetched.log_start, unique);
        let folder = CopyFolder { path: log.dir().to_owned(), ended: Wait::new() };
        let progress = InitialCopy::begin(epoch, fetched.received);
        let ended = Arc::clone(&folder.ended);
        state.rare.second_copy = Some(Box::new(SecondCopy { log, progress, unique, is_whole: false, ended }));
        Ok(folder)
    }

    /// Gives up the second copy, so that the next fetch continues the old log. Returns whether there was one.
    pub fn abandon_second_copy(&self) -> bool {
        self.state.lock().abandon_second_copy()
    }

    /// Returns a job that writes the fetched batches back to the device: those of the second copy if there is one, and
    /// otherwise those of the log.
    pub fn begin_write_back(&self) -> Option<WriteBack> {
        let mut state = self.state.lock();
        let state = &mut *state;
        let copy = state.rare.get_mut().and_then(|rare| rare.second_copy.as_mut());
        copy.map(|copy| &mut copy.log).or(state.log.as_mut()).map(Log::begin_write_back)
    }

    /// Appends what was fetched to the second copy. On an error the copy is abandoned.
    pub(super) fn extend_second_copy(
        &self,
        state: &mut PartitionState,
        epoch: LeaderEpoch,
        fetched: &Fetched,
        now: Millis,
    ) -> Result<(), CopyError> {
        let mut copy = state.rare.second_copy.take().ok_or(CopyError::Stale)?;
        // If the leader has deleted every record of the old log, that log is not worth keeping. Abandon the copy, and
        // let the log start over in the usual way.
        let old = state.log.as_ref().filter(|old| old.end_offset() > fetched.log_start);
        let old = old.ok_or(CopyError::Stale)?;
        if copy.log.end_offset() != fetched.from {
            return Err(CopyError::Stale);
        }
        copy.progress = copy.progress.after(epoch, fetched.received, fetched.lag_max);
        let retention = Duration::from_millis(state.settings.topic.delete_retention_ms);
        if fetched.has_gap() && !copy.progress.is_consistent(retention) {
            return Err(CopyError::Compacted);
        }
        if let Some(records) = &fetched.records {
            let has_room = old.has_room_for(records.bytes().len() as u64);
            if !has_room.map_err(|error| self.copy_failed(error.into()))? {
                return Err(CopyError::NoRoom);
            }
            if copy.log.segment_count() == 0 && records.first_offset() < fetched.from {
                // The leader's log starts inside this batch.
                copy.log = old.begin_replacement(&self.name, records.first_offset(), copy.unique);
            }
            copy.log.append_as_follower(records, now).map_err(|error| self.copy_failed(error))?;
        }
        if copy.log.start_offset() < fetched.log_start {
            let permit = self.require(Reason::CopiedAgain, copy.log.start_offset()..fetched.log_start);
            copy.log.delete_records(fetched.log_start, &permit);
        }
        copy.is_whole = copy.log.end_offset() >= fetched.high_watermark.max(old.end_offset());
        state.rare.second_copy = Some(copy);
        Ok(())
    }

    fn copy_failed(&self, error: AppendError) -> CopyError {
        match &error {
            AppendError::Log(LogError::DiskFull { .. }) => return CopyError::NoRoom,
            AppendError::Log(fault) => self.dir().failed(fault),
            _ => {}
        }
        error.into()
    }

    /// Replaces the log with its whole second copy. Returns false if there is none any more, or the log is busy and
    /// this must be tried again. The log's start and the checkpoint files are to be written next. Blocks.
    ///
    /// # Errors
    /// As [`Log::finish_replacement`] and [`Log::replace_with`]. The copy is then abandoned.
    pub fn replace_log(&self, epoch: LeaderEpoch) -> Result<bool, LogError> {
        let dir = self.dir.load_full();
        let copy = self.state.lock().rare.second_copy.take_if(|copy| copy.is_whole);
        let Some(mut copy) = copy else { return Ok(false) };
        copy.log.finish_replacement()?;
        self.leave_journal(Offset(i64::MAX));
        let mut state = self.state.lock();
        let state = &mut *state;
        let is_current = state.following(epoch).is_some() && self.is_in(&dir) && !dir.is_offline();
        // Another fetcher may have taken over meanwhile, and continued the old log.
        let is_covered = |log: &&mut Log| is_current && log.end_offset() <= copy.log.end_offset();
        let Some(log) = state.log.as_mut().filter(is_covered) else { return Ok(false) };
        if state.sync != SyncStatus::Idle || state.rare.truncating_to.is_some() || !log.can_be_replaced() {
            state.rare.second_copy = Some(copy);
            return Ok(false);
        }
        let start = log.start_offset();
        let permit = self.require(Reason::CopiedAgain, start..log.end_offset());
        log.replace_with(&mut copy.log, &self.name, copy.unique, &permit)?;
        chronik_types::mark!(LogReplaced);
        if log.start_offset() > start {
            state.rare.durable_start.get_or_insert(start);
        }
        state.high_watermark = state.high_watermark.max(log.local_start_offset());
        state.dirty_bytes = 0;
        state.rare.initial_copy = Some(Box::new(copy.progress));
        self.note_bounds(state);
        state.synced();
        state.notify_watches(PartitionEvent::Changed);
        Ok(true)
    }
}

impl PartitionState {
    pub(super) fn abandon_second_copy(&mut self) -> bool {
        self.rare.get_mut().and_then(|rare| rare.second_copy.take()).is_some()
    }
}
