//! Broker liveness, as tracked by the active controller.
//!
//! A broker is fenced when its session times out ([`chronik_metadata::cluster::Sessions`]), or sooner if it falls
//! silent (`silence.rs`) or its process is known to be dead. A process counts as dead if two signs coincide: the broker
//! has no connection for its heartbeats, and its listener has closed (`listener_watch.rs`). Before it fences, the
//! controller holds a *roll call*, to learn whether other brokers have failed too. Live brokers answer it with their
//! next heartbeat or fetch of the metadata log.

use std::time::Duration;

use chronik_metadata::cluster::{Broker, FenceBrokers, RegisterBroker, RollCallLimits};
use chronik_raft::Event;
use chronik_types::{BrokerEpoch, Millis, NodeId, Offset};

use super::control::ActiveController;
use super::listener_watch::ListenerWatches;
use super::{Answer, MemberState, Quorum};

/// How long a closed listener counts as a sign that the process is dead. This is long enough for a quorum election.
const CLOSED_MAX: Duration = Duration::from_secs(3);
/// A live Chronik broker finds a new controller within this time, however short the failure timeout is.
const FIRST_HEARTBEAT_MAX: Duration = Duration::from_millis(1500);
/// How long a broker that has paused may delay the fencing of one that has died.
const ROLL_CALL_MAX: Duration = Duration::from_secs(2);
/// How long a registered process has to send a heartbeat before a new one may take its place. This covers the request
/// timeout of a heartbeat to the former controller, and the interval of Kafka's heartbeats.
const PREDECESSOR_WAIT: Duration = Duration::from_secs(3);

/// Whether a registering process has one of the registered process's addresses.
fn shares_address(new: &RegisterBroker, known: &Broker) -> bool {
    new.endpoints
        .iter()
        .any(|new| known.endpoints.iter().any(|at| at.host == new.host && at.port == new.port))
}

impl ActiveController {
    /// Whether a broker's process may be dead: its heartbeat connection closed, or this controller has never had a
    /// heartbeat from it.
    pub(super) fn may_be_dead(&self, id: NodeId, epoch: BrokerEpoch) -> bool {
        self.missing_since(id, epoch).is_some()
    }

    /// Returns since when [`ActiveController::may_be_dead`] has been true.
    fn missing_since(&self, id: NodeId, epoch: BrokerEpoch) -> Option<Millis> {
        self.sessions.unheard_since(id).or_else(|| self.detached.get(&(id, epoch)).copied())
    }

    /// Ends the sessions of the brokers whose listeners have just closed, and that may be dead.
    fn end_dead_sessions(&mut self, listeners: &ListenerWatches, now: Duration, timeout: Duration) {
        // A voter that has paused can delay the quorum's election for as long as the failure timeout tolerates.
        let age_max = CLOSED_MAX.max(timeout);
        for (id, epoch, at) in listeners.closed() {
            if now < at + age_max && self.may_be_dead(id, epoch) && self.sessions.lost(id, epoch) {
                tracing::info!(broker = %id, %epoch, "a broker's process is gone");
            }
        }
    }
}

impl Quorum {
    /// Handles the closing of a broker's heartbeat connection.
    pub fn detached(&self, id: NodeId, epoch: BrokerEpoch) {
        let mut state = self.lock();
        let Some(controlling) = &mut state.controlling else { return };
        if controlling.sessions.is_valid(id, epoch, self.millis()) {
            controlling.detached.entry((id, epoch)).or_insert(self.millis());
            self.later(Duration::ZERO, |this, state| this.fence_expired(state));
        }
    }

    /// Ends the session of the process that `new` succeeds, once there is evidence that the process has ended.
    /// `is_own` says whether `new` is the process of this controller.
    pub(super) fn end_predecessor(&self, state: &mut MemberState, new: &RegisterBroker, is_own: bool) {
        let Some(controlling) = &mut state.controlling else { return };
        let Some(known) = controlling.state().broker(new.id) else { return };
        let has_address = shares_address(new, known);
        // Any other process may be a second one with the same node id, and waits for the session to expire.
        let may_succeed = has_address || new.log_dirs.iter().any(|dir| known.log_dirs.contains(dir));
        if known.incarnation == new.incarnation || !may_succeed {
            return;
        }
        let epoch = known.epoch;
        let Some(missing_since) = controlling.missing_since(new.id, epoch) else { return };
        // A copy of a running broker has the same directories, and may advertise the same address. So without a proof,
        // the registered process gets the time to show that it is alive. One proof is that the other voters have
        // reached this very process under the registered address.
        let holds_address = is_own && (has_address || state.raft.is_only_voter());
        let has_stopped_cleanly = new.previous_epoch == epoch;
        let closed_at = state.listeners.last_closed(new.id, epoch);
        if holds_address
            || has_stopped_cleanly
            || closed_at.is_some_and(|at| self.env.elapsed() < at + CLOSED_MAX)
            || self.millis().0 - missing_since.0 >= PREDECESSOR_WAIT.as_millis() as i64
        {
            controlling.sessions.lost(new.id, epoch);
        }
    }

