//! The simulated network: listeners, connections and their faults.
//!
//! Connections behave like TCP: frames arrive once and in order, and packet loss shows as delay. A partition stalls a
//! connection until it heals, or until data has been unacknowledged for too long and the connection breaks. A killed
//! process resets its connections; a host without power is silent until it is back. Partitions are directional, so a
//! host may be able to send but not receive. A firewall drops other nodes' connections to a host, but not the host's
//! own or those of clients.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use chronik_runtime::env::{Connecting, ConnectionError, Hangup, Link, Stage};

use crate::world::{CLIENTS, Life, World};

/// A connection breaks when its data stays unacknowledged this long (like `TCP_USER_TIMEOUT`).
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(10);
/// The delay before each attempt to connect.
const SYN_AFTER: [Duration; 5] = [
    Duration::ZERO,
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
];
/// The approximate delay before a lost TCP segment is sent again.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// A host's name.
pub type Host = Arc<str>;

/// A listener's callback for new connections.
pub type Accept = Arc<dyn Fn(Socket) + Send + Sync>;

/// The network's latency and error rates.
#[derive(Clone, Copy, Debug)]
pub struct NetworkConditions {
    /// The maximum latency of a frame; most take much less.
    pub delay_max: Duration,
    /// How many of 1,000 frames must be sent again.
    pub loss: u64,
    /// How many of 10,000 frames break their connection.
    pub resets: u64,
}

impl NetworkConditions {
    /// A healthy local network.
    pub const FINE: NetworkConditions =
        NetworkConditions { delay_max: Duration::from_millis(2), loss: 0, resets: 0 };
}

/// The network; clones share it.
#[derive(Clone)]
pub struct Network {
    world: World,
    state: Arc<Mutex<NetworkState>>,
}

struct NetworkState {
    conditions: NetworkConditions,
    down: BTreeSet<Host>,
    cuts: BTreeSet<(Host, Host)>,
    firewalled: BTreeSet<Host>,
    rejected_port: Option<u16>,
    slow: BTreeMap<(Host, Host), Duration>,
    listeners: BTreeMap<(Host, u16), (Life, Accept)>,
    wires: BTreeMap<u64, Wire>,
    next: u64,
}

/// A connection. `pipes[i]` carries what `ends[i]` sends.
struct Wire {
    ends: [End; 2],
    pipes: [Pipe; 2],
}

struct End {
    host: Host,
    life: Life,
    inbox: VecDeque<Bytes>,
    /// The error that the reader gets once the inbox is empty.
    broken: Option<ConnectionError>,
    waker: Option<Waker>,
    is_open: bool,
    lifetime: Lifetime,
}

#[derive(Default)]
struct Pipe {
    items: VecDeque<Item>,
    is_scheduled: bool,
}

struct Item {
    sent: Duration,
    at: Duration,
    /// The frame, or `None` if the sender has closed its end.
    frame: Option<Bytes>,
}

/// One end of a connection. Dropping it closes it.
pub struct Socket {
    network: Network,
    wire: u64,
    side: usize,
    /// The lifetime of the end that accepted the connection.
    pub accepted: Lifetime,
}

/// Records when one end of a connection was closed. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct Lifetime(Arc<OnceLock<Duration>>);

impl Lifetime {
    /// When the end was closed, or [`Duration::MAX`] while it is open.
    pub fn end(&self) -> Duration {
        self.0.get().copied().unwrap_or(Duration::MAX)
    }

    /// Records the time of the close. Only the first call has an effect.
    pub fn close(&self, now: Duration) {
        self.0.get_or_init(|| now);
    }
}

impl Network {
    /// A network without listeners.
    pub fn new(world: &World) -> Network {
        let state = NetworkState {
            conditions: NetworkConditions::FINE,
            down: BTreeSet::new(),
            cuts: BTreeSet::new(),
            firewalled: BTreeSet::new(),
            rejected_port: None,
            slow: BTreeMap::new(),
            listeners: BTreeMap::new(),
            wires: BTreeMap::new(),
            next: 0,
        };
        Network { world: world.clone(), state: Arc::new(Mutex::new(state)) }
    }

    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Accepts connections on a port until the process `life` ends.
    pub fn listen(&self, host: &Host, port: u16, life: Life, accept: Accept) {
        self.lock().listeners.insert((Arc::clone(host), port), (life, accept));
    }

