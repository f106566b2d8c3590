//! Measures a device from the requests of this process: its latency, its best rate, and whether it limits producers.
//!
//! The file system's own writes and those of other programs are not seen. Times count from the meter's creation.

use std::ops::Range;
use std::time::Duration;

use super::Work;
use crate::policy::{Load, RATE_MIN};

/// The cost of one operation, in bytes. It only weighs small requests against large ones, and need not be exact because
/// the window adapts to the measured latency.
pub(super) const OPERATION_COST: u64 = 32 << 10;
/// Network volumes count one operation for each started piece of this size.
const OPERATION_BYTES: u64 = 256 << 10;
/// Rates are measured over this time.
const INTERVAL: Duration = Duration::from_millis(250);
/// Foreground requests count as queueing if their average latency is above both this multiple of the base latency and
/// [`QUEUED_MIN`].
const QUEUED_FACTOR: u32 = 6;
const QUEUED_MIN: Duration = Duration::from_millis(10);
/// After a change of the [`Path`], its effect is judged when this time has passed.
const TRIAL: Duration = Duration::from_millis(750);
/// Once the journal has been bypassed for this long, it is tried again, since the load or the device may have changed.
/// A bypass that did not help may be tried again after a quarter of this time.
const RETRY_AFTER: Duration = Duration::from_mins(1);
/// The share of the device's best rate that producers reach through a saturated journal. It is more than half, although
/// the journal writes each byte twice, because large appends bypass it.
const JOURNALED_SHARE: f64 = 0.55;
/// Fewer bytes in flight than this do not count as a backlog.
const ROUND_BYTES_MIN: u64 = 2 << 20;
/// The most latency that is attributed to this process's own queue, so that a hung device is always detected.
const OWN_DELAY_MAX: Duration = Duration::from_secs(3);
/// [`Usage::limit`] describes about this much time.
const RECENT: Duration = Duration::from_secs(10);

/// An amount of I/O.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub bytes: u64,
    pub operations: u64,
}

/// The resource that limits a saturated device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Bytes,
    Operations,
}

/// Statistics of this process's I/O on a device.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// The completed requests of each kind of [`Work`], and how long they have waited for their turns.
    pub done: [Amount; Work::ALL.len()],
    pub waited: [Duration; Work::ALL.len()],
    /// For how long each [`Limit`] has slowed producers down.
    pub limited: [Duration; 2],
    /// The limit that has slowed producers down for most of the last [`RECENT`] seconds, if any.
    pub limit: Option<Limit>,
    /// The I/O per second, averaged over the last few seconds.
    pub rate: Amount,
    /// The latency of a sync on the idle device.
    pub base_latency: Duration,
    /// How much background I/O may be in flight.
    pub window_bytes: u64,
    /// Whether appends bypass the journal, because the device lacks the bandwidth to write each byte twice.
    pub writes_once: bool,
}

#[derive(Debug, Default)]
pub(super) struct Meter {
    usage: Usage,
    interval: Interval,
    /// The number of requests in flight, and whether the latest one began on an idle device.
    requests: u32,
    is_alone: bool,
    /// The foreground requests in flight, and when that number last changed.
    foreground: u32,
    changed: Duration,
    /// The highest cost in flight in each of the last intervals, the current one first.
    queued: [u64; 4],
    /// The rates are in bytes a second, smoothed over a few intervals.
    foreground_rate: f64,
    total_rate: f64,
    best_rate: f64,
    /// Whether foreground requests have queued in the last interval.
    is_saturated: bool,
    /// Whether foreground requests have kept the device busy for half of the last interval, with large writes.
    is_streaming: bool,
    /// The share of the [`RECENT`] time that each limit has applied.
    limited: [f64; 2],
    saturated_at: Duration,
    path: Path,
    path_since: Duration,
}

/// How appends of a few KB and more become durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Path {
    #[default]
    Journal,
    /// By a sync of their own files, so that each byte is written once. Used while bandwidth is the limit.
    Once,
    /// By the journal, after syncing their own files gave a lower rate. If the device stays saturated, operations are
    /// its limit.
    JournalAgain,
}

#[derive(Debug, Default)]
struct Interval {
    began: Duration,
    total: Amount,
    foreground_bytes: u64,
    /// For how long a foreground request was in flight.
    busy: Duration,
    /// The sum of the foreground's latencies in seconds, each multiplied by its bytes.
    byte_seconds: f64,
}

impl Amount {
    /// Returns the amount of one request.
    pub(crate) fn contiguous(bytes: u64) -> Amount {
        Amount { bytes, operations: bytes.div_ceil(OPERATION_BYTES).max(1) }
    }

