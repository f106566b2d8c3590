//! Broker liveness, as tracked by the active controller.
//!
//! A broker is fenced when its session times out ([`chronik_metadata::cluster::Sessions`]), or at once when its process is
//! known to be dead. That takes two signs at the same time: the broker has no connection for its heartbeats, and its
//! listener has closed (`listener_watch.rs`).

use std::time::Duration;

use chronik_metadata::cluster::{Broker, FenceBrokers, RegisterBroker};
use chronik_types::{BrokerEpoch, NodeId, Offset};

use super::control::ActiveController;
use super::listener_watch::{Listener, ListenerWatches};
use super::{Answer, Quorum, State};

/// For how long the closing of a listener counts as a sign of death. An election of the quorum fits into this time.
const CLOSED_MAX: Duration = Duration::from_secs(3);
/// The longest a new controller waits to learn which brokers are alive before it fences any, so that brokers that died
/// together are fenced together.
pub(super) const SETTLE: Duration = Duration::from_millis(100);
/// The same after an outage, in which no voter may have seen the brokers die. A living Chronik broker finds a new
/// controller within this time.
pub(super) const SETTLE_AFTER_OUTAGE: Duration = Duration::from_millis(1500);

/// Whether a registering process has a log directory or an address of the registered one, and so has taken its place.
/// Otherwise it may be a second process with the same node id.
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

    /// Whether this controller is new and has yet to hear from some unfenced broker other than `except`.
    pub(super) fn is_settling(
        &self,
        listeners: &ListenerWatches,
        now: Duration,
        except: Option<NodeId>,
    ) -> bool {
        let age = now.saturating_sub(self.since);
        let mut others = self.state().brokers().filter(|broker| !broker.fenced && Some(broker.id) != except);
        age < SETTLE_AFTER_OUTAGE
            && others.any(|broker| {
                self.sessions.is_unheard(broker.id, broker.epoch)
                    && (age < SETTLE || self.is_missing(listeners, broker))
            })
    }

    /// Whether a broker has not come back from an outage: others have restarted, and it is unheard and accepts no
    /// connection.
    fn is_missing(&self, listeners: &ListenerWatches, broker: &Broker) -> bool {
        self.has_seen_restart
            && broker.is_chronik()
            && self.sessions.is_unheard(broker.id, broker.epoch)
            && listeners.listener(broker.id, broker.epoch) != Listener::Unsuspected
    }

    /// Ends the sessions of the brokers whose processes are gone.
    pub(super) fn end_dead_sessions(&mut self, listeners: &ListenerWatches, now: Duration) {
        let is_dead = |broker: &Broker| {
            let id = broker.id;
            let epoch = broker.epoch;
            match listeners.listener(id, epoch) {
                Listener::Closed(at) if now < at + CLOSED_MAX => self.may_be_dead(id, epoch),
                _ => now >= self.since + SETTLE_AFTER_OUTAGE && self.is_missing(listeners, broker),
            }
        };
        let suspected = listeners.suspected().filter_map(|id| self.state().broker(id));
        let dead: Vec<_> = suspected.filter(|broker| is_dead(broker)).map(|it| (it.id, it.epoch)).collect();
        for (id, epoch) in dead {
            if self.sessions.lost(id, epoch) {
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

    /// Fences the brokers whose sessions are over.
    pub(super) fn fence_expired(&self, state: &mut State) {
        if let Some(controlling) = &mut state.controlling {
            controlling.end_dead_sessions(&state.listeners, self.env.elapsed());
        }
        if state.is_waiting_for_disk() {
            // The fencing record could not be written. The sessions stay expired, so this is retried later.
            return;
        }
        let now = self.millis();
        // The last step of an unfinished command leads here again.
        let Some(controlling) = state.controlling.as_ref().filter(|it| !it.leader.is_busy()) else { return };
        let brokers = controlling.sessions.expired(now);
        if brokers.is_empty() || controlling.is_settling(&state.listeners, self.env.elapsed(), None) {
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
    fn is_broker_failure(&self, state: &State, id: NodeId, epoch: BrokerEpoch) -> bool {
        let Some(controlling) = &state.controlling else { return false };
        let served =
            controlling.state().broker(id).is_some_and(|broker| broker.epoch == epoch && broker.is_active());
        let was_heard = controlling.sessions.metadata_offset(id).is_some_and(|offset| offset != Offset::NONE);
        let is_new = self.env.elapsed() < Duration::from_millis(state.controller_options.session_timeout_ms);
        // A failure during this node's own shutdown is expected: when all nodes stop at once, the last brokers cannot
        // complete a controlled shutdown.
        served && (was_heard || !is_new) && !state.is_leaving
    }
}
