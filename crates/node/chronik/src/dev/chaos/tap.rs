//! Watches one connection: finds the requests that trigger a fault, holds them while it is injected, and drops
//! responses.
//!
//! Other nodes use the same listener as clients. Their requests trigger no faults, and their connections are cut only
//! just before a crash.

use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll};

use bytes::Bytes;
use chronik_broker::Node;
use chronik_server::{Interceptor, Tap};
use chronik_types::{Name, TopicId};
use chronik_wire::client::{correlation_id, decode_response};
use chronik_wire::messages::{self, Message, RequestMessage};
use chronik_wire::{self as wire, ApiKey, RequestHeader, TopicKey, decode_request};
use tokio::sync::oneshot;
use tokio::time::Sleep;

use super::fault::{Kind, Request, Trigger};
use super::{Chaos, Injection, TIMEOUT, Waiter};

impl Interceptor for Chaos {
    fn connect(self: Arc<Self>, node: Arc<Node>) -> Box<dyn Tap> {
        Box::new(Connection {
            chaos: self,
            node,
            peer: Peer::Unknown,
            fetched: Vec::new(),
            held: None,
            awaited: None,
        })
    }
}

struct Connection {
    chaos: Arc<Chaos>,
    node: Arc<Node>,
    peer: Peer,
    /// The topics fetched on this connection so far. They are remembered because incremental fetches omit them.
    fetched: Vec<String>,
    held: Option<Held>,
    /// The request whose response a fault waits for. No other request of this connection triggers a fault until then.
    awaited: Option<(RequestHeader, AtResponse)>,
}

enum Peer {
    /// The peer has sent only ApiVersions and SASL requests so far.
    Unknown,
    Node,
    /// A client, with the signal that cuts its connection.
    Client(oneshot::Receiver<()>),
}

/// A request that waits for its fault.
struct Held {
    header: RequestHeader,
    /// Whether the response may be sent before other replicas have the write, as with `acks=1`.
    is_unreplicated: bool,
    release: oneshot::Receiver<mpsc::Sender<()>>,
    deadline: Pin<Box<Sleep>>,
}

enum AtResponse {
    Lose(Box<Injection>),
    /// When the response is ready, the tap signals `responded`, and the node is crashed. The client gets the response
    /// only if `is_sent`.
    Crash {
        responded: mpsc::Sender<()>,
        is_sent: bool,
    },
}

impl Tap for Connection {
    fn poll_request(&mut self, frame: &Bytes, cx: &mut Context<'_>) -> Poll<()> {
        if self.held.is_none() {
            self.inspect(frame);
        }
        let Some(held) = &mut self.held else { return Poll::Ready(()) };
        match Pin::new(&mut held.release).poll(cx) {
            Poll::Ready(Ok(responded)) => {
                let crash = AtResponse::Crash { responded, is_sent: held.is_unreplicated };
                self.awaited = Some((held.header.clone(), crash));
            }
            Poll::Pending if held.deadline.as_mut().poll(cx).is_pending() => return Poll::Pending,
            Poll::Ready(Err(_)) | Poll::Pending => {}
        }
        self.held = None;
        Poll::Ready(())
    }

    fn passes_response(&mut self, frame: &Bytes) -> bool {
        let id = self.node.id().0;
        if matches!(self.peer, Peer::Node) {
            return self.chaos.state.lock().isolated != Some(id);
        }
        match self.awaited.take_if(|(header, _)| Some(header.correlation_id) == correlation_id(frame)) {
            None => true,
            Some((_, AtResponse::Crash { responded, is_sent })) => responded.send(()).is_err() || is_sent,
            Some((header, AtResponse::Lose(injection))) if is_refusal(&header, frame) => {
                self.chaos.postpone(*injection);
                true
            }
            Some((_, AtResponse::Lose(injection))) => {
                let message = format!("node {id} carried out the request, and its response was lost");
                self.chaos.report(&injection, &Ok(message));
                false
            }
        }
    }

    fn poll_cut(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.peer {
            Peer::Client(cut) if cut.is_terminated() => Poll::Ready(()),
            Peer::Client(cut) => Pin::new(cut).poll(cx).map(drop),
            Peer::Unknown | Peer::Node => Poll::Pending,
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some((_, AtResponse::Lose(injection))) = self.awaited.take() {
            self.chaos.postpone(*injection);
        }
    }
}

impl Connection {
    /// Starts the fault that a request triggers, if any. A frame that cannot be parsed is left to the node.
    fn inspect(&mut self, frame: &Bytes) {
        if matches!(self.peer, Peer::Node) {
            return;
        }
        let Ok((header, body)) = RequestHeader::parse(frame.clone()) else { return };
        if matches!(self.peer, Peer::Unknown) {
            self.identify(&header);
        }
        // Fetches are decoded even while no fault is armed, to learn the topics of their sessions.
        let is_wanted = match header.api {
            ApiKey::Fetch | ApiKey::ShareFetch => true,
            ApiKey::Produce
            | ApiKey::OffsetCommit
            | ApiKey::TxnOffsetCommit
            | ApiKey::EndTxn
            | ApiKey::ShareAcknowledge => self.chaos.is_active(),
            _ => false,
        };
        if !is_wanted || !matches!(self.peer, Peer::Client(_)) {
            return;
        }
        let request = decode_request(&header, body).ok().and_then(|request| self.describe(&request));
        let Some(request) = request else { return };
        if self.awaited.is_some() {
            return;
        }
        let is_unreplicated = request.acks == Some(1);
        let Some(injection) = self.chaos.triggered_by(request) else { return };
        if injection.fault.kind == Kind::LoseResponse {
            self.awaited = Some((header, AtResponse::Lose(Box::new(injection))));
            return;
        }
        let (sender, release) = oneshot::channel();
        self.chaos.submit(injection, Waiter::Tap(sender));
        self.held =
            Some(Held { header, is_unreplicated, release, deadline: Box::pin(tokio::time::sleep(TIMEOUT)) });
    }