    /// Bytes and operations as one number, in bytes.
    pub(super) fn cost(self) -> u64 {
        self.bytes + self.operations.max(1) * OPERATION_COST
    }

    fn add(&mut self, other: Amount) {
        self.bytes += other.bytes;
        self.operations += other.operations;
    }
}

/// Moves an average towards `value`, which has held for `length`.
fn smooth(average: f64, value: f64, length: Duration, memory: Duration) -> f64 {
    average + (value - average) * length.div_duration_f64(length + memory)
}

impl Meter {
    /// Notes the start of a request that has `waited` for its turn. `queued` is the cost in flight, this request
    /// included.
    pub(super) fn begin(&mut self, work: Work, waited: Range<Duration>, queued: u64) {
        self.usage.waited[work as usize] += waited.end.saturating_sub(waited.start);
        self.queued[0] = self.queued[0].max(queued);
        self.is_alone = self.requests == 0;
        self.requests += 1;
        if !work.is_background() {
            self.count_busy(waited.end);
            self.foreground += 1;
            self.changed = waited.end;
        }
    }

    /// Notes the end of a request that was in flight `during` this time. `queued` is the cost in flight, this request
    /// included.
    pub(super) fn end(&mut self, work: Work, amount: Amount, during: Range<Duration>, queued: u64) {
        let now = during.end;
        self.requests -= 1;
        self.usage.done[work as usize].add(amount);
        self.interval.total.add(amount);
        if !work.is_background() {
            let latency = now.saturating_sub(during.start);
            self.count_busy(now);
            self.foreground -= 1;
            self.interval.foreground_bytes += amount.bytes;
            self.interval.byte_seconds += latency.as_secs_f64() * amount.bytes as f64;
        }
        // Do not end the interval while a much larger request is in flight, since an unknown part of its bytes has been
        // written.
        if now >= self.interval.began + INTERVAL && queued < amount.cost().max(ROUND_BYTES_MIN / 8) * 8 {
            self.end_interval(now);
        }
    }

    /// Updates the base latency, which is a low quantile of the small syncs that had the device to themselves. Other
    /// syncs may have waited behind this process's own queue, or found their bytes already written.
    pub(super) fn observe_sync(&mut self, bytes: u64, latency: Duration) {
        if !self.is_alone || !(1..OPERATION_COST).contains(&bytes) {
            return;
        }
        let base = self.usage.base_latency;
        let most = base + base / 128;
        self.usage.base_latency = if base.is_zero() { latency } else { latency.clamp(base * 7 / 8, most) };
    }

    fn count_busy(&mut self, now: Duration) {
        if self.foreground > 0 {
            self.interval.busy += now.saturating_sub(std::mem::replace(&mut self.changed, now));
        }
    }

    fn end_interval(&mut self, now: Duration) {
        self.count_busy(now);
        let past = std::mem::replace(&mut self.interval, Interval { began: now, ..Interval::default() });
        let length = now.saturating_sub(past.began);
        let rate = |average, count: u64, memory| {
            smooth(average, count as f64 / length.as_secs_f64(), length, memory)
        };
        self.foreground_rate = rate(self.foreground_rate, past.foreground_bytes, INTERVAL * 2);
        self.total_rate = rate(self.total_rate, past.total.bytes, INTERVAL * 2);
        let recent = &mut self.usage.rate;
        recent.bytes = rate(recent.bytes as f64, past.total.bytes, RECENT / 2) as u64;
        recent.operations = rate(recent.operations as f64, past.total.operations, RECENT / 2).round() as u64;
        self.queued.rotate_right(1);
        self.queued[0] = 0;

        let queued = QUEUED_MIN.max(self.usage.base_latency * QUEUED_FACTOR).as_secs_f64();
        let is_slow = past.byte_seconds > queued * past.foreground_bytes as f64;
        let is_saturated = past.busy > length * 3 / 5 && (is_slow || self.writes_once());
        self.is_saturated = is_saturated;
        if is_saturated {
            self.saturated_at = now;
            // A lower rate shows that the device has become slower only while it is saturated.
            self.best_rate = smooth(self.best_rate, self.total_rate, length, RECENT * 6);
        }
        self.best_rate = self.best_rate.max(self.total_rate);
        let size = past.total.bytes / past.total.operations.max(1);
        self.is_streaming = past.busy > length / 2 && size >= 2 * OPERATION_COST;
        let is_near_best = size >= OPERATION_COST
            && self.total_rate > 0.6 * self.best_rate
            && self.path != Path::JournalAgain;
        let limit = if is_near_best || size > OPERATION_BYTES / 2 { Limit::Bytes } else { Limit::Operations };
        let limit = is_saturated.then_some(limit);
        for one in [Limit::Bytes, Limit::Operations] {
            let (time, share) = if limit == Some(one) { (length, 1.0) } else { (Duration::ZERO, 0.0) };
            self.usage.limited[one as usize] += time;
            self.limited[one as usize] = smooth(self.limited[one as usize], share, length, RECENT);
        }
        self.choose_path(limit, now);
    }

