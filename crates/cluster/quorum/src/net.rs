//! The quorum's networking: sends raft's requests to other nodes and passes their requests to raft.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_client::peers::Purpose;
use chronik_raft::{Address, Event, RaftRequest, RaftResponse, Records, RequestId, Token};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Offset};
use futures_util::task::AtomicWaker;

use super::batches::read_batches;
use super::messages::{Answering, Inbound, Sender, Served, ask};
use super::store::SnapshotChunk;
use super::{MemberState, Quorum};

/// The time added to the timeout of every request, because a leader may hold a Fetch for this long.
const HOLD: Duration = Duration::from_millis(500);

/// Holds raft's response to an inbound request until the connection picks it up.
#[derive(Default)]
pub(super) struct Slot {
    answer: Mutex<Option<(RaftResponse, Bytes)>>,
    waker: AtomicWaker,
}

/// A future for raft's response. Dropping it tells raft that the request is gone.
struct Answered {
    quorum: Arc<Quorum>,
    token: Token,
    slot: Arc<Slot>,
    is_done: bool,
}

impl Future for Answered {
    type Output = (RaftResponse, Bytes);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.slot.waker.register(cx.waker());
        let answer = self.slot.answer.lock().take();
        self.is_done = answer.is_some();
        answer.map_or(Poll::Pending, Poll::Ready)
    }
}

impl Drop for Answered {
    fn drop(&mut self) {
        if !self.is_done {
            let mut state = self.quorum.lock();
            if state.inbound.remove(&self.token).is_some() {
                self.quorum.step(&mut state, Event::RequestGone { token: self.token });
                self.quorum.settle(state);
            }
        }
    }
}

impl Quorum {
    /// Passes an inbound request to raft and resolves to the wire response.
    pub fn serve<R: Served>(
        self: &Arc<Self>,
        request: R,
        version: i16,
        listener: Arc<str>,
    ) -> impl Future<Output = R::Response> + Send + use<R>
    where
        R::Response: Send,
    {
        let inbound = request.inbound().map(|inbound| self.submit_request(inbound));
        async move {
            match inbound {
                Err(refused) => refused,
                Ok(answered) => {
                    let (response, read) = answered.await;
                    R::answer(response, Answering { version, listener: &listener }, read)
                }
            }
        }
    }

    /// Raises `kraft.version` (UpdateFeatures, KIP-853).
    ///
    /// # Errors
    /// Raft's error code and message.
    pub async fn upgrade_kraft_version(
        self: &Arc<Self>,
        version: i16,
    ) -> Result<(), (ErrorCode, Option<String>)> {
        let answered =
            self.awaiting(|state, token| self.step(state, Event::UpgradeKRaftVersion { token, version }));
        match answered.await.0 {
            RaftResponse::Ack(ack) if ack.error == ErrorCode::None => Ok(()),
            RaftResponse::Ack(ack) => Err((ack.error, ack.message)),
            other => unreachable!("raft answers an upgrade with an Ack, not with {other:?}"),
        }
    }

    fn submit_request(self: &Arc<Self>, inbound: Inbound) -> Answered {
        let Inbound { cluster_id, history, request } = inbound;
        let fetcher = if let RaftRequest::Fetch(fetch) = &request { Some(fetch.replica.id) } else { None };
        let answered = self.awaiting(|state, token| {
            // Compare histories only within this cluster. Raft refuses a node of another cluster with its own error.
            let is_ours = cluster_id.as_deref() == Some(&state.controller_options.cluster.cluster_id);
            let peer_history = if is_ours { history.as_deref() } else { None };
            match state.refusal(&request, peer_history) {
                Some(refusal) => self.respond(state, token, refusal),
                None => {
                    self.step(state, Event::Request { token, cluster_id, request });
                    if let Some(id) = fetcher {
                        self.note_fetch(state, id);
                    }
                }
            }
        });
        if fetcher.is_some() {
            self.fetches.notify();
        }
        answered
    }

