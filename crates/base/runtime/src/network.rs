//! Measurements of a node's connections: round trips, throughput, and what limits it.

use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct Measurements {
    pub peers: Vec<Peer>,
    /// The queueing delay of packets to nearby clients. `None` unless the delay has been high for some seconds.
    pub queue_delay: Option<Duration>,
}

/// The open connections of this node to one address.
#[derive(Clone, Debug)]
pub struct Peer {
    pub role: Role,
    /// The host and the port.
    pub address: String,
    pub connections: u64,
    /// The shortest round trip of the last minutes.
    pub round_trip: Duration,
    /// The recent rate of responses.
    pub bytes_per_second: u64,
    pub limit: Option<Limit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Broker,
    Controller,
    /// A broker of a mirror's source.
    Source,
}

/// Why a connection spends most of its time waiting for the rest of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    /// The TCP window is too small: packets are neither delayed nor lost, but too few of them are in flight.
    Window,
    /// The link is saturated: packets wait in a queue, or are lost.
    Link,
}
