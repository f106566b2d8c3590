//! Full-disk handling for the quorum: the node stalls and retries instead of halting.
//!
//! Log appends wait in `MemberState::unappended`, and leadership is handed to another voter. A new epoch, vote or
//! snapshot chunk that cannot be written waits at the head of `MemberState::actions` and blocks all later actions, so
//! no message that depends on it is sent before it is durable. To its peers the node just looks slow. Raft still
//! receives messages and so knows the leader, but its timer is not set again. Raft also gets no
//! [`chronik_raft::Event::Durable`], because a truncation may be queued, and the durable offset would then cover
//! records that raft has already discarded. A crash loses only state that no other node has seen.
//!
//! Invariant: a node that waits for disk space makes no controller decisions. A deposed leader gets `Resigned` before
//! the new epoch is written, and a new leader becomes active only after that write.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_log::LogError;
use chronik_raft::{Action, Event};

use super::{MemberState, Quorum};

/// The interval between write retries on a full disk.
pub(super) const RETRY: Duration = Duration::from_millis(100);

/// With this many actions queued, further inbound requests are not passed to raft and stay unanswered.
const WAITING_MAX: usize = 1000;

/// The state of full-disk handling.
#[derive(Default)]
pub(super) struct Room {
    /// Whether a write has found the disk full, and the warning has been logged.
    is_disk_full: bool,
    /// Whether a reserve file has been freed since writes last caught up.
    is_using_reserve: bool,
    /// Whether a retry is scheduled.
    pub(super) will_retry: bool,
}

impl Room {
    /// Drops queued timer actions if `coming` has a newer one, since only the last takes effect.
    pub(super) fn drop_superseded_timers(waiting: &mut VecDeque<Option<Action>>, coming: &[Action]) {
        if coming.iter().any(is_timer) {
            waiting.retain(|action| !action.as_ref().is_some_and(is_timer));
        }
    }
}

fn is_timer(action: &Action) -> bool {
    matches!(action, Action::SetTimer { .. } | Action::ClearTimer)
}

impl MemberState {
    /// Whether raft's actions are blocked on disk space or on a `quorum-state` write. False while an action is running.
    pub(super) fn is_blocked(&self) -> bool {
        self.actions.front().is_some_and(Option::is_some)
    }

    /// Whether any action or append is blocked on the disk.
    pub(super) fn is_waiting_for_disk(&self) -> bool {
        self.is_blocked() || !self.unappended.is_empty()
    }

    /// Whether a write has found the disk full, and has not succeeded since.
    pub(super) fn is_out_of_space(&self) -> bool {
        self.room.is_disk_full && self.is_waiting_for_disk()
    }

    /// Whether the action queue is short enough to pass another inbound request to raft.
    pub(super) fn accepts_requests(&self) -> bool {
        self.actions.len() < WAITING_MAX
    }
}

impl Quorum {
    /// Logs the full disk once and schedules a retry.
    pub(super) fn wait_for_space(&self, state: &mut MemberState, full: &LogError) {
        debug_assert!(state.is_waiting_for_disk(), "a write that found the disk full stays queued");
        if !std::mem::replace(&mut state.room.is_disk_full, true) {
            tracing::warn!(
                error = %full,
                "the metadata log is waiting for room on the disk: until then this node decides nothing and does not vote; reads continue"
            );
        }
        if !std::mem::replace(&mut state.room.will_retry, true) {
            self.later(RETRY, |this, state| this.try_again(state));
        }
    }

    /// Frees one reserve file and returns whether there was one. A leader that needs its reserve also hands over
    /// leadership, after the current write.
    pub(super) fn use_reserve(&self, state: &mut MemberState) -> bool {
        let is_released = state.store.reserve.release();
        if is_released && !std::mem::replace(&mut state.room.is_using_reserve, true) {
            tracing::warn!("the disk is full: the quorum uses its reserved space");
            self.later(Duration::ZERO, |this, state| this.hand_over(state));
        }
        is_released
    }

    fn try_again(&self, state: &mut MemberState) {
        assert!(state.room.will_retry, "one retry is scheduled at a time");
        state.room.will_retry = false;
        self.resume(state);
    }

    /// Retries the appends and actions that were blocked on the disk.
    pub(super) fn resume(&self, state: &mut MemberState) {
        self.append_pending(state);
        self.drain_actions(state);
        if state.is_waiting_for_disk() {
            return;
        }
        state.room.is_using_reserve = false;
        if std::mem::take(&mut state.room.is_disk_full) {
            tracing::info!("the metadata log has room again");
        }
        self.report_durable(state);
    }

    /// Tells raft the log's durable offset, unless queued actions may still change the log.
    pub(super) fn report_durable(&self, state: &mut MemberState) {
        if !state.is_blocked() {
            let end = state.log.durable_offset();
            self.step(state, Event::Durable { end });
        }
    }

    /// Resigns leadership if there is another voter, because a leader that cannot append stalls the cluster.
    pub(super) fn hand_over(&self, state: &mut MemberState) {
        let own = state.store.node_id();
        if state.raft.is_leader() && state.raft.voters().ids().any(|id| id != own) {
            let epoch = state.raft.epoch();
            self.step(state, Event::Resign { epoch });
        }
    }
}
