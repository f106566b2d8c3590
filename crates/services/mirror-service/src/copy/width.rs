//! Decides the *width* of a group of fetchers: how many connections fetch from one broker of the source. No I/O.
//!
//! A connection carries one TCP window per round trip, and we cannot set the source's window. That limit looks the same
//! as a saturated network, so a *trial* opens more connections, and keeps them only if the rate rises.

use std::time::Duration;

/// The possible widths. The steps are large, because a trial takes seconds and its gain must stand out from the noise.
const CONNECTIONS: [usize; 3] = [1, 8, 16];
/// A trial succeeds if the rate rises by this factor.
const GAIN_MIN: f64 = 1.15;
/// For how long each connection is measured before a decision.
const PERIOD: Duration = Duration::from_millis(500);
/// How long new connections get to open, and to leave TCP's slow start.
const WARM_UP: Duration = Duration::from_millis(1500);
/// The time between a trial that has failed and the next one.
const TRIAL_PAUSE: Duration = Duration::from_mins(1);
/// Connections are closed when fewer would have been enough for this long.
const SURPLUS_TIMEOUT: Duration = Duration::from_secs(10);
/// If a source fills a response within this time, it is so close that its TCP window is not the bottleneck.
const NEAR: Duration = Duration::from_millis(20);

/// What one connection has carried in one or more consecutive responses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) responses: u32,
    pub(super) bytes: usize,
    pub(super) time: Duration,
    /// The part of `time` in which a request was in flight. The rest was spent on local disk writes or throttling.
    pub(super) waited: Duration,
    /// The number of partitions that were still behind the source after a response; the minimum over the responses.
    pub(super) behind: usize,
}

impl Sample {
    pub(super) fn followed_by(self, next: Sample) -> Sample {
        Sample {
            responses: self.responses.saturating_add(next.responses),
            bytes: self.bytes + next.bytes,
            time: self.time + next.time,
            waited: self.waited + next.waited,
            behind: self.behind.min(next.behind),
        }
    }

    /// Bytes a second.
    pub(super) fn rate(&self) -> f64 {
        self.bytes as f64 / self.time.as_secs_f64().max(1e-6)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.time >= PERIOD
    }

    /// Whether the connection is the bottleneck: the source had more to send, and most of the time was spent waiting
    /// for responses.
    pub(super) fn is_limited(&self) -> bool {
        self.behind > 0 && self.bytes > 0 && self.waited >= (self.time * 2 / 3).max(NEAR * self.responses)
    }
}

/// How a group's partitions are to be redistributed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// Spread the partitions that are behind over all connections.
    Spread,
    /// Move partitions off the connections beyond [`Width::connections`].
    Narrow,
}

#[derive(Debug, Default)]
pub(super) struct Width {
    /// The rate before each widening that is in effect, in bytes a second.
    narrower_rates: Vec<f64>,
    is_on_trial: bool,
    /// When the connections have warmed up after the last change. This and the next two fields are elapsed times.
    warm_at: Duration,
    next_trial: Duration,
    last_needed: Duration,
}

impl Width {
    /// How many connections may be used.
    pub(super) fn connections(&self) -> usize {
        CONNECTIONS[self.narrower_rates.len()]
    }

    /// Whether a response to a request that was sent at this time shows the effect of the last change.
    pub(super) fn is_warm(&self, sent: Duration) -> bool {
        sent >= self.warm_at
    }

    /// Decides whether to widen or narrow, given a complete sample of each open connection.
    pub(super) fn decide(&mut self, samples: &[Sample], now: Duration) -> Option<Change> {
        let rate: f64 = samples.iter().map(Sample::rate).sum();
        let working = samples.iter().filter(|one| one.behind > 0 && one.bytes > 0).count();
        let can_split = samples.iter().any(|one| one.is_limited() && one.behind > 1);
        if let Some(&narrower) = self.narrower_rates.last() {
            if std::mem::take(&mut self.is_on_trial) && working > 0 && rate < narrower * GAIN_MIN {
                self.back_off(now);
                return Some(Change::Narrow);
            }
            if can_split || rate * GAIN_MIN > narrower {
                self.last_needed = now;
            } else if now >= self.last_needed + SURPLUS_TIMEOUT {
                self.narrow(now);
                return Some(Change::Narrow);
            }
        }
        if !can_split {
            return None;
        }
        if working >= self.connections() {
            if self.narrower_rates.len() + 1 == CONNECTIONS.len() || now < self.next_trial {
                return None;
            }
            self.narrower_rates.push(rate);
            (self.is_on_trial, self.last_needed) = (true, now);
        }
        self.warm_at = now + WARM_UP;
        Some(Change::Spread)
    }

