//! Detects nodes that stop responding without dying, such as a stopped process or a frozen machine.
//!
//! A follower whose leader is silent for `chronik.failure.timeout.ms` starts a pre-vote, and the active controller
//! fences a broker that is silent for the timeout announced in its heartbeats. Kafka brokers announce none, so
//! `broker.session.timeout.ms` applies to them.
//!
//! Silence is measured by summing this node's own ticks rather than by subtracting clock readings, so that a node that
//! was itself paused does not blame the others.

use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_raft::{Event, ReplicaDescription, Role};
use chronik_runtime::health::tick_interval;
use chronik_types::{BrokerEpoch, NodeId, Offset, SortedMap};

use super::{MemberState, Quorum};

/// How long the quorum's leader has not answered this node.
#[derive(Clone, Copy)]
pub(super) struct LeaderSilence {
    pub(super) leader: NodeId,
    duration: Duration,
    /// The duration of silence at which raft next gets `LeaderSilent`.
    report_at: Duration,
}

/// The brokers that have announced a failure timeout to the active controller.
#[derive(Default)]
pub(super) struct BrokerSilences(SortedMap<NodeId, BrokerSilence>);

struct BrokerSilence {
    epoch: BrokerEpoch,
    timeout: Duration,
    duration: Duration,
    /// The offset that must be committed before the broker's last heartbeat is answered. Silence does not count until
    /// then, because the broker waits for that response.
    answered_at: Offset,
}

impl BrokerSilences {
    /// Records a broker's heartbeat and the failure timeout that it announces.
    pub(super) fn heard(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
        timeout: Option<Duration>,
        answered_at: Offset,
    ) {
        match timeout {
            Some(timeout) => drop(
                self.0.insert(id, BrokerSilence { epoch, timeout, duration: Duration::ZERO, answered_at }),
            ),
            None => drop(self.0.remove(&id)),
        }
    }
}

impl Quorum {
    /// Adds `step` to the silence of the leader, or of the brokers, and acts on it. To be called every
    /// [`tick_interval`].
    pub fn check_silence(&self, step: Duration, failure_timeout: Duration) {
        let mut state = self.lock();
        state.failure_timeout = Some(failure_timeout);
        if state.controlling.is_some() {
            Self::check_former_leader(&mut state, failure_timeout);
            self.check_brokers(&mut state, step);
        } else {
            self.check_leader(&mut state, step, failure_timeout);
        }
        self.settle(state);
    }

    fn check_leader(&self, state: &mut MemberState, step: Duration, timeout: Duration) {
        let (Some(leader), Role::Follower) = (state.raft.leader(), state.raft.role()) else { return };
        // No request is in flight, for example because this follower waits for its own disk, so the leader owes no
        // response.
        if self.sending.load(Ordering::Acquire) == 0 {
            return;
        }
        let known = state.leader_silence.filter(|silence| silence.leader == leader);
        let mut silence =
            known.unwrap_or(LeaderSilence { leader, duration: Duration::ZERO, report_at: timeout });
        silence.duration += step;
        // Report several times, so that an observer keeps asking the other voters until they know the new leader.
        let is_due = silence.duration >= silence.report_at && silence.duration < timeout * 2;
        if is_due {
            silence.report_at += tick_interval(timeout) * 2;
        }
        state.leader_silence = Some(silence);
        if is_due {
            self.step(state, Event::LeaderSilent);
        }
    }

    /// If the previous leader was replaced for being silent, its broker gets only two more ticks to send a heartbeat.
    fn check_former_leader(state: &mut MemberState, timeout: Duration) {
        let Some(LeaderSilence { leader, duration, .. }) = state.leader_silence.take() else { return };
        let Some(controlling) = &mut state.controlling else { return };
        let duration_max = timeout.saturating_sub(tick_interval(timeout) * 2);
        let epoch = controlling.state().broker(leader).map(|broker| broker.epoch);
        if let Some(epoch) =
            epoch.filter(|epoch| duration >= duration_max && controlling.sessions.is_unheard(leader, *epoch))
        {
            let silence = BrokerSilence { epoch, timeout, duration: duration_max, answered_at: Offset::ZERO };
            controlling.silences.0.insert(leader, silence);
        }
    }

    fn check_brokers(&self, state: &mut MemberState, step: Duration) {
        let own = state.raft.key().id;
        let committed = state.builder.end();
        let Some(controlling) = &mut state.controlling else { return };
        let mut silences = std::mem::take(&mut controlling.silences.0);
        let cluster = controlling.state();
        let is_active =
            |id, epoch| cluster.broker(id).is_some_and(|broker| broker.epoch == epoch && broker.is_active());
        silences.retain(|id, silence| *id != own && is_active(*id, silence.epoch));
        for silence in silences.values_mut().filter(|silence| silence.answered_at <= committed) {
            silence.duration += step;
        }
        // If several brokers all fall silent, this node is more likely at fault, unless one is known to be lost. Never
        // fence the last broker: nothing could replace it.
        let hears_others = silences.len() == 1
            || controlling.sessions.is_calling_roll()
            || silences.values().any(|silence| silence.duration * 2 < silence.timeout);
        let may_fence = hears_others && cluster.brokers().filter(|broker| broker.is_active()).count() > 1;
        for (&id, silence) in
            silences.iter().filter(|(_, silence)| may_fence && silence.duration >= silence.timeout)
        {
            if controlling.sessions.lost(id, silence.epoch) {
                tracing::info!(broker = %id, silence = ?silence.duration, "a broker has stopped sending heartbeats");
            }
        }
        controlling.silences.0 = silences;
        self.fence_expired(state);
    }

    /// On the quorum leader, returns the latest monotonic time since which a majority of the voters has fetched. None
    /// of those voters can have started counting the leader's silence before that time.
    pub fn last_majority_contact(&self) -> Option<Duration> {
        let quorum = self.describe()?;
        let now = self.env.elapsed();
        let contact = |voter: &ReplicaDescription| {
            if voter.key.id == quorum.leader { now } else { voter.last_fetch.unwrap_or_default() }
        };
        let mut contacts: Vec<Duration> = quorum.voters.iter().map(contact).collect();
        contacts.sort_unstable_by(|a, b| b.cmp(a));
        contacts.get(quorum.voter_set.majority() - 1).copied()
    }
}
