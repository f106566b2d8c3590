//! Measures outgoing connections: their round-trip time, and whether the network is the bottleneck for responses.
//!
//! Followers and mirrors both receive their records as responses, so this works whatever runs at the other end. A peer
//! starts a response only when it has the records, so any wait in the middle of a response is caused by the network.

use std::os::fd::AsFd;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use chronik_os::TcpInfo;
use chronik_runtime::network::{Limit, Peer, Role};
use chronik_types::SortedMap;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::recovery::Recovery;
use super::{NEAR, SAMPLE_INTERVAL};

/// The measurement period. The last period's rate and bottleneck are reported, for up to two more periods.
const PERIOD: Duration = Duration::from_secs(4);
/// The minimum packet delay that counts as queueing on the link. The hosts themselves may cause shorter delays.
const QUEUE_DELAY_MIN: Duration = Duration::from_millis(10);
/// A link counts as losing packets if more than one in this many arrives out of order.
const OUT_OF_ORDER_ONE_IN: u32 = 100;

/// The meters of a node's open connections.
#[derive(Default)]
pub(super) struct Meters(Mutex<Vec<Weak<Published>>>);

struct Published {
    role: Role,
    address: String,
    figures: Mutex<Figures>,
}

#[derive(Clone, Copy, Default)]
struct Figures {
    round_trip: Option<Duration>,
    bytes_per_second: u64,
    limit: Option<Limit>,
    period_end: Option<Instant>,
}

impl Meters {
    pub(super) fn add(&self, role: Role, address: String) -> Meter {
        let published = Arc::new(Published { role, address, figures: Mutex::default() });
        let mut all = self.0.lock();
        all.retain(|published| published.strong_count() > 0);
        all.push(Arc::downgrade(&published));
        Meter { published, recovery: None, sampled: None, waiting_since: None, period: Period::default() }
    }

    pub(super) fn peers(&self, now: Instant) -> Vec<Peer> {
        let mut peers = SortedMap::new();
        for published in self.0.lock().iter().filter_map(Weak::upgrade) {
            let figures = *published.figures.lock();
            let Some(round_trip) = figures.round_trip else { continue };
            let peer = peers.entry((published.role, published.address.clone())).or_insert_with(|| Peer {
                role: published.role,
                address: published.address.clone(),
                connections: 0,
                round_trip,
                bytes_per_second: 0,
                limit: None,
            });
            peer.connections += 1;
            peer.round_trip = peer.round_trip.min(round_trip);
            if figures.period_end.is_some_and(|end| now < end + PERIOD * 2) {
                peer.bytes_per_second += figures.bytes_per_second;
                peer.limit = peer.limit.max(figures.limit);
            }
        }
        peers.into_values().collect()
    }
}

#[derive(Clone, Copy, Default)]
struct Period {
    length: Duration,
    bytes: u64,
    /// The time spent waiting for the rest of a response.
    waited: Duration,
    /// The time in which packets were delayed by a queue.
    queued: Duration,
    segments: u32,
    out_of_order: u32,
}

impl Period {
    fn add(&mut self, time: Duration, before: &TcpInfo, after: &TcpInfo) {
        self.length += time;
        if after.receive_round_trip > after.round_trip_min * 5 / 4 + QUEUE_DELAY_MIN {
            self.queued += time;
        }
        self.segments += after.segments_received.wrapping_sub(before.segments_received);
        self.out_of_order += after.segments_out_of_order.wrapping_sub(before.segments_out_of_order);
    }

    fn limit(&self, round_trip: Duration) -> Option<Limit> {
        if self.waited < self.length * 2 / 3 {
            None
        } else if self.queued > self.length / 2 || self.out_of_order > self.segments / OUT_OF_ORDER_ONE_IN {
            Some(Limit::Link)
        } else {
            // Blame the TCP window only if the peer is far away. A near peer is more likely CPU-bound, or a proxy.
            (round_trip >= NEAR).then_some(Limit::Window)
        }
    }
}

/// Measures one connection. Its figures are reported until it is dropped.
pub struct Meter {
    published: Arc<Published>,
    recovery: Option<Recovery>,
    sampled: Option<(Instant, TcpInfo)>,
    waiting_since: Option<Instant>,
    period: Period,
}

impl Meter {
    /// Notes that the socket has nothing to read in the middle of a response.
    pub(crate) fn note_wait(&mut self) {
        self.waiting_since.get_or_insert_with(Instant::now);
    }

    pub(crate) fn note_read(&mut self, bytes: usize, stream: &TcpStream) {
        let now = Instant::now();
        self.period.bytes += bytes as u64;
        if let Some((since, (_, info))) = self.waiting_since.take().zip(self.sampled.as_ref()) {
            // Count at most two round trips. A longer wait means that one of the two processes was busy with something
            // else.
            let longest = info.receive_round_trip.max(info.round_trip_min) * 2;
            self.period.waited += (now - since).min(longest);
        }
        if self.sampled.as_ref().is_none_or(|(at, _)| now >= *at + SAMPLE_INTERVAL) {
            self.sample(stream, now);
        }
    }

    fn sample(&mut self, stream: &TcpStream, now: Instant) {
        let Some(info) = chronik_os::tcp_info(stream.as_fd()) else { return };
        if self.published.role != Role::Source {
            self.recovery.get_or_insert_with(|| Recovery::new(stream)).adjust(stream, &info);
        }
        if let Some((at, before)) = self.sampled.replace((now, info)) {
            self.period.add(now - at, &before, &info);
        }
        let mut figures = self.published.figures.lock();
        figures.round_trip = Some(info.round_trip_min);
        if self.period.length >= PERIOD {
            let period = std::mem::take(&mut self.period);
            figures.bytes_per_second = period.bytes * 1000 / period.length.as_millis() as u64;
            figures.limit = match period.limit(info.round_trip_min) {
                Some(_) if super::window::is_same_host(stream) => None,
                limit => limit,
            };
            figures.period_end = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_that_mostly_waits_has_a_limit() {
        let far = Duration::from_millis(70);
        let waiting = Period { length: PERIOD, waited: PERIOD, segments: 1000, ..Period::default() };
        assert_eq!(waiting.limit(far), Some(Limit::Window));
        assert_eq!(waiting.limit(NEAR / 2), None);
        for crowded in [Period { queued: PERIOD, ..waiting }, Period { out_of_order: 50, ..waiting }] {
            assert_eq!(crowded.limit(far), Some(Limit::Link));
            assert_eq!(Period { waited: PERIOD / 2, ..crowded }.limit(far), None);
        }
    }
}
