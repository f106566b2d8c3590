//! Requests to nodes, over one connection per address and purpose that is opened on first use and kept.
//!
//! Calls on a channel are pipelined and answered in order. So calls that may wait long at the peer (a forwarded
//! request) use a different channel from those that must be quick (a heartbeat). A connection starts with ApiVersions,
//! and every call is encoded at the newest version that both sides support. A call that times out closes its connection
//! and fails all calls on it, since the peer may be frozen and later calls would queue behind it. A *retired* link,
//! whose login is about to expire, is replaced between two calls, so that no call fails because of that.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_runtime::env::{Connecting, ConnectionError, Destination, Env, Link, Stage, Task};
use chronik_runtime::tasks::Tasks;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, SortedMap};
use chronik_wire::client::{
    NEGOTIATION_VERSION, PeerVersions, api_versions_request, correlation_id, decode_response, encode_request,
};
use chronik_wire::messages::{ApiVersionsRequest, RequestMessage};
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;

pub use crate::error::CallError;
use crate::suspects::{self, SuspectedBrokers};
use crate::{Address, Error};

/// The longest that connecting without a [`Connector`] may take, even if the first call's timeout is longer. The first
/// packets may have been lost while the peer restarted, and TCP retransmits at growing intervals, so a new attempt is
/// faster than waiting.
const OPENING_MAX: Duration = Duration::from_secs(5);

/// Connects to the nodes of a cluster, using the connector's own credentials. A node needs no connector for its own
/// cluster, which it reaches by [`Env::connect`].
pub trait Connector: Send + Sync + 'static {
    /// Opens a link, with TLS and a login if the cluster needs them. No wait for the peer takes longer than `timeout`.
    fn connect(&self, address: &Address, timeout: Duration) -> Connecting;
}

