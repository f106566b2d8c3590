//! Estimates how long packets wait on the node's own link, from the round trips of near clients.
//!
//! A queue on that link delays all clients, so the estimate is the shortest round trip in each period. The estimate is
//! zero unless some client has many bytes in flight, since a long round trip is otherwise just a delayed ACK.

use std::time::{Duration, Instant};

use chronik_os::TcpInfo;

const PERIOD: Duration = Duration::from_millis(250);
/// An estimate is forgotten after this time.
const LIFETIME: Duration = Duration::from_secs(1);
/// With this many bytes in flight, the receiver acknowledges without delay.
pub(super) const IN_FLIGHT_BYTES_MIN: u64 = 64 << 10;
/// A delay is reported once it has stayed at or above `LONG` for the duration `LASTING`.
pub(super) const LONG: Duration = Duration::from_millis(10);
const LASTING: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct QueueDelay {
    period: Option<Period>,
    /// The delay measured in the last period, and the end of that period.
    estimate: Option<(Duration, Instant)>,
    long_since: Option<Instant>,
}

struct Period {
    start: Instant,
    least: Duration,
    is_busy: bool,
}

impl QueueDelay {
    pub(super) fn add(&mut self, info: &TcpInfo, now: Instant) {
        if let Some(ended) = self.period.take_if(|period| now >= period.start + PERIOD) {
            let delay = if ended.is_busy { ended.least } else { Duration::ZERO };
            let since = if self.recent(now) >= LONG { self.long_since } else { None };
            self.long_since = (delay >= LONG).then(|| since.unwrap_or(now));
            self.estimate = Some((delay, ended.start + PERIOD));
        }
        let period = self.period.get_or_insert(Period { start: now, least: Duration::MAX, is_busy: false });
        period.least = period.least.min(info.round_trip);
        period.is_busy |= info.bytes_in_flight >= IN_FLIGHT_BYTES_MIN;
    }

    pub(super) fn recent(&self, now: Instant) -> Duration {
        self.estimate.filter(|(_, at)| now < *at + LIFETIME).map_or(Duration::ZERO, |(delay, _)| delay)
    }

    pub(super) fn lasting(&self, now: Instant) -> Option<Duration> {
        let has_lasted = self.long_since.is_some_and(|since| now >= since + LASTING);
        Some(self.recent(now)).filter(|delay| has_lasted && *delay >= LONG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the delay in ms that is reported after some `periods`. Each of the `clients` is a round trip in ms, and
    /// its bytes in flight.
    fn reported(clients: &[(u64, u64)], periods: u32) -> Option<u128> {
        let mut queue = QueueDelay::default();
        let mut now = Instant::now();
        for _ in 0..periods {
            now += PERIOD;
            for &(ms, bytes_in_flight) in clients {
                let round_trip = Duration::from_millis(ms);
                queue.add(&TcpInfo { round_trip, bytes_in_flight, ..TcpInfo::default() }, now);
            }
        }
        assert_eq!(queue.lasting(now + LIFETIME), None);
        queue.lasting(now).map(|delay| delay.as_millis())
    }

    #[test]
    fn only_a_lasting_delay_of_all_clients_is_a_queue() {
        assert_eq!(reported(&[(50, 150_000), (45, 0)], 20), Some(45));
        assert_eq!(reported(&[(50, 150_000)], 4), None, "a burst");
        assert_eq!(reported(&[(50, 150_000), (1, 0)], 20), None, "one client's own link");
        assert_eq!(reported(&[(40, 1000)], 20), None, "delayed acknowledgements");
    }
}
