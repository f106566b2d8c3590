//! The per-connection client state that request handlers read and update.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use arc_swap::ArcSwap;
use chronik_coordinator::engine::{Broker as Host, Coordinator, Shard};
use chronik_replica::backlog_reads::ReadPauses;
use chronik_replica::partition::Partition;
use chronik_runtime::wait::Wait;
use chronik_security::Principal;
use chronik_state::cluster::{Broker, ClusterState};
use chronik_telemetry::Instances;
use chronik_types::{BrokerEpoch, Name, NodeId};
use chronik_wire::Listener;
use foldhash::fast::FixedState;
use indexmap::IndexSet;
use parking_lot::Mutex;
use smallvec::SmallVec;

use crate::cluster::Cluster;
use crate::login::Login;
use crate::pace::Pace;
use crate::refused_batches::RefusedBatches;
use crate::unsent::Unread;

/// How the client is authenticated.
#[derive(Clone, Debug)]
pub enum Identification {
    /// The principal is known on connect, from a certificate or as anonymous.
    Known(Arc<Principal>),
    /// The client must authenticate with SASL.
    Sasl,
}

impl Identification {
    /// Returns the identification of an unauthenticated client.
    pub fn anonymous() -> Identification {
        Identification::Known(Arc::new(Principal::anonymous()))
    }
}

/// The client of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Whether the client connected to a broker or a controller listener.
    pub listener: Listener,
    /// The listener's name.
    pub listener_name: Arc<str>,
    /// The client's IP address.
    pub address: IpAddr,
    /// The client's port; 0 if it has none.
    pub port: u16,
    /// The local address that the client connected to. `None` where the advertised name must match a certificate.
    pub reached: Option<SocketAddr>,
    /// How the client is authenticated.
    pub identification: Identification,
}

/// What a handler knows about the connection.
pub(crate) struct Client {
    pub(crate) peer: Peer,
    /// The connection's sequence number, higher for connections accepted later.
    pub(crate) number: u64,
    /// The principal; anonymous until authentication succeeds.
    pub(crate) principal: ArcSwap<Principal>,
    /// The authentication state, on a SASL listener.
    pub(crate) login: Option<Login>,
    /// Partitions that this connection has appended to and that may still need a sync.
    pub(crate) dirty: Mutex<Dirty>,
    /// The idempotent batches that were refused and have not been sent again.
    pub(crate) refused_batches: Mutex<RefusedBatches>,
    /// Coordinator shards that this connection's requests have changed since it last settled.
    pub(crate) shards: Mutex<SmallVec<[Arc<dyn Changed>; 1]>>,
    /// A follower's parked fetch, which ends when the next request arrives.
    pub(crate) waiting: Mutex<Option<Arc<Wait>>>,
    /// The memory held by this client's unsent responses.
    pub(crate) unread: Unread,
    /// The last job that reads ahead for this client.
    pub(crate) read_ahead: Mutex<Option<ReadAheadProgress>>,
    /// Paces a consumer that reads a backlog.
    pub(crate) pace: Mutex<Pace>,
    /// The broker whose heartbeats use this connection.
    pub(crate) broker: Mutex<Option<(NodeId, BrokerEpoch)>>,
    /// The name and version of the client's software (KIP-511).
    pub(crate) software: Mutex<Option<(Name, Name)>>,
    /// The client instances that have sent telemetry requests.
    pub(crate) telemetry: Mutex<Instances>,
}

/// What a connection shares with its job that reads ahead.
#[derive(Clone)]
pub(crate) struct ReadAheadProgress {
    pub(crate) ended: Arc<Wait>,
    /// Passed on from one job to the next.
    pub(crate) pauses: Arc<Mutex<ReadPauses>>,
}

