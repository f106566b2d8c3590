//! Executes the actions that [`chronik_raft::Raft`] returns, in order, under the quorum's lock.

use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_log::LogError;
use chronik_raft::{Action, Event, ResignReason};
use chronik_records::batch::Header;
use chronik_runtime::env::Blocking;
use chronik_types::Offset;
use chronik_types::permit::Permit;

use super::control::PendingLeadership;
use super::room::Room;
use super::{MemberState, Quorum, damage};

impl Quorum {
    /// Passes an event to raft, and carries out the resulting actions.
    pub(super) fn step(&self, state: &mut MemberState, event: Event) {
        let actions = state.raft.step(self.env.elapsed(), event);
        self.execute(state, actions);
    }

    /// Takes the lock, calls `step`, and starts any disk writes that result.
    pub(super) fn handle_event(&self, event: Event) {
        let mut state = self.lock();
        self.step(&mut state, event);
        self.settle(state);
    }

    /// Executes actions in raft's order, even if executing one makes raft return more. An action that waits for the
    /// disk blocks all later ones.
    pub(super) fn execute(&self, state: &mut MemberState, actions: Vec<Action>) {
        self.kraft_version.store(state.raft.kraft_version(), Ordering::Release);
        let is_first = state.actions.is_empty();
        if state.is_blocked() {
            Room::drop_superseded_timers(&mut state.actions, &actions);
        }
        state.actions.extend(actions.into_iter().map(Some));
        if is_first {
            self.drain_actions(state);
        }
    }

    pub(super) fn drain_actions(&self, state: &mut MemberState) {
        // The running action leaves a `None` at the front of the queue. The queue is then not empty, so `execute` only
        // queues the actions that this one causes.
        while let Some(action) = state.actions.front_mut().map(Option::take) {
            if let Some(action) = action {
                if matches!(action, Action::Persist { .. }) && !chronik_types::planted!(SkipPersist) {
                    // `settle` writes `quorum-state` outside the lock, so that a hung disk does not freeze the node.
                    state.actions[0] = Some(action);
                    return;
                }
                match self.write_snapshot_chunk(state, &action) {
                    Ok(()) => self.execute_one(state, action),
                    Err(_) if self.use_reserve(state) => {
                        state.actions[0] = Some(action);
                        continue;
                    }
                    Err(full) => {
                        state.actions[0] = Some(action);
                        return self.wait_for_space(state, &full);
                    }
                }
            }
            state.actions.pop_front();
        }
    }

    /// Returns a job that writes `quorum-state` and then resumes the queued actions, if the first queued action is
    /// `Persist`.
    pub(super) fn begin_persist(&self, state: &mut MemberState) -> Option<Blocking> {
        let Some(Some(Action::Persist { state: persisted, content })) = state.actions.front() else {
            return None;
        };
        if state.is_persisting || state.room.will_retry {
            return None;
        }
        let this = self.this.upgrade()?;
        let store = state.store.clone();
        let persisted = *persisted;
        let content = content.clone();
        assert!(persisted.epoch >= state.persisted.epoch, "the epoch in quorum-state never falls");
        state.is_persisting = true;
        Some(Box::new(move || {
            let written = store.write_quorum_state(&persisted, &content);
            let mut state = this.lock();
            assert!(state.is_persisting, "one job at a time writes quorum-state");
            state.is_persisting = false;
            match written {
                Ok(()) => {
                    assert!(
                        matches!(state.actions.front(), Some(Some(Action::Persist { .. }))),
                        "the write of quorum-state stays the first action until it is done"
                    );
                    state.persisted = persisted;
                    state.actions[0] = None;
                    this.resume(&mut state);
                }
                Err(full) if full.is_disk_full() => {
                    if !this.use_reserve(&mut state) {
                        this.wait_for_space(&mut state, &full);
                    }
                }
                Err(error) => return this.env.halt(&format!("quorum-state cannot be written: {error}")),
            }
            this.settle(state);
        }))
    }

    /// Writes the snapshot chunk of a `WriteSnapshot` action. Fails only for lack of disk space, file descriptors or
    /// memory, in which case the write can be retried. Any other error halts the node.
    fn write_snapshot_chunk(&self, state: &MemberState, action: &Action) -> Result<(), LogError> {
        let Action::WriteSnapshot { id, position, bytes } = action else { return Ok(()) };
        match state.store.write_chunk(*id, *position, bytes) {
            Err(error) if !error.is_disk_full() => {
                self.env.halt(&format!("a fetched snapshot cannot be written: {error}"));
                Ok(())
            }
            other => other,
        }
    }

