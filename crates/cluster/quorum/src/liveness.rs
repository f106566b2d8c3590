//! Broker liveness, as tracked by the active controller.
//!
//! A broker is fenced when its session times out ([`chronik_metadata::cluster::Sessions`]), or sooner if it falls
//! silent (`silence.rs`) or its process is known to be dead. A process counts as dead if two signs coincide: the broker
//! has no connection for its heartbeats, and its listener has closed (`listener_watch.rs`). Before it fences, the
//! controller holds a *roll call*, to learn whether other brokers have failed too. Live brokers answer it with their
//! next heartbeat or fetch of the metadata log.

use std::time::Duration;

use chronik_metadata::cluster::{Broker, FenceBrokers, RegisterBroker};
use chronik_raft::Event;
use chronik_types::{BrokerEpoch, NodeId, Offset};

use super::control::ActiveController;
use super::listener_watch::ListenerWatches;
use super::{Answer, MemberState, Quorum};

/// How long a closed listener counts as a sign that the process is dead. This is long enough for a quorum election.
const CLOSED_MAX: Duration = Duration::from_secs(3);
/// A live Chronik broker finds a new controller within this time, however short the failure timeout is.
const FIRST_HEARTBEAT_MAX: Duration = Duration::from_millis(1500);

/// Whether a registering process shares a log directory or an address with the registered process, and so replaces it.
/// Otherwise it may be a second live process with the same node id.
pub(super) fn succeeds(new: &RegisterBroker, known: &Broker) -> bool {
    let has_address =
        |host: &str, port| known.endpoints.iter().any(|at| *at.host == *host && at.port == port);
    new.log_dirs.iter().any(|dir| known.log_dirs.contains(dir))
        || new.endpoints.iter().any(|at| has_address(&at.host, at.port))
}

impl ActiveController {
    /// Whether a broker's process may be dead: its heartbeat connection closed, or this controller has never had a
    /// heartbeat from it.
    pub(super) fn may_be_dead(&self, id: NodeId, epoch: BrokerEpoch) -> bool {
        self.detached.contains(&(id, epoch)) || self.sessions.metadata_offset(id) == Some(Offset::NONE)
    }

    /// Ends the sessions of the brokers whose listeners have just closed, and that may be dead.
    fn end_dead_sessions(&mut self, listeners: &ListenerWatches, now: Duration) {
        for (id, epoch, at) in listeners.closed() {
            if now < at + CLOSED_MAX && self.may_be_dead(id, epoch) && self.sessions.lost(id, epoch) {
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
            controlling.detached.insert((id, epoch));
            self.later(Duration::ZERO, |this, state| this.fence_expired(state));
        }
    }

    /// Takes a node's fetch of the metadata log as its answer to a roll call.
    pub(super) fn note_fetch(&self, state: &mut MemberState, id: NodeId) {
        let Some(controlling) = state.controlling.as_mut().filter(|it| it.sessions.is_calling_roll()) else {
            return;
        };
        // If the broker's heartbeat connection has closed, the fetch may come from its next process, and proves
        // nothing.
        if !controlling.detached.iter().any(|(detached, _)| *detached == id) {
            controlling.sessions.answer_roll_call(id, self.millis());
            self.fence_expired(state);
        }
    }

    /// Fences the brokers whose sessions are over.
    pub(super) fn fence_expired(&self, state: &mut MemberState) {
        if let Some(controlling) = &mut state.controlling {
            controlling.end_dead_sessions(&state.listeners, self.env.elapsed());
        }
        if state.is_waiting_for_disk() {
            // The fencing record could not be written. The sessions stay expired, so this is retried later.
            return;
        }
        let now = self.millis();
        // Do not fence while a command has steps left. This function is called again after the last step.
        let Some(controlling) = state.controlling.as_mut().filter(|it| !it.leader.is_busy()) else { return };
        let ActiveController { sessions, leader, .. } = controlling;
        let first_heartbeat_ms =
            state.failure_timeout.map_or(i64::MAX, |it| it.max(FIRST_HEARTBEAT_MAX).as_millis() as i64);
        let was_calling = sessions.is_calling_roll();
        let brokers =
            sessions.to_fence(leader.machine().state(), state.raft.key().id, first_heartbeat_ms, now);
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