impl Client {
    /// Creates the state of a client that has sent nothing yet.
    pub(crate) fn new(peer: Peer, number: u64, unread: Unread) -> Client {
        let (principal, login) = match &peer.identification {
            Identification::Known(principal) => (Arc::clone(principal), None),
            Identification::Sasl => (Arc::new(Principal::anonymous()), Some(Login::default())),
        };
        Client {
            peer,
            number,
            principal: ArcSwap::new(principal),
            login,
            dirty: Mutex::default(),
            refused_batches: Mutex::default(),
            shards: Mutex::default(),
            waiting: Mutex::default(),
            unread,
            read_ahead: Mutex::default(),
            pace: Mutex::default(),
            broker: Mutex::default(),
            software: Mutex::default(),
            telemetry: Mutex::default(),
        }
    }

    /// Returns the address that this client gets for a broker; `None` if the broker has none on the client's listener.
    ///
    /// The only broker of a cluster, if the listener is not advertised, returns the address that the client connected
    /// to. With several brokers that address would depend on which one is asked, and clients would keep reconnecting.
    pub(crate) fn address_of(
        &self,
        cluster: &Cluster,
        state: &ClusterState,
        broker: &Broker,
    ) -> Option<(Name, u16)> {
        let endpoint = broker.endpoint(&self.peer.listener_name)?;
        let is_unadvertised = cluster.options.listeners.unadvertised.contains(&self.peer.listener_name);
        let reached = self.peer.reached.filter(|_| is_unadvertised && state.brokers().nth(1).is_none());
        let said = || (endpoint.host.clone(), endpoint.port);
        Some(reached.map_or_else(said, |at| (at.ip().to_canonical().to_string().into(), at.port())))
    }

    /// Records that this connection carries a broker's heartbeats, so that the broker is probed when it closes.
    pub(crate) fn record_heartbeat(&self, broker: (NodeId, BrokerEpoch)) {
        *self.broker.lock() = Some(broker);
    }

    /// Ends `wait` (with `REQUEST_TIMED_OUT`) when the next request arrives on this connection.
    pub(crate) fn waits_for_more(&self, wait: &Arc<Wait>) {
        *self.waiting.lock() = Some(Arc::clone(wait));
    }

    /// Makes [`crate::Connection::settle`] release the shard's responses once its writes are durable.
    pub(crate) fn changed(&self, shard: Arc<dyn Changed>) {
        let mut shards = self.shards.lock();
        if !shards.iter().any(|known| std::ptr::addr_eq(Arc::as_ptr(known), Arc::as_ptr(&shard))) {
            shards.push(shard);
        }
    }

    /// Makes [`crate::Connection::settle`] sync the partition.
    pub(crate) fn appended_to(&self, partition: &Arc<Partition>) {
        self.dirty.lock().insert(partition);
    }
}

/// A set of partitions, in the order of their insertion.
#[derive(Default)]
pub(crate) struct Dirty {
    partitions: Vec<Arc<Partition>>,
    /// The addresses of the partitions after the first [`Dirty::SCANNED`].
    addresses: IndexSet<usize, FixedState>,
}

impl Dirty {
    /// Comparing this many is cheaper than hashing.
    const SCANNED: usize = 16;

    fn insert(&mut self, partition: &Arc<Partition>) {
        let mut first = self.partitions.iter().take(Self::SCANNED);
        if !first.any(|known| Arc::ptr_eq(known, partition))
            && (self.partitions.len() < Self::SCANNED || self.addresses.insert(Arc::as_ptr(partition).addr()))
        {
            self.partitions.push(Arc::clone(partition));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(crate) fn into_vec(self) -> Vec<Arc<Partition>> {
        self.partitions
    }
}

/// A shard of any coordinator that a connection's requests have changed.
pub(crate) trait Changed: Send + Sync {
    /// Called once the shard's writes are on this broker's disk.
    fn after_sync(&self, host: &dyn Host);
}

impl<C: Coordinator> Changed for Shard<C> {
    fn after_sync(&self, host: &dyn Host) {
        self.after_sync(host);
    }
}
