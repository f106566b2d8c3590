//! Broker liveness, as tracked by the active controller.
//!
//! A broker is fenced when its session times out ([`chronik_metadata::cluster::Sessions`]), or at once when its process is
//! known to be dead. The controller probes a broker's listener when the heartbeat connection closes, and probes all
//! unfenced brokers when it becomes active. A refused connection means that the process is dead.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use chronik_metadata::cluster::FenceBrokers;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::{Destination, Link, Task};
use chronik_types::{BrokerEpoch, NodeId, Offset};

use super::{Answer, Quorum, State};

/// The pause before probing again after a connection reset.
const PROBE_BACKOFF: Backoff = Backoff::from_millis(2, 200);

/// Whether an idle connection is reset before `timeout` completes.
async fn is_reset(mut link: Box<dyn Link>, mut timeout: Task) -> bool {
    poll_fn(|cx| match link.poll_receive(cx) {
        Poll::Ready(received) => Poll::Ready(received.is_err_and(|broken| broken.gone)),
        Poll::Pending => timeout.as_mut().poll(cx).map(|()| false),
    })
    .await
}

impl Quorum {
    /// Handles the closing of a broker's heartbeat connection by probing whether its process is still alive.
    pub fn detached(&self, id: NodeId, epoch: BrokerEpoch) {
        let mut state = self.state.lock();
        let Some(controlling) = &mut state.controlling else { return };
        if controlling.sessions.is_valid(id, epoch, self.millis()) {
            controlling.detached.insert((id, epoch));
            self.probe(&state, id, epoch);
        }
    }

    /// Connects to the broker's listener, and ends the broker's session if the connection is refused.
    pub(super) fn probe(&self, state: &State, id: NodeId, epoch: BrokerEpoch) {
        let Some(controlling) = &state.controlling else { return };
        let broker = controlling.state().broker(id).filter(|broker| broker.epoch == epoch && !broker.fenced);
        let listener = &state.controller_options.inter_broker_listener;
        let at = broker.and_then(|broker| {
            let endpoints = &broker.endpoints;
            endpoints.iter().find(|at| *at.name == **listener).or_else(|| endpoints.first()).cloned()
        });
        let Some(at) = at else { return };
        let env = Arc::clone(&self.env);
        let this = self.this.clone();
        let timeout = Duration::from_millis(state.controller_options.session_timeout_ms);
        self.tasks.spawn(async move {
            let mut backoff = PROBE_BACKOFF;
            let broken = loop {
                // An exiting process still accepts connections, and resets them when its sockets are closed.
                let link = match env.connect(&at.host, at.port, Destination::Port).await {
                    Err(broken) => break broken,
                    Ok(link) => link,
                };
                if !is_reset(link, env.sleep(timeout)).await {
                    return;
                }
                backoff.sleep(&*env).await;
                let in_doubt = |this: Arc<Quorum>| {
                    let state = this.state.lock();
                    state.controlling.as_ref().is_some_and(|controlling| controlling.may_be_dead(id, epoch))
                };
                if !this.upgrade().is_some_and(in_doubt) {
                    return;
                }
            };
            let Some(this) = this.upgrade().filter(|_| broken.gone) else { return };
            let mut state = this.state.lock();
            let Some(controlling) = &mut state.controlling else { return };
            // A broker that has sent a heartbeat meanwhile is alive, so fence this one only if it is still in doubt.
            if controlling.may_be_dead(id, epoch) && controlling.sessions.lost(id, epoch) {
                tracing::info!(broker = %id, %epoch, reason = %broken, "a broker's process is gone");
                this.fence_expired(&mut state);
                this.settle(state);
            }
        });
    }

    /// Fences the brokers whose sessions are over.
    pub(super) fn fence_expired(&self, state: &mut State) {
        if state.is_waiting_for_disk() {
            // The fencing record could not be written. The sessions stay expired, so this is retried later.
            return;
        }
        let now = self.millis();
        // The last step of an unfinished command leads here again.
        let Some(controlling) = state.controlling.as_ref().filter(|it| !it.leader.is_busy()) else { return };
        let brokers = controlling.sessions.expired(now);
        if brokers.is_empty() || controlling.is_settling(self.env.elapsed(), None) {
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
