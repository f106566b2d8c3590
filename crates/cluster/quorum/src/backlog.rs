//! The queue of commands that wait for the active controller, and the brokers that each command concerns.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_metadata::cluster::{Command, CommandReply, STEP_PARTITIONS};
use chronik_runtime::pending_reply::PendingReply;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId};
use uuid::Uuid;

/// The controller decides no further step of a command while more records than this are uncommitted.
const UNCOMMITTED_MAX: i64 = 8 * STEP_PARTITIONS as i64;

/// The slot in which a caller waits for the controller's reply.
pub(super) type Pending = PendingReply<CommandReply>;

/// The brokers that a command concerns, with the data needed to update their sessions once the command is decided.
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
    /// The command fences or unregisters these brokers.
    Leaving(Vec<NodeId>),
}

impl Subject {
    /// Returns the subject of `command`. For a heartbeat, `failure_timeout` is the timeout that the broker announced.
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
    /// The monotonic time at which the command is decided even if the leaders have not finished their handovers
    /// (`handover.rs`). `None` until the command first waits for a handover.
    pub(super) decide_by: Option<Duration>,
    /// Whether `decide_by` has been extended once, because the command came to need further handovers while it waited.
    pub(super) is_prolonged: bool,
    /// For steps of the balancer that have waited for a handover: the epochs of the brokers that were active before.
    pub(super) planned_with: Option<Vec<BrokerEpoch>>,
}

/// The commands that have not been fully decided yet.
#[derive(Default)]
pub(super) struct Backlog {
    /// The subject of the command in progress, which has further steps to decide.
    pub(super) unfinished: Option<Subject>,
    pub(super) waiting: VecDeque<Submitted>,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.unfinished.is_none() && self.waiting.is_empty()
    }

    /// Returns how many records may be uncommitted when the next step is decided. A controlled shutdown commits each
    /// step before it decides the next. The broker's partitions are unavailable only while the brokers disagree about
    /// their leader, and waiting for each commit keeps that period short.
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
