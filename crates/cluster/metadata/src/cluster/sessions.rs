//! Broker sessions: the liveness that the active controller tracks from heartbeats, in memory only.
//!
//! Sessions are not in the metadata log. A new controller gives every unfenced broker a full session timeout to send a
//! heartbeat ([`Sessions::start`]). Every call that changes a session carries a broker epoch, so a late call for an old
//! registration cannot affect a newer one.
//!
//! The controller calls [`Sessions::heard`] for every accepted registration and heartbeat, and [`Sessions::lost`] when
//! a broker is known to be dead. It submits [`super::FenceBrokers`] for the brokers that [`Sessions::to_fence`]
//! returns, and then calls [`Sessions::forget`]. It also forgets a broker that was allowed to shut down, so that its
//! next process can register without waiting for the session to expire.
//!
//! Before a broker is fenced, a *roll call* waits for every other active broker to show that it is still alive. Brokers
//! that failed at the same time are then fenced together. Otherwise a dead broker could be given the first one's
//! partitions and be recorded as their last leader, and after the outage the other replicas would wait for a broker
//! that never led. The roll call only decides which brokers are fenced together, so the records are valid whatever its
//! timing.

use chronik_types::{BrokerEpoch, Millis, NodeId, Offset, SortedMap};

use super::ClusterState;

#[derive(Clone, Copy, Debug)]
struct Session {
    epoch: BrokerEpoch,
    heard: Millis,
    /// Whether the broker's process is known to be dead.
    lost: bool,
    /// Whether the broker has shown that it is alive since the roll call began.
    has_answered: bool,
    metadata_offset: Offset,
    /// The end offset of the metadata log when the broker entered controlled shutdown.
    shutdown_offset: Option<Offset>,
}

/// The brokers' sessions with this controller. Times are milliseconds on its monotonic clock, and are never
/// compared with wall-clock times.
#[derive(Clone, Debug)]
pub struct Sessions {
    timeout_ms: i64,
    brokers: SortedMap<NodeId, Session>,
    /// When the roll call that is in progress began.
    roll_call: Option<Millis>,
}

/// How long a roll call waits for brokers that do not answer.
#[derive(Clone, Copy)]
pub struct RollCallLimits<'a> {
    /// After this long, the expired brokers are fenced without those that have not answered.
    pub total_ms: i64,
    /// After how long a broker that has never sent this controller a heartbeat counts as dead.
    pub first_heartbeat_ms: &'a dyn Fn(NodeId, BrokerEpoch) -> i64,
}

impl Sessions {
    /// Creates a new controller's sessions: a fresh one for each unfenced broker. `timeout_ms` is
    /// `broker.session.timeout.ms`.
    pub fn start(state: &ClusterState, timeout_ms: i64, now: Millis) -> Self {
        let mut sessions = Sessions { timeout_ms, brokers: SortedMap::new(), roll_call: None };
        for broker in state.brokers().filter(|broker| !broker.fenced) {
            sessions.heard(broker.id, broker.epoch, Offset::NONE, now);
        }
        sessions
    }

    /// Renews a broker's session after a registration or a heartbeat, and records the metadata offset that it has
    /// applied.
    pub fn heard(&mut self, id: NodeId, epoch: BrokerEpoch, metadata_offset: Offset, now: Millis) {
        let fresh = Session {
            epoch,
            heard: now,
            lost: false,
            has_answered: true,
            metadata_offset,
            shutdown_offset: None,
        };
        let session = self.brokers.entry(id).or_insert(fresh);
        if epoch < session.epoch {
            return;
        }
        let shutdown_offset = if session.epoch == epoch { session.shutdown_offset } else { None };
        *session = Session { shutdown_offset, ..fresh };
    }

    /// Expires the session immediately because the broker's process is dead or has stopped responding. A later
    /// heartbeat revives the session. Returns whether anything changed.
    pub fn lost(&mut self, id: NodeId, epoch: BrokerEpoch) -> bool {
        let session = self.brokers.get_mut(&id).filter(|session| session.epoch == epoch && !session.lost);
        session.map(|session| session.lost = true).is_some()
    }

    /// Records that a broker is in controlled shutdown. `end` is the log end offset after the changes that its
    /// heartbeat caused. Only the first call has an effect.
    pub fn shutting_down(&mut self, id: NodeId, epoch: BrokerEpoch, end: Offset) {
        if let Some(session) = self.brokers.get_mut(&id).filter(|session| session.epoch == epoch) {
            session.shutdown_offset.get_or_insert(end);
        }
    }