    /// Sets the network's latency and error rates.
    pub fn set_conditions(&self, conditions: NetworkConditions) {
        self.lock().conditions = conditions;
    }

    /// Blocks all traffic from `from` to `to`.
    pub fn cut(&self, from: &Host, to: &Host) {
        if from != to {
            self.lock().cuts.insert((Arc::clone(from), Arc::clone(to)));
        }
    }

    /// Blocks other nodes' new and existing connections to this host.
    pub fn firewall(&self, host: &Host) {
        self.lock().firewalled.insert(Arc::clone(host));
    }

    /// Refuses new connections between nodes to this port, as if nothing listened. Existing ones stay.
    pub fn reject(&self, port: u16) {
        self.lock().rejected_port = Some(port);
    }

    /// Adds latency to all traffic from `from` to `to`.
    pub fn slow_down(&self, from: &Host, to: &Host, by: Duration) {
        self.lock().slow.insert((Arc::clone(from), Arc::clone(to)), by);
    }

    /// Whether every host reaches every other, without resets and within a fraction of any timeout.
    pub fn is_whole(&self) -> bool {
        let state = self.lock();
        state.cuts.is_empty()
            && state.firewalled.is_empty()
            && state.rejected_port.is_none()
            && state.slow.values().all(|by| *by < RETRANSMISSION)
            && state.conditions.resets == 0
    }