    fn identify(&mut self, header: &RequestHeader) {
        if matches!(header.api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            return;
        }
        if header.client_id.strip_prefix("chronik-").is_some_and(|id| id.parse::<i32>().is_ok()) {
            self.peer = Peer::Node;
            return;
        }
        let (sender, cut) = oneshot::channel();
        let clients = &mut self.chaos.state.lock().clients;
        clients.retain(|(_, open)| !open.is_closed());
        clients.push((self.node.id().0, sender));
        self.peer = Peer::Client(cut);
    }

    fn describe(&mut self, request: &wire::Request) -> Option<Request> {
        let text = |name: Option<&Name>| name.map(ToString::to_string);
        let node = self.node.id().0;
        let of_member = |trigger, group: Option<&Name>, member: Option<&Name>| Request {
            trigger,
            node,
            topics: Vec::new(),
            group: text(group),
            member: text(member),
            transactional_id: None,
            acks: None,
        };
        Some(match request {
            wire::Request::Produce(produce) => Request {
                topics: produce.topics.iter().filter_map(|topic| self.name(&topic.topic)).collect(),
                transactional_id: text(produce.transactional_id.as_ref()),
                acks: Some(produce.acks),
                ..of_member(Trigger::Produce, None, None)
            },
            wire::Request::Fetch(fetch) => Request {
                topics: self.fetches(fetch.topics.iter().map(|topic| topic.topic.clone()))?,
                ..of_member(Trigger::Fetch, None, None)
            },
            wire::Request::OffsetCommit(commit) => {
                of_member(Trigger::OffsetCommit, Some(&commit.group_id), Some(&commit.member_id))
            }
            wire::Request::TxnOffsetCommit(commit) => {
                of_member(Trigger::OffsetCommit, Some(&commit.group_id), Some(&commit.member_id))
            }
            wire::Request::EndTxn(end) => Request {
                transactional_id: text(Some(&end.transactional_id)),
                ..of_member(Trigger::EndTxn, None, None)
            },
            wire::Request::ShareFetch(fetch) => {
                let mut partitions = fetch.topics.iter().flat_map(|topic| &topic.partitions);
                let acknowledges = partitions.any(|partition| !partition.acknowledgement_batches.is_empty());
                let trigger = if acknowledges { Trigger::ShareAcknowledge } else { Trigger::Fetch };
                Request {
                    topics: self.fetches(fetch.topics.iter().map(|topic| TopicKey::Id(topic.topic_id)))?,
                    ..of_member(trigger, fetch.group_id.as_ref(), fetch.member_id.as_ref())
                }
            }
            wire::Request::ShareAcknowledge(ack) if !ack.topics.is_empty() => Request {
                topics: ack.topics.iter().filter_map(|topic| self.name_of(topic.topic_id)).collect(),
                ..of_member(Trigger::ShareAcknowledge, ack.group_id.as_ref(), ack.member_id.as_ref())
            },
            _ => return None,
        })
    }

    /// Records the topics of a fetch. Returns all topics that the connection has fetched, or `None` if there are none.
    fn fetches(&mut self, topics: impl Iterator<Item = TopicKey>) -> Option<Vec<String>> {
        for topic in topics {
            let new = self.name(&topic).filter(|name| !self.fetched.contains(name));
            self.fetched.extend(new);
        }
        Some(self.fetched.clone()).filter(|topics| !topics.is_empty())
    }

    fn name(&self, topic: &TopicKey) -> Option<String> {
        match topic {
            TopicKey::Name(name) => Some(name.to_string()),
            TopicKey::Id(id) => self.name_of(*id),
        }
    }

    fn name_of(&self, topic: TopicId) -> Option<String> {
        self.node.inspect().image.state.topic(topic).map(|topic| topic.name.to_string())
    }
}

/// Whether a response has an error, so that its request may not have been carried out.
fn is_refusal(header: &RequestHeader, frame: &Bytes) -> bool {
    fn has_error<R: RequestMessage>(version: i16, frame: Bytes) -> bool {
        let mut has_error = false;
        if let Ok((_, response)) = decode_response::<R>(version, frame) {
            response.errors(&mut |code| has_error |= !code.is_none());
        }
        has_error
    }
    let has_error = match header.api {
        ApiKey::Produce => has_error::<messages::ProduceRequest>,
        ApiKey::OffsetCommit => has_error::<messages::OffsetCommitRequest>,
        ApiKey::TxnOffsetCommit => has_error::<messages::TxnOffsetCommitRequest>,
        ApiKey::EndTxn => has_error::<messages::EndTxnRequest>,
        ApiKey::ShareFetch => has_error::<messages::ShareFetchRequest>,
        ApiKey::ShareAcknowledge => has_error::<messages::ShareAcknowledgeRequest>,
        _ => return false,
    };
    has_error(header.version, frame.clone())
}