    /// Undoes the last widening and postpones the next trial. Called if a trial or an added connection has failed.
    pub(super) fn back_off(&mut self, now: Duration) {
        self.narrow(now);
        self.next_trial = now + TRIAL_PAUSE;
    }

    fn narrow(&mut self, now: Duration) {
        self.narrower_rates.pop();
        (self.is_on_trial, self.warm_at) = (false, now + WARM_UP);
    }
}

/// Balances `items`, one list per connection. Returns each item that moves, with its old and its new connection.
pub(super) fn spread<T>(mut items: Vec<Vec<T>>) -> Vec<(T, usize, usize)> {
    let mut counts: Vec<usize> = items.iter().map(Vec::len).collect();
    let next = || {
        let from = (0..counts.len()).max_by_key(|at| counts[*at])?;
        let to =
            (0..counts.len()).min_by_key(|at| counts[*at]).filter(|to| counts[*to] + 1 < counts[from])?;
        counts[from] -= 1;
        counts[to] += 1;
        Some((items[from].pop()?, from, to))
    };
    std::iter::from_fn(next).collect()
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    /// A connection with a backlog, whose window allows 100 bytes a second.
    const FULL: Sample = Sample { responses: 2, bytes: 100, time: SECOND, waited: SECOND, behind: 5 };

    /// Simulates a network that carries `line` bytes a second. Returns the second and the new number of connections of
    /// each change.
    fn run(width: &mut Width, seconds: Range<u32>, each: Sample, line: usize) -> Vec<(u32, usize)> {
        let step = |second| {
            let count = width.connections();
            let samples = vec![Sample { bytes: each.bytes.min(line / count), ..each }; count];
            width.decide(&samples, SECOND * second).map(|_| (second, width.connections()))
        };
        seconds.filter_map(step).collect()
    }

    #[test]
    fn connections_are_added_while_they_help() {
        let changes = |each, line| run(&mut Width::default(), 0..70, each, line);
        assert_eq!(changes(FULL, 10_000), [(0, 8), (1, 16)]);
        assert_eq!(changes(FULL, 300), [(0, 8), (1, 16), (2, 8), (62, 16), (63, 8)]);
        assert_eq!(changes(FULL, 100), [(0, 8), (1, 1), (61, 8), (62, 1)]);
        for (why, each) in [
            ("one partition", Sample { behind: 1, ..FULL }),
            ("a throttle or a slow disk", Sample { waited: SECOND / 2, ..FULL }),
            ("a near source", Sample { responses: 100, ..FULL }),
            ("logs that end in gaps", Sample { bytes: 0, ..FULL }),
        ] {
            assert!(changes(each, 10_000).is_empty(), "{why}");
        }
    }

    #[test]
    fn a_mirror_that_has_caught_up_keeps_only_what_its_load_needs() {
        let mut width = Width::default();
        run(&mut width, 0..10, FULL, 10_000);
        let current = Sample { behind: 0, ..FULL };
        assert!(run(&mut width, 10..50, current, 800).is_empty());
        assert_eq!(run(&mut width, 50..100, current, 200), [(59, 8)]);
        assert_eq!(run(&mut width, 100..150, current, 0), [(109, 1)]);
    }

    #[test]
    fn idle_connections_are_used_before_more_are_opened() {
        let mut width = Width::default();
        run(&mut width, 0..1, FULL, 10_000);
        assert_eq!(width.decide(&[FULL, FULL], SECOND), Some(Change::Spread));
        assert_eq!(width.connections(), 8);
        assert_eq!(spread(vec![vec!['a', 'b', 'c', 'd'], vec!['e'], vec![]]), [('d', 0, 2), ('c', 0, 1)]);
    }
}
