//! Watches a listener of each unfenced broker, to learn at once when the broker's process ends.
//!
//! A refused connection alone proves nothing: controllers need not be able to reach brokers, and an advertised address
//! may lead to a firewall or to another process. Every voter therefore keeps a connection to each broker open. A
//! listener counts as [`Listener::Closed`] only if the broker's host has just closed that connection gracefully, and
//! the next connection is refused. A reset does not count, since firewalls send those too. A listener without TLS must
//! also have confirmed the cluster id and the node id, if its ApiVersions supports that. `liveness.rs` decides whether
//! to fence the broker.

use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_config::SecurityProtocol;
use chronik_metadata::cluster::Broker;
use chronik_metadata::records::EndpointRecord;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::{ConnectionError, Destination, Env, Hangup, Link, Stage, Task};
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::run_until;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId, SortedMap};
use chronik_wire::client::{PeerVersions, api_versions_request, encode_request};
use chronik_wire::messages::ApiVersionsRequest;

use super::{MemberState, Quorum};

/// The backoff between two connection attempts. A healthy connection is replaced after the maximum pause, before the
/// broker would close it for not authenticating. Reconnecting also checks that new connections still get through.
const PAUSE: Backoff = Backoff::from_millis(2, 5000);
/// How long a connection may take to open. It grows, so that a distant host can answer too.
const OPENING_TIMEOUT: Backoff = Backoff::from_millis(100, 10_000);
/// A refused connection is attributed to the process's exit only if the previous connection closed at most this long
/// before.
const EXIT_MAX: Duration = Duration::from_secs(1);
/// The first version of ApiVersions whose request carries the expected cluster id and node id.
const IDENTIFYING_VERSION: i16 = 5;

/// The state of a broker's listener, as seen by this voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    /// The listener has accepted a connection, and has refused none since.
    Open,
    /// The listener has not been reached, or refuses connections for an unknown reason.
    Unsuspected,
    /// The listener closed a connection at this time, and refused the next one.
    Closed(Duration),
}

/// The brokers that this node watches.
#[derive(Default)]
pub(super) struct ListenerWatches(SortedMap<(NodeId, BrokerEpoch), Watch>);

struct Watch {
    listener: Listener,
    /// When the listener last closed. This outlasts [`Listener::Closed`], since the next process opens the same port.
    last_closed: Option<Duration>,
    tasks: Arc<Tasks>,
}

impl ListenerWatches {
    /// Returns the brokers whose listeners have closed, and when.
    pub(super) fn closed(&self) -> impl Iterator<Item = (NodeId, BrokerEpoch, Duration)> {
        self.0.iter().filter_map(|(&(id, epoch), watch)| match watch.listener {
            Listener::Closed(at) => Some((id, epoch, at)),
            Listener::Open | Listener::Unsuspected => None,
        })
    }

    /// Whether the broker's listener is [`Listener::Open`].
    pub(super) fn is_open(&self, id: NodeId, epoch: BrokerEpoch) -> bool {
        self.0.get(&(id, epoch)).is_some_and(|watch| watch.listener == Listener::Open)
    }

    /// Returns when the broker's listener last closed, even if it has been opened again.
    pub(super) fn last_closed(&self, id: NodeId, epoch: BrokerEpoch) -> Option<Duration> {
        self.0.get(&(id, epoch))?.last_closed
    }

    /// Records a broker's heartbeat. If it arrives well after the listener closed, the process is still alive, and the
    /// listener is no longer suspected.
    pub(super) fn heard(&mut self, id: NodeId, epoch: BrokerEpoch, now: Duration) {
        if let Some(watch) = self.0.get_mut(&(id, epoch))
            && matches!(watch.listener, Listener::Closed(at) if now > at + OPENING_TIMEOUT.pause())
        {
            watch.listener = Listener::Unsuspected;
        }
    }
}

impl Quorum {
    /// Starts and ends watches, so that a voter has one for each other unfenced broker of the current image.
    pub(super) fn watch_listeners(&self, state: &mut MemberState) {
        let image = self.image();
        let own = state.raft.key().id;
        let is_voter = state.raft.voters().iter().any(|voter| voter.key.id == own);
        let is_wanted = |broker: &Broker| is_voter && broker.id != own && !broker.fenced;
        state.listeners.0.retain(|(id, epoch), watch| {
            let stays = image.state.broker(*id).is_some_and(|it| it.epoch == *epoch && is_wanted(it));
            if !stays {
                watch.tasks.cancel();
            }
            stays
        });
        for broker in image.state.brokers().filter(|broker| is_wanted(broker)) {
            if !state.listeners.0.contains_key(&(broker.id, broker.epoch)) {
                let watch = self.start_watch(state, broker);
                state.listeners.0.insert((broker.id, broker.epoch), watch);
            }
        }
    }

