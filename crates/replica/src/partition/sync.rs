//! Group commit for a partition's log, without timers: each sync covers everything appended before it began, and the
//! next one starts when it ends.

use std::sync::Arc;

use chronik_log::{LogBounds, SyncJob, Synced};
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::wait::Wait;
use chronik_types::{ErrorCode, Millis, Offset};
use parking_lot::MutexGuard;

use super::rounds::sync_in_rounds;
use super::{Partition, Role, State};
use crate::data_dir::DataDir;
use crate::sync_rounds::Owner;

/// A sync of more bytes than this is left to another thread, so that the connection can go on reading.
pub(super) const INLINE_SYNC_BYTES: u64 = 256 << 10;
/// While more logs than this wait for their files, a follower's sync does not: its fetcher would hold up the other
/// partitions of that leader.
const UNCREATED_AWAITED_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sync {
    Idle,
    Running,
    /// None is running, and none may begin, because the log is about to move.
    Held,
}

/// The result of trying to start a sync.
pub(super) enum SyncOutcome {
    /// A sync has begun, and the caller must run its job.
    Job {
        job: SyncJob,
        /// The number of bytes that the job covers.
        bytes: u64,
        /// Whether a request is waiting for the job.
        is_awaited: bool,
    },
    /// A sync is already running, but does not cover the latest appends.
    Later,
    Nothing,
}

impl Partition {
    /// Starts a sync if there is something to sync and none is running. Returns whether the caller should call again
    /// when it is next woken: a sync is running that does not cover everything.
    pub fn sync(self: &Arc<Self>, env: &Arc<dyn Env>) -> bool {
        self.start_sync(env, None)
    }

    /// Starts making the whole log durable and returns a wait for that, or `None` if it already is. With `inline`, a
    /// small sync finishes before this returns, unless another is running or the disk is degraded.
    pub fn make_durable(self: &Arc<Self>, env: &Arc<dyn Env>, inline: bool) -> Option<Arc<Wait>> {
        let wait = self.await_durable()?;
        let small = inline && self.state.lock().dirty_bytes <= INLINE_SYNC_BYTES;
        self.start_sync(env, Some(if small { Urgency::Inline } else { Urgency::Background }));
        Some(wait)
    }

    /// Returns a wait that completes when the log is durable up to its current end, or `None` if it already is.
    pub(super) fn await_durable(&self) -> Option<Arc<Wait>> {
        let mut state = self.state.lock();
        let log = state.log.as_ref()?;
        let end = log.end_offset();
        if log.durable_offset() >= end {
            return None;
        }
        let wait = Wait::new();
        state.waits.durable.push((end, Arc::clone(&wait)));
        Some(wait)
    }

    /// Syncs the log if only the leader's own disk holds back the high watermark, so that records acknowledged with
    /// acks=1 are visible to later requests, as in Kafka. Returns `None` if there is nothing to wait for.
    pub fn sync_acknowledged(self: &Arc<Self>, env: &Arc<dyn Env>) -> Option<Arc<Wait>> {
        let is_behind = {
            let state = self.state.lock();
            let Role::Leader(leading) = &state.role else { return None };
            let end = state.log.as_ref()?.end_offset();
            let held = leading.committed(end, state.settings.min_in_sync(leading.replicas()));
            held.is_some_and(|held| held > state.high_watermark)
        };
        if is_behind { self.make_durable(env, true) } else { None }
    }

    fn start_sync(self: &Arc<Self>, env: &Arc<dyn Env>, urgency: Option<Urgency>) -> bool {
        let mut state = self.state.lock();
        if state.sync != Sync::Idle {
            return state.dirty_bytes > 0;
        }
        let Some((job, bytes)) = state.begin_sync(env.now(), &self.dir()) else {
            state.fail_durability_waits();
            return false;
        };
        self.dir().syncs(bytes);
        let urgency = urgency.unwrap_or(if bytes <= INLINE_SYNC_BYTES && !state.waits.acks.is_empty() {
            Urgency::Inline
        } else {
            Urgency::Background
        });
        drop(state);
        let urgency = self.dir().limit(urgency);
        if job.is_journaled() || job.creates_files() || self.dir().file_rounds.is_crowded() {
            sync_in_rounds(&self.dir(), vec![(Arc::<Self>::clone(self), job)], urgency, env);
            return false;
        }
        let this = Arc::clone(self);
        let after = Arc::clone(env);
        env.block(urgency, Box::new(move || this.run_syncs(job, urgency, &after)));
        false
    }

