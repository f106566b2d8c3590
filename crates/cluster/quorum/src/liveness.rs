//! Broker liveness, as tracked by the active controller.
//!
//! A broker is fenced when its session times out ([`chronik_metadata::cluster::Sessions`]), or at once when its process is
//! known to be dead. The controller probes a broker's listener when the heartbeat connection closes, and probes all
//! unfenced brokers when it becomes active. A refused connection means that the process is dead.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use chronik_metadata::cluster::FenceBrokers;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::{Connecting, ConnectionError, Destination, Task};
use chronik_runtime::wait::unless;
use chronik_types::{BrokerEpoch, NodeId, Offset};

use super::{Answer, Quorum, State};

/// The pause between two probes.
const PROBE_BACKOFF: Backoff = Backoff::from_millis(2, 200);
/// How long a probe waits to be refused or reset. It grows, so that a distant host can answer too.
const PROBE_TIMEOUT: Backoff = Backoff::from_millis(100, 10_000);

/// Connects to a listener while its process `may_be_dead`, and returns the error if the connection is refused.
///
/// An exiting process still accepts connections, and resets them when its sockets are closed. A handshake that meets
/// the closing of the listener may get no reset at all, so silence does not show that the process is alive.
async fn refusal(
    mut connect: impl FnMut() -> Connecting,
    sleep: impl Fn(Duration) -> Task,
    may_be_dead: impl Fn() -> bool,
) -> Option<ConnectionError> {
    let mut backoff = PROBE_BACKOFF;
    let mut timeout = PROBE_TIMEOUT;
    loop {
        let connecting = connect();
        let probe = async {
            let mut link = connecting.await?;
            Ok::<_, ConnectionError>(poll_fn(|cx| link.poll_receive(cx)).await)
        };
        if let Some(Err(broken)) = unless(probe, sleep(timeout.fail())).await {
            return broken.gone.then_some(broken);
        }
        sleep(backoff.fail()).await;
        if !may_be_dead() {
            return None;
        }
    }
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
        self.tasks.spawn(async move {
            let in_doubt = |this: Arc<Quorum>| {
                let state = this.state.lock();
                state.controlling.as_ref().is_some_and(|controlling| {
                    controlling.sessions.is_valid(id, epoch, this.millis())
                        && controlling.may_be_dead(id, epoch)
                })
            };
            let refused = refusal(
                || env.connect(&at.host, at.port, Destination::Port),
                |duration| env.sleep(duration),
                || this.upgrade().is_some_and(in_doubt),
            );
            let Some((broken, this)) = refused.await.zip(this.upgrade()) else { return };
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

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::task::{Context, Poll};

    use bytes::Bytes;
    use chronik_runtime::env::{Link, Stage};
    use futures_util::FutureExt;

    use super::*;

    struct HalfOpen;

    impl Link for HalfOpen {
        fn send(&mut self, _: Bytes) {}

        fn poll_receive(&mut self, _: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
            Poll::Pending
        }
    }

    #[test]
    fn a_probe_without_an_answer_is_repeated_until_the_broker_is_heard() {
        for may_be_dead in [true, false] {
            let attempts: [Connecting; 3] = [
                Box::pin(pending()),
                Box::pin(ready(Ok(Box::new(HalfOpen) as Box<dyn Link>))),
                Box::pin(ready(Err(ConnectionError::gone(Stage::Connect, "refused")))),
            ];
            let mut attempts = attempts.into_iter();
            let refused = refusal(|| attempts.next().unwrap(), |_| Box::pin(ready(())), || may_be_dead);
            assert_eq!(refused.now_or_never().unwrap().is_some(), may_be_dead);
        }
    }
}
