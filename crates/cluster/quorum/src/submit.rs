//! Takes a command through the active controller: decides it, and proposes the resulting records to raft.
//!
//! A broker event that changes many partitions takes several steps ([`chronik_metadata::leader`]). The quorum's lock is
//! released between them, so raft's requests are served. Other commands wait in order of arrival, except heartbeats
//! that change nothing: their brokers need the reply to keep serving.

use std::sync::Arc;

use chronik_metadata::cluster::Command;
use chronik_metadata::leader::Batch;
use chronik_metadata::records::Change;
use chronik_raft::Proposal;
use chronik_types::{ErrorCode, Millis, Offset};

use super::backlog::{Subject, Submitted};
use super::control::ActiveController;
use super::{MemberState, Quorum};
use crate::metadata_batch;

impl ActiveController {
    /// Fills in the fields of `command` that depend on the broker sessions.
    fn prepare(&self, command: &mut Command, now: Millis) {
        match command {
            Command::RegisterBroker(command) => {
                let id = command.id;
                command.session_is_valid =
                    self.state().broker(id).is_some_and(|known| self.sessions.is_valid(id, known.epoch, now));
            }
            Command::Heartbeat(command) => {
                command.shutdown_is_known = self.sessions.shutdown_is_known(command.id, self.state());
            }
            _ => {}
        }
    }

    /// Updates the sessions after the last step of a command.
    fn conclude(&mut self, subject: &Subject, now: Millis) {
        let end = self.leader.end();
        match *subject {
            Subject::Registration { id, incarnation } => {
                let broker = self.state().broker(id).filter(|broker| broker.incarnation == incarnation);
                if let Some(epoch) = broker.map(|broker| broker.epoch) {
                    self.sessions.heard(id, epoch, Offset::NONE, now);
                    self.leader.machine_mut().note_heard(id, now, &[]);
                }
            }
            Subject::Heartbeat { id, epoch, want_shut_down, failure_timeout } => {
                let Some(broker) = self.state().broker(id).filter(|broker| broker.epoch == epoch) else {
                    return;
                };
                let leaves = broker.in_controlled_shutdown;
                let left = broker.fenced;
                self.silences.heard(id, epoch, failure_timeout, end);
                if want_shut_down && leaves {
                    self.sessions.shutting_down(id, epoch, end);
                }
                if want_shut_down && left {
                    // Controlled shutdown is complete, so the broker's exit is not a failure to detect.
                    self.sessions.forget(id, epoch);
                    self.backlog.refuse_heartbeats(id);
                }
            }
            Subject::None | Subject::Leaving(_) => {}
        }
    }
}

impl MemberState {
    /// Whether a step or a waiting command can be decided now.
    pub(super) fn can_decide_more(&self) -> bool {
        let has_room =
            |it: &ActiveController| it.leader.end().0 - self.builder.end().0 <= it.backlog.uncommitted_max();
        self.controlling
            .as_ref()
            .is_some_and(|controlling| !controlling.backlog.is_empty() && has_room(controlling))
            && !self.is_waiting_for_disk()
    }
}

impl Quorum {
    /// Decides a command, or queues it behind the unfinished ones.
    pub(super) fn submit(&self, state: &mut MemberState, mut submitted: Submitted) {
        if state.is_out_of_space() {
            return submitted.pending.refuse(ErrorCode::KafkaStorageError);
        }
        let Some(controlling) = &mut state.controlling else {
            return submitted.pending.refuse(ErrorCode::NotController);
        };
        if controlling.backlog.is_empty() {
            return self.decide(state, submitted);
        }
        if let Subject::Heartbeat { id, epoch, failure_timeout, .. } = submitted.subject {
            // A broker that is losing its leaderships must not be told that its session continues.
            if !controlling.backlog.names(id) {
                controlling.prepare(&mut submitted.command, self.millis());
                let command = submitted.command.clone();
                let pending = Arc::clone(&submitted.pending);
                if controlling.leader.submit_read(self.clocks.timestamp(&*self.env), command, pending) {
                    controlling.conclude(&submitted.subject, self.millis());
                    return Self::deliver(state);
                }
            }
            controlling.owe_reply(id, epoch, failure_timeout);
        }
        controlling.backlog.waiting.push_back(submitted);
    }

    /// Decides the first step of a command, ahead of those that wait.
    pub(super) fn decide(&self, state: &mut MemberState, submitted: Submitted) {
        let Some(controlling) = &mut state.controlling else {
            return submitted.pending.refuse(ErrorCode::NotController);
        };
        let Some(Submitted { mut command, subject, pending, .. }) = self.defer(controlling, submitted) else {
            return;
        };
        controlling.prepare(&mut command, self.millis());
        let steps = if let Command::Balance(steps) = &command { Some(steps.clone()) } else { None };
        // Raft appends records of its own, such as voter changes, so the log end may have moved.
        controlling.leader.advance_end(state.raft.log_end());
        controlling.leader.machine_mut().note_date(self.clocks.date(&*self.env));
        let batch = controlling.leader.submit(self.clocks.timestamp(&*self.env), command, pending);
        self.propose(state, subject, batch);
        if let Some(steps) = steps {
            self.conclude_balance(state, steps);
        }
    }

    /// Decides the next step of the unfinished command, or else the first command that waits.
    pub(super) fn decide_more(&self, state: &mut MemberState) {
        let Some(controlling) = &mut state.controlling else { return };
        if let Some(subject) = controlling.backlog.unfinished.take() {
            controlling.leader.advance_end(state.raft.log_end());
            let batch = controlling.leader.resume(self.clocks.timestamp(&*self.env));
            self.propose(state, subject, batch);
        } else if let Some(submitted) = controlling.backlog.waiting.pop_front() {
            self.decide(state, submitted);
        }
        // Fence expired brokers between commands, so that fencing does not wait for the whole queue.
        self.fence_expired(state);
    }

    /// Proposes the changes of one decided step to raft.
    fn propose(&self, state: &mut MemberState, subject: Subject, batch: Option<Batch<Change>>) {
        let controlling = state.controlling.as_mut().expect("only the active controller decides");
        if controlling.leader.is_busy() {
            if let Subject::Heartbeat { id, epoch, failure_timeout, .. } = subject {
                controlling.owe_reply(id, epoch, failure_timeout);
            }
            controlling.backlog.unfinished = Some(subject);
        } else {
            controlling.conclude(&subject, self.millis());
        }
        let Some(batch) = batch else { return Self::deliver(state) };
        controlling.balancer.observe(
            controlling.leader.machine().state(),
            &batch.changes,
            self.env.elapsed(),
        );
        let mut actions = Vec::new();
        let mut next = batch.base_offset;
        for part in metadata_batch::divided(self.env.now(), &batch.changes) {
            let record_count = part.len() as u32;
            let proposal = Proposal { record_count, batch: part.build() };
            let proposed = state.raft.propose(self.env.elapsed(), batch.epoch, proposal);
            let proposed = proposed.expect("the leader value is dropped with the leadership");
            assert_eq!(proposed.base_offset, next, "machine and log agree on where the next change goes");
            next = next.plus(i64::from(record_count));
            actions.extend(proposed.actions);
            if !state.raft.is_leader() {
                break;
            }
        }
        self.execute(state, actions);
    }
}
