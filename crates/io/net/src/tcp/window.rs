//! Sizes the socket buffers of an accepted connection from its round-trip time, unless their sizes are configured.
//!
//! A far peer needs a large window. Its buffers are left to the kernel's auto-tuning, because an explicit size is
//! capped by `net.core.wmem_max`. A near peer gets a fixed size, since a larger window would only fill the link's
//! queue.

use std::os::fd::AsFd;
use std::time::Duration;

use chronik_config::{BufferSize, NetworkConfig};
use chronik_os::TcpInfo;
use socket2::SockRef;
use tokio::net::TcpStream;

use super::{NEAR, queue};

/// The buffer size for a near client, which is Kafka's default. Linux doubles the requested size.
const NEAR_BYTES: u32 = 100 << 10;
/// The send buffer of a near follower, whose one connection carries the records of many clients.
const NEAR_NODE_BYTES: u32 = 512 << 10;
/// The most unsent bytes that the kernel buffers for a far client, beyond those in flight. This also bounds the memory
/// for a client that has stopped reading.
pub(super) const UNSENT_BYTES_MAX: u32 = 128 << 10;
/// Like [`UNSENT_BYTES_MAX`], for a far follower. On a saturated link, the records of every partition wait behind these
/// bytes.
const NODE_UNSENT_BYTES_MAX: u32 = 512 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SendBuffer {
    Fixed(u32),
    Growing { unsent_bytes_max: Option<u32> },
}

impl SendBuffer {
    const OF_LISTENER: SendBuffer = SendBuffer::Growing { unsent_bytes_max: Some(UNSENT_BYTES_MAX) };

    fn choose(round_trip: Duration, is_node: bool, queue_delay: Duration) -> SendBuffer {
        match is_node {
            true if round_trip < NEAR => SendBuffer::Fixed(NEAR_NODE_BYTES),
            true => SendBuffer::Growing { unsent_bytes_max: Some(NODE_UNSENT_BYTES_MAX) },
            // Allow for the queue delay, which inflates every round trip of a near client that connects while the link
            // is saturated.
            false if round_trip < NEAR + queue_delay * 5 / 4 => SendBuffer::Fixed(NEAR_BYTES),
            false => SendBuffer::OF_LISTENER,
        }
    }
}

pub(super) struct Window {
    /// The shortest round trip so far. It is kept here because the kernel's own minimum expires after some minutes.
    round_trip: Duration,
    is_same_host: bool,
    /// Whether the packets to a near peer wait in a queue.
    is_queued: bool,
    /// The current size policy of the send buffer; `None` if the configuration sets the size.
    send_buffer: Option<SendBuffer>,
}

impl Window {
    pub(super) fn new(stream: &TcpStream, config: &NetworkConfig) -> Window {
        let round_trip =
            chronik_os::tcp_info(stream.as_fd()).map_or(Duration::MAX, |info| info.round_trip_min);
        // This is decided once, since a receive buffer that shrinks drops what is in flight.
        if config.receive_buffer == BufferSize::ByDistance && round_trip < NEAR {
            chronik_os::fix_receive_buffer(stream.as_fd(), NEAR_BYTES);
        }
        let send_buffer = (config.send_buffer == BufferSize::ByDistance).then_some(SendBuffer::OF_LISTENER);
        Window { round_trip, is_same_host: is_same_host(stream), is_queued: false, send_buffer }
    }

    pub(super) fn note(&mut self, info: &TcpInfo) {
        self.round_trip = self.round_trip.min(info.round_trip_min);
        // The thresholds for setting and clearing `is_queued` are far apart to avoid flapping, because the smaller
        // window itself shortens the queue.
        if info.round_trip < self.round_trip + NEAR {
            self.is_queued = false;
        } else if info.round_trip >= queue::LONG && info.bytes_in_flight >= queue::IN_FLIGHT_BYTES_MIN {
            self.is_queued = self.is_near_other_host();
        }
    }

    pub(super) fn is_near_other_host(&self) -> bool {
        self.round_trip < NEAR && !self.is_same_host
    }

    pub(super) fn adjust(&mut self, stream: &TcpStream, is_node: bool, queue_delay: Duration) {
        // On a saturated link, treat a near follower like a client: a larger window would not help it to catch up.
        let wanted = SendBuffer::choose(self.round_trip, is_node && !self.is_queued, queue_delay);
        if self.send_buffer.is_none_or(|present| present == wanted) {
            return;
        }
        self.send_buffer = Some(wanted);
        match wanted {
            SendBuffer::Fixed(bytes) => {
                if SockRef::from(stream).set_send_buffer_size(bytes as usize).is_ok() {
                    chronik_os::limit_unsent(stream.as_fd(), None);
                }
            }
            SendBuffer::Growing { unsent_bytes_max } => {
                chronik_os::limit_unsent(stream.as_fd(), unsent_bytes_max);
                chronik_os::let_send_buffer_grow(stream.as_fd());
            }
        }
    }
}

/// Whether the peer is on this host, so that the connection uses no network link.
pub(super) fn is_same_host(stream: &TcpStream) -> bool {
    let Ok(own) = stream.local_addr() else { return true };
    let Ok(peer) = stream.peer_addr() else { return true };
    own.ip() == peer.ip() || peer.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_near_followers_queue_counts_until_it_has_drained() {
        let round_trip_min = Duration::from_millis(1);
        let mut window =
            Window { round_trip: round_trip_min, is_same_host: false, is_queued: false, send_buffer: None };
        for (ms, bytes_in_flight, is_queued) in
            [(40, 1500, false), (8, 1 << 20, false), (40, 1 << 20, true), (8, 0, true), (2, 0, false)]
        {
            let round_trip = Duration::from_millis(ms);
            window.note(&TcpInfo { round_trip, round_trip_min, bytes_in_flight, ..TcpInfo::default() });
            assert_eq!(window.is_queued, is_queued);
        }
    }

    #[test]
    fn a_queue_on_the_own_link_is_not_distance() {
        let ms = Duration::from_millis;
        let grows = |round_trip, is_node, queue| {
            matches!(SendBuffer::choose(ms(round_trip), is_node, ms(queue)), SendBuffer::Growing { .. })
        };
        assert!(!grows(1, false, 0) && !grows(1, true, 0));
        assert!(grows(50, false, 0) && !grows(50, false, 48));
        assert!(grows(120, false, 48));
        assert!(grows(20, true, 48), "clients do not take a follower's window");
    }
}