impl Connector for chronik_runtime::env::Dial {
    fn connect(&self, address: &Address, timeout: Duration) -> Connecting {
        self(&address.host, address.port, timeout)
    }
}

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// The quorum's own messages.
    Quorum,
    /// A broker's registration and heartbeats to the controller.
    Lifecycle,
    /// Requests that a broker sends to the controller for itself or its clients.
    Forwarding,
    /// A partition leader's ISR changes (AlterPartition).
    InSync,
    /// A broker's reports of its load.
    Load,
    /// A partition leader's requests to a transaction coordinator.
    Transactions,
    /// Transaction markers from a coordinator to the partition leaders.
    Markers,
    /// Requests to a share coordinator.
    ShareState,
    /// Pings that check whether a broker is alive.
    Liveness,
    /// A follower's fetches from a leader, by fetcher number.
    Replication(u32),
    /// A mirror's fetches from its source, by fetcher number.
    Mirroring(u32),
    /// The batches that a mirror forwards to its source, by connection number.
    Relay(u32),
    /// Appends and offset lookups of a topic client. The string names the component that uses the client.
    TopicRequests(&'static str),
    /// Fetches of a topic client. The string names the component that uses the client.
    TopicFetches(&'static str),
    /// A topic client's fetches from followers, which must not queue behind a fetch that waits for records at the
    /// leader.
    FollowerFetches(&'static str),
}

impl Purpose {
    /// Returns the kind of listener that the connection goes to, which determines its TLS and SASL settings.
    fn destination(self) -> Destination {
        match self {
            Purpose::Quorum | Purpose::Lifecycle | Purpose::Forwarding | Purpose::InSync | Purpose::Load => {
                Destination::Controller
            }
            Purpose::Transactions
            | Purpose::Markers
            | Purpose::ShareState
            | Purpose::Liveness
            | Purpose::Replication(_)
            | Purpose::Mirroring(_)
            | Purpose::Relay(_)
            | Purpose::TopicRequests(_)
            | Purpose::FollowerFetches(_)
            | Purpose::TopicFetches(_) => Destination::Broker,
        }
    }
}

/// An encoded request frame and the API version chosen for it.
pub struct Encoded {
    pub version: i16,
    pub frame: Bytes,
}

/// An answer: the version of the request, and the frame without its size.
#[derive(Clone, Debug)]
pub struct Answer {
    pub version: i16,
    pub frame: Bytes,
}

type Encode = Box<dyn FnOnce(&PeerVersions, i32) -> Result<Encoded, CallError> + Send>;

/// The host, port and purpose that identify a channel.
type Target = (Arc<str>, u16, Purpose);

/// All channels to one cluster.
pub struct Peers {
    shared: Arc<Shared>,
    channels: Mutex<SortedMap<Target, Arc<Channel>>>,
}

struct Shared {
    env: Arc<dyn Env>,
    tasks: Arc<Tasks>,
    client_id: Arc<str>,
    suspects: Arc<SuspectedBrokers>,
    connector: Option<Arc<dyn Connector>>,
}

impl Peers {
    /// Creates a node's channels to its own cluster. Each open connection runs as a task in `tasks`.
    pub fn new(
        env: Arc<dyn Env>,
        tasks: Arc<Tasks>,
        client_id: String,
        suspects: Arc<SuspectedBrokers>,
    ) -> Arc<Peers> {
        let shared = Shared { env, tasks, client_id: client_id.into(), suspects, connector: None };
        Arc::new(Peers { shared: Arc::new(shared), channels: Mutex::default() })
    }

    /// Like [`Peers::new`], for the cluster that `connector` reaches.
    pub fn foreign(
        env: Arc<dyn Env>,
        tasks: Arc<Tasks>,
        client_id: &str,
        connector: Arc<dyn Connector>,
    ) -> Arc<Peers> {
        let connector = Some(connector);
        let shared = Shared { env, tasks, client_id: client_id.into(), suspects: Arc::default(), connector };
        Arc::new(Peers { shared: Arc::new(shared), channels: Mutex::default() })
    }

    /// The channel to an address for a purpose.
    pub fn channel(&self, host: &Arc<str>, port: u16, purpose: Purpose) -> Arc<Channel> {
        let key = (Arc::clone(host), port, purpose);
        let mut channels = self.channels.lock();
        let channel = channels.entry(key).or_insert_with(|| {
            Arc::new(Channel {
                shared: Arc::clone(&self.shared),
                address: Address { host: host.to_string(), port },
                purpose,
                state: Mutex::default(),
                woken: AtomicWaker::new(),
            })
        });
        Arc::clone(channel)
    }

    pub(crate) fn env(&self) -> &dyn Env {
        &*self.shared.env
    }
}

/// A connection to one address; the first call after a loss opens it again.
pub struct Channel {
    shared: Arc<Shared>,
    address: Address,
    purpose: Purpose,
    state: Mutex<ChannelState>,
    woken: AtomicWaker,
}

#[derive(Default)]
struct ChannelState {
    calls: VecDeque<Call>,
    is_running: bool,
    /// The API versions that the peer offered on the latest connection.
    versions: Option<Arc<PeerVersions>>,
}

struct Call {
    encode: Encode,
    timeout: Duration,
    /// Whether the call expects a response. If not, it is complete once its frame, which may be empty, is handed to the
    /// link.
    is_answered: bool,
    slot: Arc<Slot>,
}

#[derive(Default)]
struct Slot {
    result: Mutex<Option<Result<Answer, CallError>>>,
    waker: AtomicWaker,
}

impl Slot {
    fn fill(&self, result: Result<Answer, CallError>) {
        *self.result.lock() = Some(result);
        self.waker.wake();
    }
}

/// A future for the response to a call. Dropping it discards the response but does not cancel the call.
pub struct PendingCall {
    slot: Arc<Slot>,
}

impl Future for PendingCall {
    type Output = Result<Answer, CallError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.slot.waker.register(cx.waker());
        self.slot.result.lock().take().map_or(Poll::Pending, Poll::Ready)
    }
}

impl Channel {
    /// Queues a request. `encode` builds its frame from the peer's API versions and the correlation id.
    pub fn call(
        self: &Arc<Self>,
        timeout: Duration,
        encode: impl FnOnce(&PeerVersions, i32) -> Result<Encoded, CallError> + Send + 'static,
    ) -> PendingCall {
        self.queue(Box::new(encode), timeout, true)
    }

    /// Sends the request that `make` builds for the negotiated version. The request is queued at once, not when the
    /// future is first polled.
    ///
    /// # Errors
    /// No response arrives, or it cannot be decoded.
    pub fn ask<R, F>(
        self: &Arc<Self>,
        timeout: Duration,
        make: F,
    ) -> impl Future<Output = Result<R::Response, CallError>> + Send + use<R, F>
    where
        F: FnOnce(i16) -> R + Send + 'static,
        R: RequestMessage,
    {
        self.ask_up_to(i16::MAX, timeout, make)
    }

    /// Like [`Channel::ask`], in a version up to `version_max`.
    ///
    /// # Errors
    /// As [`Channel::ask`].
    pub fn ask_up_to<R, F>(
        self: &Arc<Self>,
        version_max: i16,
        timeout: Duration,
        make: F,
    ) -> impl Future<Output = Result<R::Response, CallError>> + Send + use<R, F>
    where
        F: FnOnce(i16) -> R + Send + 'static,
        R: RequestMessage,
    {
        decoded::<R>(self.queue(self.encoder(version_max, make), timeout, true))
    }

    /// Like [`Channel::ask`], for a request that fits all versions up to `version_max`. Errors include the address.
    ///
    /// # Errors
    /// No response arrived, or it cannot be decoded. Error codes inside a response are left to the caller.
    pub fn request<R: RequestMessage + Send + 'static>(
        self: &Arc<Self>,
        version_max: i16,
        timeout: Duration,
        request: R,
    ) -> impl Future<Output = Result<R::Response, Error>> + Send + use<R> {
        let response = decoded::<R>(self.queue(self.encoder(version_max, |_| request), timeout, true));
        let this = Arc::clone(self);
        async move { response.await.map_err(|error| this.failed(error)) }
    }

    /// Sends a request that gets no response, and waits until the peer has read it. Returns false if the connection is
    /// lost first, which is how a broker refuses such a request.
    ///
    /// # Errors
    /// The request was not sent, or the peer does not read it in time.
    pub fn post<R: RequestMessage + Send + 'static>(
        self: &Arc<Self>,
        version_max: i16,
        timeout: Duration,
        request: R,
    ) -> BoxFuture<'static, Result<bool, Error>> {
        let sent = self.queue(self.encoder(version_max, |_| request), timeout, false);
        // A peer reads requests in order, so the response to this one shows that the first has arrived.
        let read = self.request(NEGOTIATION_VERSION, timeout, api_versions_request());
        let this = Arc::clone(self);
        Box::pin(async move {
            sent.await.map_err(|error| this.failed(error))?;
            match read.await {
                Err(error @ Error::Call { error: CallError::TimedOut(_), .. }) => Err(error),
                read => Ok(read.is_ok()),
            }
        })
    }

    /// Sends a request that the caller has encoded. The correlation id in its frame is overwritten.
    pub fn send_encoded(
        self: &Arc<Self>,
        timeout: Duration,
        Encoded { version, frame }: Encoded,
    ) -> PendingCall {
        /// The correlation id follows the size, the API key and the version.
        const CORRELATION_ID: std::ops::Range<usize> = 8..12;
        self.call(timeout, move |_, correlation_id| {
            let mut frame = BytesMut::from(frame);
            frame[CORRELATION_ID].copy_from_slice(&correlation_id.to_be_bytes());
            Ok(Encoded { version, frame: frame.freeze() })
        })
    }

    /// Opens the connection, unless it is open.
    ///
    /// # Errors
    /// Connecting, the login or ApiVersions fails.
    pub async fn connect(self: &Arc<Self>, timeout: Duration) -> Result<(), Error> {
        let nothing = Box::new(|_: &PeerVersions, _| Ok(Encoded { version: 0, frame: Bytes::new() }));
        self.queue(nothing, timeout, false).await.map(drop).map_err(|error| self.failed(error))
    }

    /// Whether the connection is open, or being opened.
    pub fn is_open(&self) -> bool {
        self.state.lock().is_running
    }

    /// Returns the API versions that the peer offered on the latest connection, or `None` before the first.
    pub fn versions(&self) -> Option<Arc<PeerVersions>> {
        self.state.lock().versions.clone()
    }

    /// Returns the client id sent in request headers.
    pub fn client_id(&self) -> &Arc<str> {
        &self.shared.client_id
    }

    /// Adds the peer's address to the error of a call.
    pub fn failed(&self, error: CallError) -> Error {
        Error::Call { address: self.address.clone(), error }
    }

    fn encoder<R: RequestMessage>(
        &self,
        version_max: i16,
        make: impl FnOnce(i16) -> R + Send + 'static,
    ) -> Encode {
        let client_id = Arc::clone(self.client_id());
        Box::new(move |peer, correlation_id| {
            let version = peer.choose(R::KEY, (R::VERSIONS.min, R::VERSIONS.max.min(version_max)));
            let version = version.ok_or(CallError::Unsupported { api: R::KEY })?;
            Ok(Encoded {
                version,
                frame: encode_request(version, correlation_id, &client_id, &make(version))?,
            })
        })
    }

    fn queue(self: &Arc<Self>, encode: Encode, timeout: Duration, is_answered: bool) -> PendingCall {
        let slot = Arc::<Slot>::default();
        let mut state = self.state.lock();
        state.calls.push_back(Call { encode, timeout, is_answered, slot: Arc::clone(&slot) });
        let is_running = std::mem::replace(&mut state.is_running, true);
        drop(state);
        if is_running {
            self.woken.wake();
        } else {
            self.shared.tasks.spawn(Arc::clone(self).run());
        }
        PendingCall { slot }
    }

    /// Whether this is a replication or liveness channel, on which a refused connection makes the broker suspect.
    fn leads_to_broker(&self) -> bool {
        self.is_replication() || self.purpose == Purpose::Liveness
    }

    /// Whether this is a replication channel. It is in constant use, so a peer that closes it has probably died.
    fn is_replication(&self) -> bool {
        matches!(self.purpose, Purpose::Replication(_))
    }

    fn suspect(&self) -> suspects::Address {
        (self.address.host.as_str().into(), self.address.port)
    }

    /// Connects, and serves calls until the connection fails or a call times out; then all waiting calls fail.
    async fn run(self: Arc<Self>) {
        let Shared { env, suspects, .. } = &*self.shared;
        let (error, in_flight) = loop {
            let timeout = self.state.lock().calls.front().map_or(Duration::ZERO, |call| call.timeout);
            let (link, versions) = match self.open(timeout).await {
                Ok(opened) => opened,
                Err(error) => {
                    if self.leads_to_broker() && error.is_gone() {
                        suspects.missed(self.suspect(), env.elapsed());
                    }
                    break (error, VecDeque::new());
                }
            };
            suspects.heard(&self.suspect());
            let versions = Arc::new(versions);
            self.state.lock().versions = Some(Arc::clone(&versions));
            let mut open = Open { channel: &self, link, versions, next: 1, in_flight: VecDeque::new() };
            if let Err(error) = open.serve().await {
                if self.is_replication() && error.is_gone() {
                    suspects.lost(self.suspect(), env.elapsed());
                }
                break (error, open.in_flight);
            }
        };
        let mut state = self.state.lock();
        state.is_running = false;
        let waiting = std::mem::take(&mut state.calls);
        drop(state);
        let slots = in_flight.into_iter().map(|sent| sent.slot);
        for slot in slots.chain(waiting.into_iter().map(|call| call.slot)) {
            slot.fill(Err(error.clone()));
        }
    }

    async fn open(&self, timeout: Duration) -> Result<(Box<dyn Link>, PeerVersions), CallError> {
        let Shared { env, connector, client_id, .. } = &*self.shared;
        let (connecting, timeout): (Connecting, _) = match connector {
            // Do not put a timeout around the connector. It may wait for a KDC or an identity provider, and gives a
            // better error if that times out.
            Some(connector) => {
                (Box::pin(std::future::ready(connector.connect(&self.address, timeout).await)), timeout)
            }
            None => {
                let Address { host, port } = &self.address;
                (env.connect(host, *port, self.purpose.destination()), timeout.min(OPENING_MAX))
            }
        };
        let negotiate = async {
            let mut link = connecting.await?;
            link.send(encode_request(NEGOTIATION_VERSION, 0, client_id, &api_versions_request())?);
            let frame = poll_fn(|cx| link.poll_receive(cx)).await?;
            // Kafka before 2.4 refuses this version of ApiVersions, so fall back to v0. The rest of its refusal is not
            // parsed, because it is of no use and not always well-formed.
            let answer = if frame.get(4..6) == Some(&ErrorCode::UnsupportedVersion.code().to_be_bytes()[..]) {
                link.send(encode_request(0, 0, client_id, &ApiVersionsRequest::default())?);
                PeerVersions::decode(0, poll_fn(|cx| link.poll_receive(cx)).await?)?
            } else {
                PeerVersions::decode(NEGOTIATION_VERSION, frame)?
            };
            match answer {
                (ErrorCode::None, versions) => Ok((link, versions)),
                (code, _) => {
                    Err(ConnectionError::new(Stage::Parse, format!("ApiVersions fails with {code}")).into())
                }
            }
        };
        env.timeout(timeout, negotiate).await.unwrap_or(Err(CallError::TimedOut(timeout)))
    }
}