    fn start_watch(&self, state: &MemberState, broker: &Broker) -> Watch {
        let options = &state.controller_options;
        let mut endpoints = broker.endpoints.clone();
        endpoints.sort_by_key(|endpoint| *endpoint.name != *options.inter_broker_listener);
        let id = broker.id;
        let epoch = broker.epoch;
        let cluster_id = Some(options.cluster.cluster_id.as_str().into());
        let question = ApiVersionsRequest { cluster_id, node_id: id, ..api_versions_request() };
        let env = Arc::clone(&self.env);
        let this = self.this.clone();
        let report = move |listener| {
            let Some(this) = this.upgrade() else { return };
            let mut state = this.lock();
            let Some(watch) = state.listeners.0.get_mut(&(id, epoch)) else { return };
            if let Listener::Closed(at) = listener {
                watch.last_closed = Some(at);
            }
            if std::mem::replace(&mut watch.listener, listener) != listener {
                this.fence_expired(&mut state);
                this.settle(state);
            }
        };
        let tasks = self.tasks.child();
        if !endpoints.is_empty() {
            tasks.spawn(async move {
                let open = |turn: usize| open(&*env, &endpoints[turn % endpoints.len()], &question);
                watch(open, |duration| env.sleep(duration), || env.elapsed(), report).await;
            });
        }
        Watch { listener: Listener::Unsuspected, last_closed: None, tasks }
    }
}

/// Connects to a listener, and checks with ApiVersions that it belongs to the expected broker. For a TLS listener the
/// check is skipped, because a controller may not have the certificates.
async fn open(
    env: &dyn Env,
    endpoint: &EndpointRecord,
    question: &ApiVersionsRequest,
) -> Result<Box<dyn Link>, ConnectionError> {
    let mut link = env.connect(&endpoint.host, endpoint.port, Destination::Port).await?;
    let tls = [SecurityProtocol::Ssl, SecurityProtocol::SaslSsl].map(SecurityProtocol::code);
    if tls.contains(&endpoint.security_protocol) {
        return Ok(link);
    }
    let request = encode_request(IDENTIFYING_VERSION, 0, "listener-watch", question);
    link.send(request.map_err(|error| ConnectionError::new(Stage::Parse, error))?);
    let frame = poll_fn(|cx| link.poll_receive(cx)).await?;
    match PeerVersions::decode(IDENTIFYING_VERSION, frame) {
        // Kafka before 4.4 does not support this version of ApiVersions, so its identity cannot be checked.
        Ok((ErrorCode::None | ErrorCode::UnsupportedVersion, _)) => Ok(link),
        _ => Err(ConnectionError::new(Stage::Parse, "another process listens at this address")),
    }
}

/// Keeps a connection to one of a broker's listeners open, and calls `report` with the listener's state. `open` gets a
/// number that selects the listener. Never returns.
///
/// An exiting process still accepts connections for a moment, and resets them when its sockets are closed. A TCP
/// handshake that coincides with the closing of the listener may get no reset at all. After a connection ends, new ones
/// are therefore opened in quick succession, whether they succeed or not.
async fn watch<Opening: Future<Output = Result<Box<dyn Link>, ConnectionError>>>(
    mut open: impl FnMut(usize) -> Opening,
    sleep: impl Fn(Duration) -> Task,
    now: impl Fn() -> Duration,
    mut report: impl FnMut(Listener),
) {
    let mut pause = PAUSE;
    let mut timeout = OPENING_TIMEOUT;
    let mut turn = 0;
    let mut held: Option<Box<dyn Link>> = None;
    let mut ended_at = None;
    let mut is_closed = false;
    loop {
        let exit_at = ended_at.filter(|at| now() < *at + EXIT_MAX);
        let opened = run_until(open(turn), sleep(timeout.fail())).await;
        let is_refused =
            matches!(&opened, Some(Err(error)) if error.hangup.is_some() && error.stage == Stage::Connect);
        let end = if let Some(Ok(link)) = opened {
            is_closed = false;
            timeout.reset();
            report(Listener::Open);
            let wait = if exit_at.is_some() { pause.fail() } else { PAUSE.after(u32::MAX) };
            let link = held.insert(link);
            let Some(end) = receive_within(&mut **link, sleep(wait)).await else { continue };
            held = None;
            Some(end)
        } else {
            if is_refused && !is_closed {
                is_closed = exit_at.is_some();
                report(exit_at.map_or(Listener::Unsuspected, Listener::Closed));
            }
            // The new connection failed. If the process has exited, the close of the old connection may still arrive.
            match held.take() {
                Some(mut link) => receive_within(&mut *link, sleep(OPENING_TIMEOUT.pause())).await,
                None => None,
            }
        };
        if !matches!(end, Some(Err(error)) if error.hangup == Some(Hangup::Closed)) {
            turn += usize::from(exit_at.is_none());
            sleep(pause.fail()).await;
            continue;
        }
        if ended_at.replace(now()).is_some_and(|before| now() < before + EXIT_MAX) {
            sleep(pause.fail()).await;
        } else {
            (pause, timeout) = (PAUSE, OPENING_TIMEOUT);
        }
    }
}