    fn awaiting(self: &Arc<Self>, handle: impl FnOnce(&mut MemberState, Token)) -> Answered {
        let slot = Arc::<Slot>::default();
        let mut state = self.lock();
        let token = Token(state.next_token);
        state.next_token += 1;
        state.inbound.insert(token, Arc::clone(&slot));
        if state.accepts_requests() {
            handle(&mut state, token);
        }
        self.settle(state);
        Answered { quorum: Arc::clone(self), token, slot, is_done: false }
    }

    /// Completes an inbound request, first reading the records or snapshot chunk that raft's response refers to.
    pub(super) fn respond(&self, state: &mut MemberState, token: Token, mut response: RaftResponse) {
        let Some(slot) = state.inbound.remove(&token) else { return };
        let read = match &mut response {
            RaftResponse::Fetch(answer) => match answer.records {
                Records::Read { from, to, max_bytes } => self.read_records(state, from, to, max_bytes),
                _ => Bytes::new(),
            },
            RaftResponse::FetchSnapshot(answer) if answer.error == ErrorCode::None => {
                let max = answer.max_bytes as usize;
                match Self::read_chunk(state, answer.snapshot, answer.position, max) {
                    SnapshotChunk::Found { size, bytes } => {
                        answer.size = size;
                        bytes
                    }
                    SnapshotChunk::NotFound => {
                        answer.error = ErrorCode::SnapshotNotFound;
                        Bytes::new()
                    }
                    SnapshotChunk::OutOfRange => {
                        answer.error = ErrorCode::PositionOutOfRange;
                        Bytes::new()
                    }
                }
            }
            _ => Bytes::new(),
        };
        *slot.answer.lock() = Some((response, read));
        slot.waker.wake();
    }

    /// Reads whole batches up to `max_bytes`, but at least one.
    fn read_records(&self, state: &MemberState, from: Offset, to: Offset, max_bytes: u32) -> Bytes {
        // Batches still waiting for disk space cannot be read yet; the follower will fetch again.
        let to = to.min(state.log.end_offset());
        if from >= to {
            return Bytes::new();
        }
        match read_batches(&state.log, from, to, max_bytes as usize) {
            Ok(bytes) => bytes,
            Err(error) => {
                self.env.halt(&format!("metadata log cannot be read for a follower: {error}"));
                Bytes::new()
            }
        }
    }

    /// Sends raft's request to another node and passes the response or failure back to raft as an event.
    pub(super) fn send(&self, state: &MemberState, id: RequestId, to: &Address, request: RaftRequest) {
        let controller_options = Arc::clone(&state.controller_options);
        let channel = self.peers.channel(&to.host, to.port, Purpose::Quorum);
        let cluster_id = controller_options.cluster.cluster_id.clone().into();
        let sender = Sender { cluster_id, history: Some(state.history.for_request()) };
        self.sending.fetch_add(1, Ordering::AcqRel);
        self.counters.requests.inc();
        let this = self.this.clone();
        let peer = to.clone();
        self.tasks.spawn(async move {
            let timeout = controller_options.request_timeout + HOLD;
            let answer = ask(&channel, timeout, request, sender, &controller_options.quorum_listener).await;
            let Some(this) = this.upgrade() else { return };
            this.sending.fetch_sub(1, Ordering::AcqRel);
            match answer {
                Ok(response) => {
                    this.counters.responses.inc();
                    // A bootstrap server has no node id, so a successful response from one counts as hearing from the
                    // leader.
                    let is_leader =
                        |leader| leader == peer.id || peer.id.0 < 0 && response.error() == ErrorCode::None;
                    this.lock().leader_silence.take_if(|silence| is_leader(silence.leader));
                    this.contacts.answered(&peer, response.error());
                    this.handle_response(id, response);
                }
                Err(error) => {
                    tracing::debug!(?peer, %error, "a raft request got no response");
                    this.contacts.silent(&peer, error.to_string());
                    this.handle_event(Event::SendFailed { id, gone: error.is_gone() });
                    if error.is_gone() && this.lock().raft.leader() == Some(peer.id) {
                        // The broken connection may make the controller suspect this broker. Wake the heartbeat task,
                        // so that it shows at once that this process is alive.
                        this.leaders.notify();
                    }
                }
            }
        });
    }
}