    /// Decides whether appends use the journal, which writes each byte twice. It is bypassed for as long as that gives
    /// producers a higher rate.
    fn choose_path(&mut self, limit: Option<Limit>, now: Duration) {
        let best = self.best_rate.max(RATE_MIN);
        let is_behind = self.foreground_rate > 0.45 * best && self.queued[1] >= ROUND_BYTES_MIN;
        let background = (self.total_rate - self.foreground_rate).min(best / 3.0);
        let share = self.foreground_rate / (best - background);
        let age = now.saturating_sub(self.path_since);
        self.path = match self.path {
            Path::Journal if limit == Some(Limit::Bytes) && is_behind => Path::Once,
            Path::Once if share < JOURNALED_SHARE && age > TRIAL => {
                if self.is_saturated {
                    Path::JournalAgain
                } else {
                    Path::Journal
                }
            }
            Path::JournalAgain if now > self.saturated_at + TRIAL => Path::Journal,
            Path::JournalAgain if age > RETRY_AFTER / 4 => Path::Journal,
            Path::Once if age > RETRY_AFTER => Path::Journal,
            _ => return,
        };
        self.path_since = now;
    }

    pub(super) fn writes_once(&self) -> bool {
        self.path == Path::Once
    }

    /// Returns the fields of [`Load`] that the meter knows. The others have their defaults.
    pub(super) fn load(&self, now: Duration) -> Load {
        Load {
            is_saturated: self.is_saturated
                || !self.saturated_at.is_zero() && now < self.saturated_at + TRIAL,
            is_streaming: self.is_streaming,
            lacks_bytes: self.writes_once(),
            best_rate: self.best_rate,
            ..Load::default()
        }
    }

    /// How many bytes the device takes in this time, at the best rate.
    pub(super) fn bytes_in(&self, time: Duration) -> u64 {
        (self.best_rate * time.as_secs_f64()) as u64
    }

    pub(super) fn base_latency(&self) -> Duration {
        self.usage.base_latency
    }

    /// Whether a foreground request is in flight, or has been a moment ago.
    pub(super) fn has_foreground(&self, now: Duration) -> bool {
        self.foreground > 0 || now < self.changed + INTERVAL * 4
    }

    /// Returns how long the device takes for `bytes` at its best rate.
    fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.best_rate.max(RATE_MIN))
    }

    pub(super) fn own_delay(&self) -> Duration {
        self.time_for(self.queued.into_iter().max().unwrap_or_default()).min(OWN_DELAY_MAX)
    }

    pub(super) fn usage(&mut self, now: Duration) -> Usage {
        if self.foreground == 0 && now >= self.interval.began + INTERVAL {
            self.end_interval(now);
        }
        let [bytes, operations] = self.limited;
        let limit = if bytes >= operations { Limit::Bytes } else { Limit::Operations };
        Usage {
            limit: (bytes + operations > 0.5).then_some(limit),
            writes_once: self.writes_once(),
            ..self.usage
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs equal syncs, one after the other, on a volume of 100 MB/s, 3,000 operations a second and 1 ms.
    fn sync_for(
        meter: &mut Meter,
        seconds: Range<u64>,
        bytes: u64,
        operations: u64,
    ) -> (Option<Limit>, bool) {
        let amount = Amount { bytes, operations };
        let latency = Duration::from_micros(1000 + (bytes / 100).max(operations * 333));
        let mut now = Duration::from_secs(seconds.start);
        while (now + latency).as_secs() < seconds.end {
            meter.begin(Work::Foreground, now..now, amount.cost());
            meter.end(Work::Foreground, amount, now..now + latency, amount.cost());
            meter.observe_sync(bytes, latency);
            now += latency;
        }
        let usage = meter.usage(now);
        (usage.limit, usage.writes_once)
    }

    #[test]
    fn the_journal_is_bypassed_only_while_bytes_are_the_limit() {
        let meter = &mut Meter::default();
        assert_eq!(sync_for(meter, 0..20, 8000, 1), (None, false), "busy, but without a queue");
        assert_eq!(sync_for(meter, 20..40, 5_000_000, 20), (Some(Limit::Bytes), true));
        assert!((40..70).contains(&meter.own_delay().as_millis()));
        assert_eq!(sync_for(meter, 40..60, 2_000_000, 400), (Some(Limit::Operations), false));
        assert_eq!(sync_for(meter, 60..80, 8000, 1), (None, false));
        assert_eq!(meter.base_latency().as_micros(), 1333);
    }
}
