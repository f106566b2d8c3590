//! The commands that wait for the active controller, and the brokers that each is about.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_metadata::cluster::{Command, CommandReply, STEP_PARTITIONS};
use chronik_runtime::pending_reply::PendingReply;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId};
use uuid::Uuid;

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
    /// Set once it has waited for handovers: the elapsed time at which it is decided without them.
    pub(super) decide_by: Option<Duration>,
    /// Whether that time has been put off, for handovers that it did not need at first.
    pub(super) is_prolonged: bool,
}

/// The commands that are not decided to their end.
#[derive(Default)]
pub(super) struct Backlog {
    /// The subject of the command that has more steps.
    pub(super) unfinished: Option<Subject>,
    pub(super) waiting: VecDeque<Submitted>,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.unfinished.is_none() && self.waiting.is_empty()
    }

    /// How many records may be uncommitted when the next step is decided. A controlled shutdown takes one step at a
    /// time: its partitions are served until they move, and are not while the brokers disagree about the leader.
    pub(super) fn uncommitted_max(&self) -> i64 {
        match self.unfinished {
            Some(Subject::Heartbeat { want_shut_down: true, .. }) => 0,
            _ => UNCOMMITTED_MAX,
        }
    }

    pub(super) fn names(&self, broker: NodeId) -> bool {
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