    /// Takes a node's fetch of the metadata log as its answer to a roll call.
    pub(super) fn note_fetch(&self, state: &mut MemberState, id: NodeId) {
        let Some(controlling) = state.controlling.as_mut().filter(|it| it.sessions.is_calling_roll()) else {
            return;
        };
        // If the broker's heartbeat connection has closed, the fetch may come from its next process, and proves
        // nothing.
        if !controlling.detached.keys().any(|(detached, _)| *detached == id) {
            controlling.sessions.answer_roll_call(id, self.millis());
            self.fence_expired(state);
        }
    }

    /// Fences the brokers whose sessions are over.
    pub(super) fn fence_expired(&self, state: &mut MemberState) {
        if let Some(controlling) = &mut state.controlling {
            let timeout = state.failure_timeout.unwrap_or_default();
            controlling.end_dead_sessions(&state.listeners, self.env.elapsed(), timeout);
        }
        if state.is_waiting_for_disk() {
            // The fencing record could not be written. The sessions stay expired, so this is retried later.
            return;
        }
        let now = self.millis();
        // Do not fence while a command has steps left. This function is called again after the last step.
        let Some(controlling) = state.controlling.as_mut().filter(|it| !it.leader.is_busy()) else { return };
        let ActiveController { sessions, leader, .. } = controlling;
        let first_heartbeat_ms = |id, epoch| {
            let Some(timeout) = state.failure_timeout else { return i64::MAX };
            // A broker whose listener was open may only have paused, so it gets the whole timeout. After an outage,
            // the listeners of the brokers that are still down have never been open.
            let patience = if state.listeners.is_open(id, epoch) { timeout } else { Duration::ZERO };
            patience.max(FIRST_HEARTBEAT_MAX).as_millis() as i64
        };
        let limits = RollCallLimits {
            total_ms: state.failure_timeout.map_or(i64::MAX, |_| ROLL_CALL_MAX.as_millis() as i64),
            first_heartbeat_ms: &first_heartbeat_ms,
        };
        let was_calling = sessions.is_calling_roll();
        let brokers = sessions.to_fence(leader.machine().state(), state.raft.key().id, limits, now);
        if sessions.is_calling_roll() && !was_calling {
            self.step(state, Event::RollCall);
        }
        if brokers.is_empty() {
            return;
        }
        let losses: Vec<bool> =
            brokers.iter().map(|(id, epoch)| self.is_broker_failure(state, *id, *epoch)).collect();
        self.decide(state, Answer::to(FenceBrokers { brokers: brokers.clone() }, None).0);
        for ((id, epoch), is_broker_failure) in brokers.into_iter().zip(losses) {
            let Some(controlling) = &mut state.controlling else { return };
            controlling.sessions.forget(id, epoch);
            controlling.detached.remove(&(id, epoch));
            controlling.backlog.refuse_heartbeats(id);
            if is_broker_failure {
                tracing::warn!(broker = %id, %epoch, "a broker is lost, without a controlled shutdown: it is fenced");
            } else {
                tracing::info!(broker = %id, %epoch, "a broker's session has expired: it is fenced");
            }
        }
    }

    /// Whether an expired session means that an active broker failed. Right after a full cluster restart it does not: a
    /// broker that this controller never heard from may have stopped long ago.
    fn is_broker_failure(&self, state: &MemberState, id: NodeId, epoch: BrokerEpoch) -> bool {
        let Some(controlling) = &state.controlling else { return false };
        let served =
            controlling.state().broker(id).is_some_and(|broker| broker.epoch == epoch && broker.is_active());
        let was_heard = controlling.sessions.metadata_offset(id).is_some_and(|offset| offset != Offset::NONE);
        let is_new = self.millis().0 < state.controller_options.cluster.session_timeout_ms;
        // A failure during this node's own shutdown is expected: when all nodes stop at once, the last brokers cannot
        // complete a controlled shutdown.
        served && (was_heard || !is_new) && !state.is_leaving
    }
}