    /// Runs a sync, and queues the next one in the background if more was appended meanwhile.
    fn run_syncs(self: Arc<Self>, job: SyncJob, urgency: Urgency, env: &Arc<dyn Env>) {
        let sync_lock = self.syncing.lock();
        let synced = self.dir().file_rounds.alone(|| job.run());
        let next = Partition::synced(&self, synced, urgency);
        drop(sync_lock);
        self.dir().keep_journal_ready(&**env);
        let Some(job) = next else { return };
        if job.is_journaled() {
            return sync_in_rounds(&self.dir.load_full(), vec![(self, job)], Urgency::Background, env);
        }
        // Queue the next sync behind other work, so that a continuously written partition does not monopolize a thread.
        let after = Arc::clone(env);
        env.block(Urgency::Background, Box::new(move || self.run_syncs(job, Urgency::Background, &after)));
    }

    /// Completes a sync and wakes its waiters. Returns the next job if one should run at once.
    fn synced(&self, synced: Synced, urgency: Urgency) -> Option<SyncJob> {
        self.metrics.syncs.inc();
        let mut state = self.state.lock();
        assert!(state.sync == Sync::Running, "only a running sync can end");
        let hold = state.rare.get_mut().and_then(|rare| rare.sync_hold.take());
        let hold = hold.inspect(|hold| hold.complete(ErrorCode::None));
        state.sync = if hold.is_some() { Sync::Held } else { Sync::Idle };
        let now = state.last_sync;
        if state.log.is_none() && state.rare.last_checkpoint.is_some() {
            // The log is being closed, and its own syncs may not see this failure.
            self.dir().failed(&synced.into_error(&self.dir().path)?);
            return None;
        }
        // A journal entry has the bounds too, so they can wait until the end of the round.
        let note = if synced.is_journaled() { LogBounds::note_in_memory } else { LogBounds::note };
        if let Err(error) = state.log.as_mut()?.finish_sync(synced) {
            self.dir().failed(&error);
            state.is_sync_owed = error.is_disk_full();
            state.fail(ErrorCode::KafkaStorageError);
            return None;
        }
        // Record the bounds before the data is reported as durable.
        self.note_bounds_by(&state, note);
        state.synced();
        let is_left_to_others =
            || urgency == Urgency::Inline && state.waits.durable.is_empty() && state.hand_over();
        if hold.is_some() || state.dirty_bytes == 0 || is_left_to_others() {
            return None;
        }
        let (next, bytes) = state.begin_sync(now, &self.dir())?;
        self.dir().syncs(bytes);
        Some(next)
    }

    /// Begins a sync whose job the caller runs; see [`Partition::synced`].
    pub(super) fn begin_sync(&self, now: Millis) -> SyncOutcome {
        let mut state = self.state.lock();
        if state.sync != Sync::Idle {
            return if state.dirty_bytes > 0 { SyncOutcome::Later } else { SyncOutcome::Nothing };
        }
        let Some((job, bytes)) = state.begin_sync(now, &self.dir()) else {
            state.fail_durability_waits();
            return SyncOutcome::Nothing;
        };
        self.dir().syncs(bytes);
        SyncOutcome::Job {
            job,
            bytes,
            is_awaited: !state.waits.acks.is_empty() || !state.waits.durable.is_empty(),
        }
    }

    /// Releases the journal's entries for the segments below `below` before they are changed, so that the log need not
    /// wait for that under the partition lock. Blocks.
    pub fn leave_journal(&self, below: Offset) {
        self.dir().with_journal(|journal| journal.release(&self.name.to_string(), below));
    }