    /// Removes the session of this broker epoch, after the broker was fenced or unregistered.
    pub fn forget(&mut self, id: NodeId, epoch: BrokerEpoch) {
        if self.brokers.get(&id).is_some_and(|session| session.epoch == epoch) {
            self.brokers.remove(&id);
        }
    }

    /// Whether the broker's liveness is still unknown: this controller has neither received a heartbeat from it nor
    /// found it dead.
    pub fn is_unheard(&self, id: NodeId, epoch: BrokerEpoch) -> bool {
        let session = self.brokers.get(&id).filter(|session| session.epoch == epoch);
        session.is_some_and(|session| session.metadata_offset == Offset::NONE && !session.lost)
    }

    /// Returns when the session of a broker began that has not sent this controller a heartbeat since.
    pub fn unheard_since(&self, id: NodeId) -> Option<Millis> {
        self.brokers.get(&id).filter(|it| it.metadata_offset == Offset::NONE).map(|session| session.heard)
    }

    /// Whether the broker has an unexpired session with this epoch.
    pub fn is_valid(&self, id: NodeId, epoch: BrokerEpoch, now: Millis) -> bool {
        self.brokers.get(&id).is_some_and(|session| session.epoch == epoch && !self.is_expired(session, now))
    }

    fn is_expired(&self, session: &Session, now: Millis) -> bool {
        session.lost || now.0 - session.heard.0 >= self.timeout_ms
    }

    /// Whether a roll call is in progress: expired brokers are not fenced until the others have shown that they are
    /// alive.
    pub fn is_calling_roll(&self) -> bool {
        self.roll_call.is_some()
    }

    /// Counts a sign of life other than a heartbeat as the broker's answer to the roll call. Such a sign has no broker
    /// epoch and could come from a new process, so it counts only if this session has had a recent heartbeat.
    pub fn answer_roll_call(&mut self, id: NodeId, now: Millis) {
        if let Some(session) = self.brokers.get_mut(&id) {
            session.has_answered |=
                session.metadata_offset != Offset::NONE && now.0 - session.heard.0 < self.timeout_ms / 3;
        }
    }

    /// Returns the brokers to fence now, which are those whose sessions have expired.
    ///
    /// Returns none while the roll call waits for an active Chronik broker that has neither answered nor expired. That
    /// wait ends with the `limits`, and at the latest a third of a session timeout after Kafka would have fenced the
    /// first broker. `own` is the controller's node id.
    pub fn to_fence(
        &mut self,
        state: &ClusterState,
        own: NodeId,
        limits: RollCallLimits<'_>,
        now: Millis,
    ) -> Vec<(NodeId, BrokerEpoch)> {
        let is_active = |id: NodeId| state.broker(id).is_some_and(|broker| broker.is_active());
        let expired = self.brokers.iter().filter(|(id, it)| self.is_expired(it, now) && is_active(**id));
        let limit = expired.map(|(_, session)| session.heard.0 + self.timeout_ms + self.timeout_ms / 3).min();
        let began = self.roll_call.take();
        if limit.is_none_or(|limit| now.0 >= limit) || chronik_types::planted!(SkipRollCall) {
            return self.expired(now);
        }
        if began.is_none() {
            self.brokers.values_mut().for_each(|session| session.has_answered = false);
        }
        self.answer_roll_call(own, now);
        let mut is_waiting = false;
        for (id, session) in &mut self.brokers {
            let is_asked = state.broker(*id).is_some_and(|broker| broker.is_active() && broker.is_chronik());
            if is_asked && !session.has_answered {
                let silence_ms = now.0 - session.heard.0;
                session.lost |= session.metadata_offset == Offset::NONE
                    && silence_ms >= (limits.first_heartbeat_ms)(*id, session.epoch);
                is_waiting |= !session.lost && silence_ms < self.timeout_ms;
            }
        }
        self.roll_call = Some(began.unwrap_or(now)).filter(|at| is_waiting && now.0 - at.0 < limits.total_ms);
        if self.is_calling_roll() { Vec::new() } else { self.expired(now) }
    }