    fn execute_one(&self, state: &mut MemberState, action: Action) {
        assert!(!state.is_persisting, "no action is carried out before the epoch and the vote are durable");
        match action {
            // Reached only with the planted bug `SkipPersist`. Otherwise the job from `begin_persist` carries out this
            // action.
            Action::Persist { .. } => {}
            Action::WriteSnapshot { id, position, bytes } => Self::decode_chunk(state, id, position, &bytes),
            Action::Append(batch) => self.append(state, batch),
            Action::Truncate { end } => self.truncate(state, end),
            Action::Send { id, to, request } => self.send(state, id, &to, request),
            Action::Respond { token, response } => self.respond(state, token, response),
            Action::SetTimer { at } => self.set_timer(state, at),
            Action::ClearTimer => state.timer.clear(),
            Action::Committed { high_watermark } => self.committed(state, high_watermark),
            Action::InstallSnapshot { id } => self.install(state, id),
            Action::LogRestored => match damage::caught_up(&state.store) {
                Ok(()) => {
                    tracing::info!(
                        "the metadata log again holds everything that is committed: this node votes"
                    );
                }
                // The marker file remains, so the node will catch up again after its next start.
                Err(error) => {
                    tracing::warn!(%error, "the metadata log is complete again, but this could not be recorded");
                }
            },
            Action::Suspect { peer, what } => {
                // A retried request gets the same invalid response: log it only once.
                if state.suspected.replace((peer, what)) != Some((peer, what)) {
                    tracing::warn!(?peer, what, "ignored an invalid raft message");
                }
            }
            role => self.change_role(state, role),
        }
    }

    fn change_role(&self, state: &mut MemberState, action: Action) {
        match action {
            Action::BecameLeader { epoch, start_offset } => {
                let raft_id = state.store.node_id();
                tracing::info!("became leader at term {epoch}, raft_id: {raft_id}, term: {epoch}");
                state.elected = Some(PendingLeadership { epoch, start_offset });
            }
            Action::Resigned { epoch, reason } => {
                if reason == ResignReason::LostQuorum {
                    tracing::warn!(
                        %epoch,
                        "resigned as controller: a majority of the voters does not answer, nothing in the cluster can change \
                         until one does"
                    );
                } else {
                    tracing::info!(%epoch, ?reason, "resigned as controller");
                }
                Self::deactivate_controller(state);
            }
            Action::BecameFollower { epoch, leader } => {
                // After a failed election a node may follow the same leader again: do not log that twice.
                let before = state.followed.replace((epoch, leader));
                if before != Some((epoch, leader)) {
                    tracing::info!(%epoch, %leader, "follows a leader");
                }
                if before.is_none() {
                    tracing::info!("Skipping metadata initialization - this node is a Raft follower");
                }
                if chronik_types::planted!(FollowersPropose) {
                    self.propose_as_follower(state, epoch, leader);
                }
            }
            Action::BecameUnattached { epoch } => tracing::debug!(%epoch, "no leader is known"),
            Action::BecameProspective { epoch } => tracing::debug!(%epoch, "starts a pre-vote"),
            Action::BecameCandidate { epoch } => tracing::debug!(%epoch, "starts an election"),
            _ => unreachable!("not a change of role"),
        }
        assert!(state.controlling.is_none(), "the active controller never outlives its leadership");
        self.leaders.notify();
    }

    /// Truncates the log to `end`, including batches that are still waiting for disk space.
    fn truncate(&self, state: &mut MemberState, end: Offset) {
        debug_assert!(end >= state.builder.end(), "metadata that was applied is never truncated");
        state.history.truncate(end);
        state.unappended.retain(|bytes| Header::parse(bytes).is_ok_and(|header| header.base_offset() < end));
        if let Err(error) = state.store.lower_log_bounds(&state.log, end) {
            return self.env.halt(&format!("metadata log cannot be truncated: {error}"));
        }
        match state.log.truncate_to(end, self.env.now(), &Permit::for_own_log()) {
            Ok(None) => {}
            Ok(Some(cut)) => {
                tracing::info!(from = %cut.from, to = %cut.to, "the metadata log was truncated where it diverged from the leader's");
            }
            Err(error) => self.env.halt(&format!("metadata log cannot be truncated: {error}")),
        }
    }

    pub(super) fn later(
        &self,
        after: Duration,
        work: impl FnOnce(&Quorum, &mut MemberState) + Send + 'static,
    ) {
        let this = self.this.clone();
        let sleep = self.env.sleep(after);
        self.tasks.spawn(async move {
            sleep.await;
            let Some(this) = this.upgrade() else { return };
            let mut state = this.lock();
            work(&this, &mut state);
            this.settle(state);
        });
    }
}