    /// Removes all partitions, firewalls and added latency.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.cuts.clear();
        state.firewalled.clear();
        state.rejected_port = None;
        state.slow.clear();
    }

    /// Closes the listeners and connections of a process that has ended, notifying its peers.
    pub fn life_ends(&self, life: Life) {
        self.forget(life, true);
    }

    /// Powers off a host and its process, without notifying its peers.
    pub fn host_goes_down(&self, host: &Host, life: Life) {
        self.lock().down.insert(Arc::clone(host));
        self.forget(life, false);
    }

    /// Powers a host back on.
    pub fn host_comes_up(&self, host: &Host) {
        self.lock().down.remove(host);
    }

    fn forget(&self, life: Life, notifies_peers: bool) {
        let mut state = self.lock();
        let listeners = std::mem::take(&mut state.listeners);
        let (gone, left) = listeners.into_iter().partition(|(_, (of, _))| *of == life);
        state.listeners = left;
        let ended: Vec<(u64, usize)> = state
            .wires
            .iter()
            .flat_map(|(id, wire)| {
                [(*id, 0), (*id, 1)].into_iter().filter(|(_, side)| wire.ends[*side].life == life)
            })
            .collect();
        for (id, side) in ended {
            let Some(wire) = state.wires.get_mut(&id) else { continue };
            wire.ends[side].close(self.world.now());
            if notifies_peers {
                self.put(&mut state, id, side, None);
            } else {
                wire.pipes[side].items.clear();
                state.remove_if_done(id);
            }
        }
        drop(state);
        // Drop the listeners outside the lock, because they hold the node.
        drop::<BTreeMap<(Host, u16), (Life, Accept)>>(gone);
    }

    /// Resets about `percent` of the connections, like a middlebox that has lost its state. Returns how many.
    pub fn reset_some(&self, percent: u64) -> usize {
        let mut state = self.lock();
        let ids: Vec<u64> = state.wires.keys().copied().filter(|_| self.world.chance(percent)).collect();
        for id in &ids {
            state.reset(*id);
        }
        ids.len()
    }

    /// Opens a connection from host `from`, owned by `life`.
    pub fn connect(&self, from: &Host, life: Life, host: &str, port: u16) -> Connecting {
        let this = self.clone();
        let from = Arc::clone(from);
        let to = Host::from(host);
        Box::pin(async move {
            this.open(from, life, to, port).await.map(|socket| Box::new(socket) as Box<dyn Link>)
        })
    }

    /// Like [`Network::connect`], but returns the socket itself.
    ///
    /// # Errors
    /// Nothing listens there, or there is no answer.
    pub async fn open(&self, from: Host, life: Life, to: Host, port: u16) -> Result<Socket, ConnectionError> {
        for pause in SYN_AFTER {
            let way = pause + self.delay(&self.lock(), &from, &to);
            self.world.sleep(life, way).await;
            if !self.passes(&from, &to) || !self.passes(&to, &from) || !self.lock().admits(&from, life, &to) {
                continue;
            }
            let is_rejected = life != CLIENTS && from != to && self.lock().rejected_port == Some(port);
            let accepting = self.lock().listeners.get(&(Arc::clone(&to), port)).cloned();
            let accepting = accepting.filter(|(other, _)| self.world.is_alive(*other) && !is_rejected);
            let socket = accepting.map(|(other, accept)| {
                let id = self.lock().insert([(Arc::clone(&from), life), (Arc::clone(&to), other)]);
                let accepted = self.lock().wires[&id].ends[1].lifetime.clone();
                let socket =
                    |side| Socket { network: self.clone(), wire: id, side, accepted: accepted.clone() };
                accept(socket(1));
                socket(0)
            });
            let way = self.delay(&self.lock(), &to, &from);
            self.world.sleep(life, way).await;
            return socket.ok_or_else(|| ConnectionError {
                stage: Stage::Connect,
                hangup: Some(Hangup::Reset),
                reason: format!("{to}:{port} refuses the connection"),
            });
        }
        Err(ConnectionError::new(Stage::Connect, format!("{to}:{port} does not answer")))
    }

    fn passes(&self, from: &Host, to: &Host) -> bool {
        self.lock().passes(from, to)
    }

    fn delay(&self, state: &NetworkState, from: &Host, to: &Host) -> Duration {
        let mut delay = self.world.duration(Duration::from_micros(30), state.conditions.delay_max);
        while self.world.below(1000) < state.conditions.loss {
            delay += RETRANSMISSION;
        }
        let slow = (!state.slow.is_empty()).then(|| state.slow.get(&(Arc::clone(from), Arc::clone(to))));
        delay + slow.flatten().copied().unwrap_or_default()
    }

    /// Sends a frame, or the end of the stream if `frame` is `None`.
    fn send(&self, id: u64, side: usize, frame: Option<Bytes>) {
        let mut state = self.lock();
        self.put(&mut state, id, side, frame);
    }

    fn put(&self, state: &mut NetworkState, id: u64, side: usize, frame: Option<Bytes>) {
        let Some(wire) = state.wires.get(&id) else { return };
        if frame.is_some() && self.world.below(10_000) < state.conditions.resets {
            return state.reset(id);
        }
        let delay = self.delay(state, &wire.ends[side].host, &wire.ends[1 - side].host);
        let Some(wire) = state.wires.get_mut(&id) else { return };
        let sent = self.world.now();
        let pipe = &mut wire.pipes[side];
        let at = (sent + delay).max(pipe.items.back().map_or(Duration::ZERO, |last| last.at));
        pipe.items.push_back(Item { sent, at, frame });
        self.schedule(pipe, id, side);
    }

    fn schedule(&self, pipe: &mut Pipe, id: u64, side: usize) {
        let Some(first) = pipe.items.front() else { return };
        if !std::mem::replace(&mut pipe.is_scheduled, true) {
            let after = first.at.saturating_sub(self.world.now());
            let this = self.clone();
            self.world.work(CLIENTS, after, Box::new(move || this.deliver(id, side)));
        }
    }

    /// Delivers the frames of one pipe that are due. While the path is blocked, retries until `UNACKNOWLEDGED_MAX`
    /// breaks the connection.
    fn deliver(&self, id: u64, side: usize) {
        let state = &mut *self.lock();
        let now = self.world.now();
        let Some(wire) = state.wires.get_mut(&id) else { return };
        wire.pipes[side].is_scheduled = false;
        let from = Arc::clone(&wire.ends[side].host);
        let to = Arc::clone(&wire.ends[1 - side].host);
        let [caller, callee] = &state.wires[&id].ends;
        let passes = state.passes(&from, &to) && state.admits(&caller.host, caller.life, &callee.host);
        let Some(wire) = state.wires.get_mut(&id) else { return };
        while let Some(first) = wire.pipes[side].items.front_mut().filter(|first| first.at <= now) {
            if passes {
                let item = wire.pipes[side].items.pop_front();
                if !wire.arrive(1 - side, item.and_then(|item| item.frame)) {
                    // The receiving end is closed, so its host answers with a reset.
                    wire.ends[side].break_off(Some(Hangup::Reset), "reset by the peer's host");
                    wire.pipes[side].items.clear();
                }
            } else if now.saturating_sub(first.sent) > UNACKNOWLEDGED_MAX {
                wire.ends[side].break_off(None, "what was sent is not acknowledged");
                wire.pipes[side].items.clear();
            } else {
                first.at = now + RETRANSMISSION;
            }
        }
        self.schedule(&mut wire.pipes[side], id, side);
        state.remove_if_done(id);
    }
}