/// Returns a link's next frame or its end; `None` if `timeout` completes first.
async fn receive_within(link: &mut dyn Link, timeout: impl Future) -> Option<Result<Bytes, ConnectionError>> {
    let received = poll_fn(|cx| link.poll_receive(cx));
    run_until(received, timeout).await
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::task::{Context, Poll};

    use bytes::Bytes;
    use chronik_runtime::env::Connecting;
    use futures_util::FutureExt;

    use super::*;

    /// A connection that stays pending for the given number of polls, and then ends with the given hangup.
    struct EndsAfter(u32, Hangup);

    impl Link for EndsAfter {
        fn send(&mut self, _: Bytes) {}

        fn poll_receive(&mut self, _: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
            let Some(left) = self.0.checked_sub(1) else {
                return Poll::Ready(Err(ConnectionError::hung_up(Stage::Transfer, self.1, "ended")));
            };
            self.0 = left;
            Poll::Pending
        }
    }

    /// Whether the listener counts as closed after these attempts to connect.
    fn is_closed_after(attempts: &str) -> bool {
        let clock = Arc::new(AtomicU64::new(0));
        let sleep = |duration: Duration| -> Task {
            let clock = Arc::clone(&clock);
            Box::pin(async move {
                clock.fetch_add(duration.as_millis() as u64, Ordering::Relaxed);
            })
        };
        let link = |waits, hangup| -> Connecting {
            Box::pin(ready(Ok(Box::new(EndsAfter(waits, hangup)) as Box<dyn Link>)))
        };
        let failure = |error| -> Connecting { Box::pin(ready(Err(error))) };
        let mut attempts = attempts.split(' ');
        let is_over = std::cell::Cell::new(false);
        let open = |_| match attempts.next() {
            Some("ends") => link(0, Hangup::Closed),
            Some("is-reset") => link(0, Hangup::Reset),
            Some("is-reset-later") => link(1, Hangup::Reset),
            Some("ends-later") => link(1, Hangup::Closed),
            Some("stays") => link(u32::MAX, Hangup::Closed),
            Some("refused") => failure(ConnectionError::hung_up(Stage::Connect, Hangup::Reset, "refused")),
            Some("reset") => failure(ConnectionError::hung_up(Stage::Transfer, Hangup::Reset, "reset")),
            Some("stranger") => failure(ConnectionError::new(Stage::Parse, "another process")),
            silent => {
                is_over.set(silent.is_none());
                Box::pin(pending())
            }
        };
        let sleep = |duration| -> Task { if is_over.get() { Box::pin(pending()) } else { sleep(duration) } };
        let mut last = Listener::Unsuspected;
        let now = || Duration::from_millis(clock.load(Ordering::Relaxed));
        assert!(watch(open, sleep, now, |listener| last = listener).now_or_never().is_none());
        matches!(last, Listener::Closed(_))
    }

    #[test]
    fn a_process_has_ended_if_its_connection_ends_and_the_next_is_refused() {
        for attempts in [
            "ends refused",
            "ends refused refused",
            "ends reset ends refused",
            "ends is-reset refused",
            "ends silent stays refused",
            "ends-later refused refused",
            "refused stranger ends refused",
        ] {
            assert!(is_closed_after(attempts), "{attempts}");
        }
    }

    #[test]
    fn a_refusal_alone_proves_nothing() {
        for attempts in [
            "refused refused",
            "stranger refused",
            "is-reset refused",
            "is-reset-later refused refused",
            "stays refused refused",
            "ends reset reset",
            "ends refused stays",
            "ends silent silent silent silent refused",
        ] {
            assert!(!is_closed_after(attempts), "{attempts}");
        }
    }
}
