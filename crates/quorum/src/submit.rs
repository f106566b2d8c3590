//! The way of a command through the active controller: decided, and proposed to raft.
//!
//! A broker event that changes many partitions takes several steps ([`chronik_state::leader`]). The quorum's lock is
//! released between them, so raft's requests are served. Other commands wait in order of arrival, except heartbeats
//! that change nothing: their brokers need the reply to keep serving.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_raft::Proposal;
use chronik_runtime::pending_reply::PendingReply;
use chronik_state::cluster::{Command, CommandReply, STEP_PARTITIONS};
use chronik_state::leader::Batch;
use chronik_state::records::Change;
use chronik_types::{BrokerEpoch, ErrorCode, Millis, NodeId, Offset};
use uuid::Uuid;

use super::control::ActiveController;
use super::{Quorum, State};
use crate::metadata_batch;

/// No further step is decided while more records than this are uncommitted.
const UNCOMMITTED_MAX: i64 = 8 * STEP_PARTITIONS as i64;

/// The slot in which a caller waits for the controller's reply.
pub(super) type Pending = PendingReply<CommandReply>;

/// The brokers that a command is about, with what their sessions need once it is decided.
pub(super) enum Subject {
    None,
    Registration {
        id: NodeId,
        incarnation: Uuid,
    },
    Heartbeat {
        id: NodeId,
        epoch: BrokerEpoch,
        want_shut_down: bool,
        failure_timeout: Option<Duration>,
    },
    /// These brokers are fenced or unregistered.
    Leaving(Vec<NodeId>),
}

impl Subject {
    /// `failure_timeout` is the one that a heartbeat announces.
    pub(super) fn of(command: &Command, failure_timeout: Option<Duration>) -> Subject {
        match command {
            Command::RegisterBroker(it) => Subject::Registration { id: it.id, incarnation: it.incarnation },
            Command::Heartbeat(it) => Subject::Heartbeat {
                id: it.id,
                epoch: it.epoch,
                want_shut_down: it.want_shut_down,
                failure_timeout,
            },
            Command::FenceBrokers(it) => Subject::Leaving(it.brokers.iter().map(|(id, _)| *id).collect()),
            Command::UnregisterBroker(it) => Subject::Leaving(vec![it.id]),
            _ => Subject::None,
        }
    }

    fn names(&self, broker: NodeId) -> bool {
        match self {
            Subject::None => false,
            Subject::Registration { id, .. } | Subject::Heartbeat { id, .. } => *id == broker,
            Subject::Leaving(ids) => ids.contains(&broker),
        }
    }
}

/// A command and its caller.
pub(super) struct Submitted {
    pub(super) command: Command,
    pub(super) subject: Subject,
    pub(super) pending: Arc<Pending>,
}

/// The commands that are not decided to their end.
#[derive(Default)]
pub(super) struct Backlog {
    /// The subject of the command that has more steps.
    unfinished: Option<Subject>,
    waiting: VecDeque<Submitted>,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.unfinished.is_none() && self.waiting.is_empty()
    }

    /// How many records may be uncommitted when the next step is decided. A controlled shutdown takes one step at a
    /// time: its partitions are served until they move, and are not while the brokers disagree about the leader.
    fn uncommitted_max(&self) -> i64 {
        match self.unfinished {
            Some(Subject::Heartbeat { want_shut_down: true, .. }) => 0,
            _ => UNCOMMITTED_MAX,
        }
    }

    fn names(&self, broker: NodeId) -> bool {
        let waiting = self.waiting.iter().map(|submitted| &submitted.subject);
        self.unfinished.iter().chain(waiting).any(|subject| subject.names(broker))
    }

    /// Refuses the waiting heartbeats of a broker whose session has ended. They would unfence a broker that has no
    /// session to expire.
    pub(super) fn refuse_heartbeats(&mut self, broker: NodeId) {
        self.refuse(
            ErrorCode::RequestTimedOut,
            |it| matches!(it, Subject::Heartbeat { id, .. } if *id == broker),
        );
    }

    /// Refuses the waiting commands that `is_refused` selects.
    pub(super) fn refuse(&mut self, code: ErrorCode, is_refused: impl Fn(&Subject) -> bool) {
        self.waiting.retain(|submitted| {
            let is_refused = is_refused(&submitted.subject);
            if is_refused {
                submitted.pending.refuse(code);
            }
            !is_refused
        });
    }
}

impl ActiveController {
    /// Fills in what a command needs to know about sessions.
    fn prepare(&self, command: &mut Command, now: Millis) {
        match command {
            Command::RegisterBroker(command) => {
                let id = command.id;
                // A session counts only if this controller has had a heartbeat on it. After a full cluster restart
                // every broker is a new incarnation and should not wait for its predecessor's session to expire.
                command.session_is_valid = self.state().broker(id).is_some_and(|known| {
                    self.sessions.is_valid(id, known.epoch, now) && !self.may_be_dead(id, known.epoch)
                });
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

impl State {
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
    pub(super) fn submit(&self, state: &mut State, mut submitted: Submitted) {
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
                if controlling.leader.submit_read(self.env.now(), command, pending) {
                    controlling.conclude(&submitted.subject, self.millis());
                    return Self::deliver(state);
                }
            }
            controlling.owe_reply(id, epoch, failure_timeout);
        }
        controlling.backlog.waiting.push_back(submitted);
    }

    /// Decides the first step of a command, ahead of those that wait.
    pub(super) fn decide(&self, state: &mut State, submitted: Submitted) {
        let Submitted { mut command, subject, pending } = submitted;
        let Some(controlling) = &mut state.controlling else {
            return pending.refuse(ErrorCode::NotController);
        };
        controlling.prepare(&mut command, self.millis());
        // Raft appends records of its own, such as voter changes, so the log end may have moved.
        controlling.leader.advance_end(state.raft.log_end());
        let batch = controlling.leader.submit(self.env.now(), command, pending);
        self.propose(state, subject, batch);
    }

    /// Decides the next step of the unfinished command, or else the first command that waits.
    pub(super) fn decide_more(&self, state: &mut State) {
        let Some(controlling) = &mut state.controlling else { return };
        if let Some(subject) = controlling.backlog.unfinished.take() {
            controlling.leader.advance_end(state.raft.log_end());
            let batch = controlling.leader.resume(self.env.now());
            self.propose(state, subject, batch);
        } else if let Some(submitted) = controlling.backlog.waiting.pop_front() {
            self.decide(state, submitted);
        }
        // Fencing does not wait behind other commands.
        self.fence_expired(state);
    }

    /// Appends the changes of a step.
    fn propose(&self, state: &mut State, subject: Subject, batch: Option<Batch<Change>>) {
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
