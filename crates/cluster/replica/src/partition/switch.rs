//! Switches a partition to the copy of its log in another log directory ([`crate::moves`]).
//!
//! A sync uses the journal and the file system of one log directory. So the partition's syncs are paused first, and the
//! directory changes only while no sync is running. The partition's role, its followers and its parked requests are not
//! affected.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_log::{FutureLog, MoveError};
use chronik_runtime::env::Env;
use chronik_runtime::wait::Wait;
use uuid::Uuid;

use super::Partition;
use super::sync::SyncStatus;
use crate::dirs::Dir;

/// The result of an attempt to switch.
pub(crate) enum Switch {
    /// The log is in the new directory. This is its former folder, if it had one.
    Done(Option<PathBuf>),
    /// The log has changed too much, or is busy.
    NotNow,
}

impl Partition {
    /// Whether the log is being copied to another directory. It is not compacted meanwhile, or the copy would have to
    /// start again.
    pub fn is_moving(&self) -> bool {
        self.state.lock().is_moving
    }

    /// Marks the beginning or the end of the copying.
    pub(crate) fn set_moving(&self, is_moving: bool) {
        let mut state = self.state.lock();
        state.is_moving = is_moving;
        if !is_moving && let Some(log) = state.log.as_mut() {
            log.avoid_journal(false);
        }
    }

    /// Lets no further sync begin until [`Partition::release_syncs`]. Returns a wait for the running one, if there is
    /// one.
    pub fn hold_syncs(&self) -> Option<Arc<Wait>> {
        let mut state = self.state.lock();
        if state.sync == SyncStatus::Running {
            return Some(Arc::clone(state.rare.sync_hold.get_or_insert_with(Wait::new)));
        }
        state.sync = SyncStatus::Held;
        None
    }

    /// Ends [`Partition::hold_syncs`], and syncs what was appended meanwhile.
    pub fn release_syncs(self: &Arc<Self>, env: &Arc<dyn Env>) {
        let mut state = self.state.lock();
        if state.sync == SyncStatus::Held {
            state.sync = SyncStatus::Idle;
        }
        drop(state);
        self.sync(env);
    }

    /// Makes `future` the partition's log, unless the log has left this `generation` or is busy. Blocks, under the
    /// partition's lock.
    pub(crate) fn switch(
        &self,
        future: &mut FutureLog,
        from: &Dir,
        to: &Dir,
        generation: u64,
        unique: Uuid,
    ) -> Result<Switch, MoveError> {
        let mut state = self.state.lock();
        let state = &mut *state;
        let is_quiet = state.sync == SyncStatus::Held && state.rare.truncating_to.is_none();
        let log =
            state.log.as_mut().filter(|log| log.generation() == generation && log.can_switch_to(future));
        to.data.prepare_for(&state.settings);
        let is_online = !from.data.is_offline() && !to.data.is_offline();
        let log = match log {
            Some(log) if is_quiet && is_online => log,
            _ => return Ok(Switch::NotNow),
        };
        assert!(self.is_in(&from.data), "a log has one move at a time");
        let caught_up = from.data.bounds.caught_up(self.topic_id, self.name.partition);
        let former = log.switch_to(future, &from.log_dir, &to.log_dir, unique)?;
        to.data.bounds.note_caught_up(self.topic_id, self.name.partition, caught_up);
        if let Err(error) = to.data.bounds.sync() {
            to.data.failed(&error);
        }
        self.dir.store(Arc::clone(&to.data));
        state.abandon_second_copy();
        state.dirty_bytes = 0;
        state.synced();
        Ok(Switch::Done(former))
    }
}
