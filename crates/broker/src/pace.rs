//! Pacing of a consumer that reads a backlog faster than its application takes the records.
//!
//! librdkafka stops fetching for a whole second when its queue is full (`fetch.queue.backoff.ms`), and a quick application
//! empties the queue in a fraction of that: the faster the broker, the more of the time is idle. Such a pause shows how fast the
//! application is, since it has taken everything since the pause before, except one queue. From then on, fetches are delayed to
//! about that rate. The rate is never below what the consumer got with its pause, it rises with time, and pacing ends with the backlog.

use std::ops::Range;
use std::time::Duration;

/// librdkafka's queue is full at either (`queued.max.messages.kbytes`, `queued.min.messages`).
const QUEUE_BYTES: f64 = 65_536_000.0;
const QUEUE_RECORDS: f64 = 100_000.0;
/// A pause of this length is taken for its back-off.
const BACK_OFF: Range<Duration> = Duration::from_millis(950)..Duration::from_millis(1200);
/// By which share the rate rises in a second: the application may have become faster.
const RISE: f64 = 0.02;
/// How much lost time is made up for: timers are late.
const CREDIT: Duration = Duration::from_millis(20);

/// What is known of one connection. Times are since a fixed moment; amounts are in full queues.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    burst: Option<Burst>,
    /// Queues per second at the start of the burst, if the consumer is paced.
    rate: Option<f64>,
    /// When the next fetch may be answered.
    due: Duration,
}

/// Responses without a pause between them, each of which left records behind.
#[derive(Debug)]
struct Burst {
    first: Duration,
    last: Duration,
    queues: f64,
}

impl Pace {
    /// A fetch arrives. Returns for how long it is to be delayed.
    pub(crate) fn fetch_arrived(&mut self, now: Duration) -> Duration {
        if let Some(burst) = self.burst.take_if(|burst| now >= burst.last + BACK_OFF.start) {
            let per_second =
                |queues: f64, until: Duration| queues / until.saturating_sub(burst.first).as_secs_f64();
            let (taken, with_pause) =
                (per_second(burst.queues - 1.0, burst.last), per_second(burst.queues, now));
            self.rate = (now < burst.last + BACK_OFF.end && taken > with_pause).then_some(taken);
        }
        self.due.saturating_sub(now)
    }

    /// A response with so many bytes and records is sent, and there are more.
    pub(crate) fn sent_backlog(&mut self, now: Duration, bytes: usize, records: usize) {
        let queues = (bytes as f64 / QUEUE_BYTES).max(records as f64 / QUEUE_RECORDS).min(1.0);
        let burst = self.burst.get_or_insert(Burst { first: now, last: now, queues: 0.0 });
        burst.last = now;
        burst.queues += queues;
        if let Some(rate) = self.rate {
            let rate = rate * (RISE * now.saturating_sub(burst.first).as_secs_f64()).exp();
            // A consumer with a short `fetch.max.wait.ms` is answered early, and must not run into debt for that.
            self.due =
                self.due.clamp(now.saturating_sub(CREDIT), now) + Duration::from_secs_f64(queues / rate);
        }
    }

    /// The consumer has got all that there is.
    pub(crate) fn caught_up(&mut self) {
        *self = Pace::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: usize = 1_000_000;
    const FETCH: Duration = Duration::from_millis(1);

    /// Reads 2 GB as librdkafka does, for an application that takes so many bytes a second. Returns the seconds in all, and those of delays.
    fn read(pace: &mut Pace, taken: f64, back_off: Duration) -> (f64, f64) {
        let (mut now, mut delayed, mut queue) = (Duration::ZERO, Duration::ZERO, 0.0_f64);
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
        // Faster than the broker; too slow to run dry during a pause; pauses of other lengths.
        for (taken, back_off_ms) in [(2000e6, 1000), (20e6, 1000), (500e6, 10), (500e6, 3000)] {
            let (_, delayed) = read(&mut Pace::default(), taken, Duration::from_millis(back_off_ms));
            assert!(delayed == 0.0, "{taken}, {back_off_ms}: {delayed}");
        }
    }
}
