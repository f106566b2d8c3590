//! Paces a consumer that reads a backlog faster than its application processes the records.
//!
//! librdkafka stops fetching for a whole second when its queue is full (`fetch.queue.backoff.ms`), but a fast
//! application drains the queue in a fraction of that, so a faster broker only means more idle time. Such a pause
//! reveals the application's rate: since the previous pause it has consumed all that was sent, minus one full queue.
//! Later fetches are delayed to about that rate, so that the queue does not fill. The rate is never below what the
//! consumer achieved with the pause, and rises over time. Pacing ends when the consumer catches up.

use std::ops::Range;
use std::time::Duration;

/// librdkafka's queue is full at either limit (`queued.max.messages.kbytes`, `queued.min.messages`).
const QUEUE_BYTES: f64 = 65_536_000.0;
const QUEUE_RECORDS: f64 = 100_000.0;
/// A pause in this range is taken to be librdkafka's backoff.
const BACK_OFF: Range<Duration> = Duration::from_millis(950)..Duration::from_millis(1200);
/// The fraction by which the rate rises per second, in case the application has become faster.
const RISE: f64 = 0.02;
/// How much delay may be made up afterwards, since timers fire late.
const CREDIT: Duration = Duration::from_millis(20);

/// The pacing state of one connection. Times are monotonic, and amounts are in units of one full queue.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    burst: Option<Burst>,
    /// Queues per second at the start of the burst, if the consumer is paced.
    rate: Option<f64>,
    /// When the next fetch may be answered.
    due: Duration,
}

/// A run of responses without a pause, each of which left a backlog.
#[derive(Debug)]
struct Burst {
    first: Duration,
    last: Duration,
    queues: f64,
}

impl Pace {
    /// Records the arrival of a fetch and returns how long to delay it.
    pub(crate) fn fetch_arrived(&mut self, now: Duration) -> Duration {
        if let Some(burst) = self.burst.take_if(|burst| now >= burst.last + BACK_OFF.start) {
            let per_second =
                |queues: f64, until: Duration| queues / until.saturating_sub(burst.first).as_secs_f64();
            let taken = per_second(burst.queues - 1.0, burst.last);
            let with_pause = per_second(burst.queues, now);
            self.rate = (now < burst.last + BACK_OFF.end && taken > with_pause).then_some(taken);
        }
        self.due.saturating_sub(now)
    }

    /// Records a response after which a backlog remains.
    pub(crate) fn sent_backlog(&mut self, now: Duration, bytes: usize, records: usize) {
        let queues = (bytes as f64 / QUEUE_BYTES).max(records as f64 / QUEUE_RECORDS).min(1.0);
        let burst = self.burst.get_or_insert(Burst { first: now, last: now, queues: 0.0 });
        burst.last = now;
        burst.queues += queues;
        if let Some(rate) = self.rate {
            let rate = rate * (RISE * now.saturating_sub(burst.first).as_secs_f64()).exp();
            // A short `fetch.max.wait.ms` can force a response before `due`. Cap `due` at `now`, so that the skipped
            // wait is not added to later fetches.
            self.due =
                self.due.clamp(now.saturating_sub(CREDIT), now) + Duration::from_secs_f64(queues / rate);
        }
    }

    /// Stops pacing, because the consumer has caught up.
    pub(crate) fn caught_up(&mut self) {
        *self = Pace::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1_000_000;
    const FETCH: Duration = Duration::from_millis(1);

    /// Simulates librdkafka reading 2 GB for an application that consumes `taken` bytes per second. Returns the total
    /// seconds and the seconds of pacing delay.
    fn read(pace: &mut Pace, taken: f64, back_off: Duration) -> (f64, f64) {
        let mut now = Duration::ZERO;
        let mut delayed = Duration::ZERO;
        let mut queue = 0.0_f64;
        for _ in 0..2000 {
            let pause = if queue >= QUEUE_BYTES { back_off } else { Duration::ZERO };
            let delay = pace.fetch_arrived(now + pause);
            pace.sent_backlog(now + pause + delay, MB, 1000);
            queue = (queue - taken * (pause + delay + FETCH).as_secs_f64()).max(0.0) + MB as f64;
            now += pause + delay + FETCH;
            delayed += delay;
        }
        (now.as_secs_f64(), delayed.as_secs_f64())
    }

    #[test]
    fn a_quick_application_meets_one_pause_instead_of_fifteen() {
        let mut pace = Pace::default();
        let (seconds, _) = read(&mut pace, 500e6, Duration::from_secs(1));
        assert!(seconds < 6.0, "{seconds}");
        pace.caught_up();
        assert_eq!(pace.fetch_arrived(Duration::ZERO), Duration::ZERO);
    }

    #[test]
    fn other_consumers_are_not_delayed() {
        // Cases: faster than the broker; too slow to drain the queue during a pause; pauses of other lengths.
        for (taken, back_off_ms) in [(2000e6, 1000), (20e6, 1000), (500e6, 10), (500e6, 3000)] {
            let (_, delayed) = read(&mut Pace::default(), taken, Duration::from_millis(back_off_ms));
            assert!(delayed == 0.0, "{taken}, {back_off_ms}: {delayed}");
        }
    }
}