async fn decoded<R: RequestMessage>(call: PendingCall) -> Result<R::Response, CallError> {
    let answer = call.await?;
    Ok(decode_response::<R>(answer.version, answer.frame)?.1)
}

/// A call that was sent.
struct Sent {
    correlation_id: i32,
    version: i16,
    deadline: Duration,
    timeout: Duration,
    slot: Arc<Slot>,
}

struct Open<'a> {
    channel: &'a Channel,
    link: Box<dyn Link>,
    versions: Arc<PeerVersions>,
    next: i32,
    in_flight: VecDeque<Sent>,
}

impl Open<'_> {
    /// Sends and receives until the connection fails, or until it is retired, has nothing in flight, and a call waits.
    async fn serve(&mut self) -> Result<(), CallError> {
        let mut timer: Option<(Duration, Task)> = None;
        poll_fn(|cx| {
            loop {
                self.channel.woken.register(cx.waker());
                // Send the first calls even if the link is already retired. Otherwise short sessions could keep all
                // calls from being sent.
                if self.next == 1 || !self.link.is_retired() {
                    self.send_waiting();
                } else if self.in_flight.is_empty() && !self.channel.state.lock().calls.is_empty() {
                    return Poll::Ready(Ok(()));
                }
                match self.link.poll_receive(cx) {
                    Poll::Pending => {}
                    Poll::Ready(Err(broken)) => return Poll::Ready(Err(CallError::Broken(broken))),
                    Poll::Ready(Ok(frame)) => match self.received(frame) {
                        Ok(()) => continue,
                        Err(error) => return Poll::Ready(Err(error)),
                    },
                }
                match self.poll_overdue(&mut timer, cx) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(Some(error)) => return Poll::Ready(Err(error)),
                    Poll::Ready(None) => {}
                }
            }
        })
        .await
    }

    fn send_waiting(&mut self) {
        let waiting = std::mem::take(&mut self.channel.state.lock().calls);
        for call in waiting {
            let correlation_id = self.next;
            self.next = self.next.checked_add(1).unwrap_or(1);
            match (call.encode)(&self.versions, correlation_id) {
                Err(error) => call.slot.fill(Err(error)),
                Ok(Encoded { version, frame }) if !call.is_answered => {
                    if !frame.is_empty() {
                        self.link.send(frame);
                    }
                    call.slot.fill(Ok(Answer { version, frame: Bytes::new() }));
                }
                Ok(Encoded { version, frame }) => {
                    self.link.send(frame);
                    let deadline = self.channel.shared.env.elapsed() + call.timeout;
                    let timeout = call.timeout;
                    let slot = call.slot;
                    self.in_flight.push_back(Sent { correlation_id, version, deadline, timeout, slot });
                }
            }
        }
    }

    fn received(&mut self, frame: Bytes) -> Result<(), CallError> {
        let correlation_id = correlation_id(&frame).unwrap_or(-1);
        let first = self.in_flight.pop_front_if(|first| first.correlation_id == correlation_id);
        let Some(first) = first else {
            let reason = format!("the peer responded with unexpected correlation id {correlation_id}");
            return Err(ConnectionError::new(Stage::Parse, reason).into());
        };
        first.slot.fill(Ok(Answer { version: first.version, frame }));
        if self.channel.is_replication() {
            // A streaming leader holds many fetches and answers them one by one, so count their timeouts from its last
            // response.
            let now = self.channel.shared.env.elapsed();
            self.in_flight.iter_mut().for_each(|sent| sent.deadline = now + sent.timeout);
        }
        Ok(())
    }

    /// Polls the earliest deadline of the calls in flight. Yields an error if it has passed, or `None` if the timer
    /// fired and the deadline must be checked again.
    fn poll_overdue(
        &self,
        timer: &mut Option<(Duration, Task)>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<CallError>> {
        let Some((deadline, timeout)) = self.in_flight.iter().map(|sent| (sent.deadline, sent.timeout)).min()
        else {
            return Poll::Pending;
        };
        let now = self.channel.shared.env.elapsed();
        if deadline <= now {
            return Poll::Ready(Some(CallError::TimedOut(timeout)));
        }
        // A timer that is set for an earlier call is left to fire: moving it for every call would cost more.
        if timer.as_ref().is_none_or(|(at, _)| *at > deadline) {
            *timer = Some((deadline, self.channel.shared.env.sleep(deadline.saturating_sub(now))));
        }
        let Some((_, sleep)) = timer else { return Poll::Pending };
        if sleep.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        *timer = None;
        Poll::Ready(None)
    }
}
