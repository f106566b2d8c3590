//! Rate measurement for quotas, and the resulting throttle times.
//!
//! As with Kafka's `Rate` and `TokenBucket`, replication and client quotas use sampled windows, and the controller
//! mutation quota uses a token bucket.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_config::QuotaWindows;
use chronik_types::lock::Mutex;

/// A rate limit and how it is measured.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limit {
    /// Units per second.
    pub rate: f64,
    /// The number and length of the sample windows.
    pub windows: QuotaWindows,
    /// The minimum time that the rate is averaged over, which determines the allowed burst.
    pub at_least: Duration,
}

impl Limit {
    /// The limit of a broker's own traffic, in bytes per second.
    pub fn of_bytes(rate: u64, windows: QuotaWindows) -> Limit {
        Limit { rate: rate.max(1) as f64, windows, at_least: windows.length }
    }
}

/// Recent usage, in sample windows.
#[derive(Debug, Default)]
pub struct Rate {
    /// The start time and sum of each sample.
    samples: Mutex<VecDeque<(Duration, f64)>>,
}

impl Rate {
    /// Adds `amount` to the current sample.
    pub fn record(&self, windows: QuotaWindows, now: Duration, amount: f64) {
        let mut samples = self.samples.lock();
        forget(&mut samples, windows, now);
        match samples.back_mut() {
            Some((begun, sum)) if now.saturating_sub(*begun) < windows.length => *sum += amount,
            _ => samples.push_back((now, amount)),
        }
    }

    /// Returns how long to throttle to get back within the limit, or `None` if the rate is within it.
    pub fn exceeded_for(&self, limit: Limit, now: Duration) -> Option<Duration> {
        let (sum, elapsed) = self.measure(limit, now);
        if sum <= 0.0 {
            return None;
        }
        let needed = Duration::try_from_secs_f64(sum / limit.rate).unwrap_or(Duration::MAX);
        needed.checked_sub(elapsed).filter(|wait| !wait.is_zero())
    }

    /// Returns how much more can be used without exceeding the limit.
    pub fn left(&self, limit: Limit, now: Duration) -> f64 {
        let (sum, elapsed) = self.measure(limit, now);
        (limit.rate * elapsed.as_secs_f64() - sum).max(0.0)
    }

    /// Returns the recent usage and the time that it is averaged over.
    fn measure(&self, limit: Limit, now: Duration) -> (f64, Duration) {
        let mut samples = self.samples.lock();
        forget(&mut samples, limit.windows, now);
        let elapsed = samples.front().map_or(Duration::ZERO, |(oldest, _)| now.saturating_sub(*oldest));
        (samples.iter().map(|(_, amount)| amount).sum(), elapsed.max(limit.at_least))
    }

    /// Whether there was no recent use.
    pub fn is_idle(&self, windows: QuotaWindows, now: Duration) -> bool {
        let mut samples = self.samples.lock();
        forget(&mut samples, windows, now);
        samples.is_empty()
    }
}

fn forget(samples: &mut VecDeque<(Duration, f64)>, windows: QuotaWindows, now: Duration) {
    let age_max = windows.length.saturating_mul(windows.count);
    while samples.front().is_some_and(|(begun, _)| now.saturating_sub(*begun) >= age_max) {
        samples.pop_front();
    }
}

/// A token bucket: the tokens left, and when and at which rate it was last refilled.
#[derive(Clone, Copy, Debug)]
pub struct Tokens {
    left: f64,
    counted: Duration,
    /// Tokens per second.
    rate: f64,
}

impl Tokens {
    /// Returns a full bucket.
    pub fn full(rate: f64, windows: QuotaWindows, now: Duration) -> Tokens {
        Tokens { left: most(rate, windows), counted: now, rate }
    }

    /// Adds the tokens accrued since the last refill.
    pub fn refill(&mut self, rate: f64, windows: QuotaWindows, now: Duration) {
        let since = now.saturating_sub(self.counted).as_secs_f64();
        self.left = (self.left + since * rate).min(most(rate, windows));
        self.counted = now;
        self.rate = rate;
    }

    /// Whether a refill at `now` would fill the bucket.
    pub fn are_full(&self, windows: QuotaWindows, now: Duration) -> bool {
        let mut refilled = *self;
        refilled.refill(self.rate, windows, now);
        refilled.left >= most(self.rate, windows)
    }

    /// Takes `amount` tokens; the balance may go negative.
    pub fn take(&mut self, amount: f64) {
        self.left -= amount;
    }

    /// Returns the time until the balance is back to zero, or `None` if it is not negative.
    pub fn debt_duration(&self) -> Option<Duration> {
        (self.left < 0.0)
            .then(|| Duration::try_from_secs_f64(-self.left / self.rate).unwrap_or(Duration::MAX))
    }
}

fn most(rate: f64, windows: QuotaWindows) -> f64 {
    rate * windows.length.as_secs_f64() * f64::from(windows.count)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOWS: QuotaWindows = QuotaWindows { count: 11, length: Duration::from_secs(1) };
    const LIMIT: Limit = Limit { rate: 100.0, windows: WINDOWS, at_least: Duration::from_secs(1) };

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_client_above_its_rate_is_throttled_until_it_is_below() {
        let rate = Rate::default();
        assert_eq!(rate.exceeded_for(LIMIT, at(0)), None);
        rate.record(WINDOWS, at(0), 100.0);
        assert_eq!(rate.exceeded_for(LIMIT, at(0)), None, "a second's worth");
        rate.record(WINDOWS, at(0), 400.0);
        assert_eq!(rate.exceeded_for(LIMIT, at(0)), Some(at(4000)));
        assert_eq!(rate.exceeded_for(LIMIT, at(3000)), Some(at(2000)));
        assert_eq!(rate.exceeded_for(LIMIT, at(5000)), None);
        rate.record(WINDOWS, at(5000), 200.0);
        assert_eq!(rate.exceeded_for(LIMIT, at(5000)), Some(at(2000)));
        // The first sample no longer counts.
        assert_eq!(rate.exceeded_for(LIMIT, at(11_000)), None);
        assert!(!rate.is_idle(WINDOWS, at(11_000)) && rate.is_idle(WINDOWS, at(16_000)));
    }

    #[test]
    fn tokens_are_saved_up_and_may_be_owed() {
        let mut tokens = Tokens::full(2.0, WINDOWS, at(0));
        tokens.take(22.0);
        assert_eq!(tokens.debt_duration(), None);
        tokens.take(4.0);
        assert_eq!(tokens.debt_duration(), Some(at(2000)));
        tokens.refill(2.0, WINDOWS, at(3000));
        assert_eq!(tokens.debt_duration(), None);
        tokens.take(2.5);
        assert_eq!(tokens.debt_duration(), Some(at(250)));
        assert!(!tokens.are_full(WINDOWS, at(14_000)) && tokens.are_full(WINDOWS, at(14_250)));
    }
}