impl NetworkState {
    fn passes(&self, from: &Host, to: &Host) -> bool {
        let is_cut = !self.cuts.is_empty() && self.cuts.contains(&(Arc::clone(from), Arc::clone(to)));
        !is_cut && (self.down.is_empty() || !(self.down.contains(to) || self.down.contains(from)))
    }

    /// Whether the firewall of `to` lets the caller's connections through.
    fn admits(&self, from: &Host, life: Life, to: &Host) -> bool {
        life == CLIENTS || from == to || !self.firewalled.contains(to)
    }

    fn insert(&mut self, ends: [(Host, Life); 2]) -> u64 {
        let ends = ends.map(|(host, life)| End {
            host,
            life,
            inbox: VecDeque::new(),
            broken: None,
            waker: None,
            is_open: true,
            lifetime: Lifetime::default(),
        });
        self.next += 1;
        self.wires.insert(self.next, Wire { ends, pipes: Default::default() });
        self.next
    }

    fn reset(&mut self, id: u64) {
        if let Some(wire) = self.wires.get_mut(&id) {
            for side in [0, 1] {
                wire.pipes[side].items.clear();
                wire.ends[side].break_off(Some(Hangup::Reset), "reset on the way");
            }
            self.remove_if_done(id);
        }
    }

    fn remove_if_done(&mut self, id: u64) {
        let is_done = |wire: &Wire| {
            wire.ends.iter().all(|end| !end.is_open) && wire.pipes.iter().all(|pipe| pipe.items.is_empty())
        };
        if self.wires.get(&id).is_some_and(is_done) {
            self.wires.remove(&id);
        }
    }
}

impl Wire {
    /// Delivers a frame or the end of the stream. Returns `false` if a frame finds its receiver gone.
    fn arrive(&mut self, side: usize, frame: Option<Bytes>) -> bool {
        let end = &mut self.ends[side];
        match frame {
            None => end.break_off(Some(Hangup::Closed), "closed by the peer"),
            Some(_) if !end.is_open || end.broken.is_some() => return false,
            Some(frame) => {
                end.inbox.push_back(frame);
                end.waker.take().into_iter().for_each(Waker::wake);
            }
        }
        true
    }
}

impl End {
    fn break_off(&mut self, hangup: Option<Hangup>, reason: &str) {
        self.broken.get_or_insert_with(|| ConnectionError {
            stage: Stage::Transfer,
            hangup,
            reason: reason.to_owned(),
        });
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    fn close(&mut self, now: Duration) {
        self.lifetime.close(now);
        self.is_open = false;
        self.inbox.clear();
        self.waker = None;
    }
}

impl Link for Socket {
    fn send(&mut self, frame: Bytes) {
        let is_broken = {
            let state = self.network.lock();
            state.wires.get(&self.wire).is_none_or(|wire| wire.ends[self.side].broken.is_some())
        };
        if !is_broken {
            self.network.send(self.wire, self.side, Some(frame.slice(4..)));
        }
    }

    fn poll_receive(&mut self, cx: &mut std::task::Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
        let mut state = self.network.lock();
        let Some(wire) = state.wires.get_mut(&self.wire) else {
            return Poll::Ready(Err(ConnectionError::hung_up(Stage::Transfer, Hangup::Reset, "closed")));
        };
        let end = &mut wire.ends[self.side];
        if let Some(frame) = end.inbox.pop_front() {
            return Poll::Ready(Ok(frame));
        }
        if let Some(broken) = &end.broken {
            return Poll::Ready(Err(broken.clone()));
        }
        end.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let mut state = self.network.lock();
        let Some(wire) = state.wires.get_mut(&self.wire) else { return };
        if !wire.ends[self.side].is_open {
            return;
        }
        let tells = wire.ends[self.side].broken.is_none();
        wire.ends[self.side].close(self.network.world.now());
        if tells {
            self.network.put(&mut state, self.wire, self.side, None);
        }
        state.remove_if_done(self.wire);
    }
}