    /// Returns the brokers whose sessions have timed out, or that are known to be dead.
    pub fn expired(&self, now: Millis) -> Vec<(NodeId, BrokerEpoch)> {
        let expired = self.brokers.iter().filter(|(_, session)| self.is_expired(session, now));
        expired.map(|(id, session)| (*id, session.epoch)).collect()
    }

    /// Returns when the next session will expire unless a heartbeat renews it. The time may be in the past.
    pub fn next_expiry(&self) -> Option<Millis> {
        let end = |session: &Session| {
            Millis(if session.lost { session.heard.0 } else { session.heard.0 + self.timeout_ms })
        };
        self.brokers.values().map(end).min()
    }

    /// Returns the metadata offset that a broker last reported: -1 before its first heartbeat, `None` if it has no
    /// session.
    pub fn metadata_offset(&self, id: NodeId) -> Option<Offset> {
        self.brokers.get(&id).map(|session| session.metadata_offset)
    }

    /// Whether every active broker has applied the metadata up to where `id` entered its controlled shutdown.
    pub fn shutdown_is_known(&self, id: NodeId, state: &ClusterState) -> bool {
        let Some(offset) = self.brokers.get(&id).and_then(|session| session.shutdown_offset) else {
            return false;
        };
        let is_active = |id: &NodeId| state.broker(*id).is_some_and(|broker| broker.is_active());
        let mut active = self.brokers.iter().filter(|(id, _)| is_active(id));
        active.all(|(_, session)| session.metadata_offset.next() >= offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_ends_when_its_broker_falls_silent() {
        let mut sessions = Sessions::start(&ClusterState::default(), 100, Millis(0));
        sessions.heard(NodeId(1), BrokerEpoch(5), Offset(5), Millis(0));
        sessions.heard(NodeId(2), BrokerEpoch(6), Offset(6), Millis(50));
        assert_eq!(sessions.next_expiry(), Some(Millis(100)));
        assert_eq!(sessions.expired(Millis(99)), []);
        assert_eq!(sessions.expired(Millis(100)), [(NodeId(1), BrokerEpoch(5))]);
        assert!(sessions.is_valid(NodeId(2), BrokerEpoch(6), Millis(100)));
        assert!(!sessions.is_valid(NodeId(2), BrokerEpoch(5), Millis(100)), "an older registration");
        sessions.forget(NodeId(1), BrokerEpoch(4));
        assert_eq!(sessions.next_expiry(), Some(Millis(100)), "another registration was meant");
        sessions.forget(NodeId(1), BrokerEpoch(5));
        assert_eq!(sessions.next_expiry(), Some(Millis(150)));
    }

    #[test]
    fn a_dead_process_has_no_session() {
        let mut sessions = Sessions::start(&ClusterState::default(), 100, Millis(0));
        sessions.heard(NodeId(1), BrokerEpoch(5), Offset(5), Millis(50));
        assert!(!sessions.lost(NodeId(1), BrokerEpoch(4)) && !sessions.lost(NodeId(2), BrokerEpoch(5)));
        assert!(sessions.lost(NodeId(1), BrokerEpoch(5)));
        assert!(!sessions.lost(NodeId(1), BrokerEpoch(5)), "nothing new");
        assert_eq!(sessions.next_expiry(), Some(Millis(50)));
        assert_eq!(sessions.expired(Millis(51)), [(NodeId(1), BrokerEpoch(5))]);
        assert!(!sessions.is_valid(NodeId(1), BrokerEpoch(5), Millis(51)), "another process may register");
        sessions.heard(NodeId(1), BrokerEpoch(5), Offset(6), Millis(60));
        assert_eq!(sessions.expired(Millis(61)), [], "it was not dead after all");
    }

    #[test]
    fn what_arrives_late_from_an_older_registration_changes_nothing() {
        let mut sessions = Sessions::start(&ClusterState::default(), 100, Millis(0));
        sessions.heard(NodeId(1), BrokerEpoch(9), Offset(9), Millis(50));
        sessions.heard(NodeId(1), BrokerEpoch(5), Offset(5), Millis(60));
        assert!(sessions.is_valid(NodeId(1), BrokerEpoch(9), Millis(60)));
        assert_eq!(sessions.metadata_offset(NodeId(1)), Some(Offset(9)));
        sessions.shutting_down(NodeId(1), BrokerEpoch(5), Offset(9));
        assert!(!sessions.shutdown_is_known(NodeId(1), &ClusterState::default()));
    }
}