    /// Returns when the log must be synced, or `None` if a sync would have nothing to do: `flush.ms` after the last
    /// sync began, or at once if a segment has rolled and is not synced yet (`UnifiedLog.roll` flushes too). Also at
    /// once if `flush.messages` asks for a sync: the setting may have been lowered after the last append.
    pub fn flush_deadline(&self) -> Option<Millis> {
        let state = self.state.lock();
        let log = state.log.as_ref()?;
        let is_overdue = state.dirty_bytes > 0 && state.wants_sync(log.end_offset());
        #[cfg(debug_assertions)]
        let is_overdue = is_overdue
            && state.settings.planted != Some(chronik_runtime::PlantedFault::WaitForUnscheduledSync);
        if state.is_sync_owed || is_overdue || log.has_unsynced_roll() {
            Some(Millis(i64::MIN))
        } else if state.dirty_bytes > 0 {
            Some(Millis(state.last_sync.0.saturating_add_unsigned(state.settings.topic.flush_ms)))
        } else {
            log.needs_sync().then_some(Millis(i64::MAX))
        }
    }
}

impl Owner for Partition {
    fn sync_lock(&self) -> MutexGuard<'_, ()> {
        self.syncing.lock()
    }

    fn is_follower(&self) -> bool {
        matches!(self.state.lock().role, Role::Follower(_))
    }

    fn synced(&self, synced: Synced) -> Option<SyncJob> {
        Partition::synced(self, synced, Urgency::Background)
    }
}

impl State {
    fn begin_sync(&mut self, now: Millis, dir: &DataDir) -> Option<(SyncJob, u64)> {
        assert!(self.sync == Sync::Idle, "a partition runs one sync at a time");
        let bytes = std::mem::take(&mut self.dirty_bytes);
        let mut job = self.log.as_mut()?.begin_sync()?;
        let is_follower = matches!(self.role, Role::Follower(_));
        if is_follower && job.creates_files() && dir.uncreated_count() > UNCREATED_AWAITED_MAX {
            job.skip_creation();
        }
        self.is_sync_owed = false;
        self.sync = Sync::Running;
        self.last_sync = now;
        Some((job, bytes))
    }

    /// Wakes the waiting produce requests, so that one of them runs the next sync on its own thread. Returns false if
    /// none would. Only a live request that waits for the current log end comes back to sync. Earlier requests have had
    /// their sync, and acks=1 or abandoned requests do not come back.
    fn hand_over(&self) -> bool {
        let end = self.log.as_ref().map(chronik_log::Log::end_offset);
        let last = self.waits.acks.back().filter(|(until, _)| Some(*until) == end);
        let is_there = last.is_some_and(|(_, wait)| wait.nudge());
        if is_there {
            for (_, wait) in &self.waits.acks {
                wait.nudge();
            }
        }
        is_there
    }

    /// Fails all durability waits. Called when no sync is running and none can start, because an earlier one failed.
    fn fail_durability_waits(&mut self) {
        for (_, wait) in self.waits.get_mut().into_iter().flat_map(|waits| waits.durable.drain(..)) {
            wait.complete(ErrorCode::KafkaStorageError);
        }
    }

    /// Advances the high watermark and completes the durability waits after a sync.
    pub(super) fn synced(&mut self) {
        self.advance();
        if self.waits.durable.is_empty() {
            return;
        }
        let Some(durable) = self.log.as_ref().map(chronik_log::Log::durable_offset) else { return };
        self.waits.durable.retain(|(until, wait)| {
            let waits = *until > durable;
            if !waits {
                wait.complete(ErrorCode::None);
            }
            waits
        });
    }

    /// Whether an append that ends at `until` is to be synced now (`flush.messages`).
    pub(super) fn wants_sync(&self, until: Offset) -> bool {
        let Some(log) = &self.log else { return false };
        let unsynced = until.0.saturating_sub(log.durable_offset().0);
        unsynced > 0 && unsynced.unsigned_abs() >= self.settings.topic.flush_messages
    }
}
