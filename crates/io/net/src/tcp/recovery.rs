//! Makes a connection between nodes recover quickly from a lost packet.
//!
//! When the last packet of a request is lost, no later packet reveals that, so it costs a retransmission timeout of at
//! least 200 ms. A shorter timeout has a price, since Linux also shrinks the congestion window after each pause of that
//! length. So the timeout is shortened only on a connection that has lost packets.

use std::os::fd::AsFd;
use std::time::Duration;

use chronik_os::TcpInfo;
use tokio::net::TcpStream;

/// The lower bound for the retransmission timeout, and the upper bound for delayed acknowledgements.
const TIMEOUT_MIN: Duration = Duration::from_millis(5);
/// The retransmission timeout is at least this many round trips.
const ROUND_TRIPS: u32 = 2;

pub(super) struct Recovery {
    is_settled: bool,
}

impl Recovery {
    pub(super) fn new(stream: &TcpStream) -> Recovery {
        let is_same_host = super::window::is_same_host(stream);
        if !is_same_host {
            // Acknowledge promptly: the peer may shorten its timeout, and would then mistake a delayed ACK for a loss.
            chronik_os::limit_acknowledgement_delay(stream.as_fd(), TIMEOUT_MIN);
        }
        Recovery { is_settled: is_same_host }
    }

    pub(super) fn adjust(&mut self, stream: &TcpStream, info: &TcpInfo) {
        if !self.is_settled && info.segments_lost > 0 {
            self.is_settled = true;
            chronik_os::retransmit_sooner(stream.as_fd(), TIMEOUT_MIN.max(info.round_trip_min * ROUND_TRIPS));
        }
    }
}
