//! Protects retention and expiry against one node's wrong clock.
//!
//! Brokers send their wall-clock time to the controller with every heartbeat, and it answers with the [`Median`] of
//! those and its own. When two clocks disagree, it is impossible to tell which is right. So this module offers no
//! single current time, but one reading for each purpose, which errs on the side of keeping data:
//!
//! | job | reading | if clocks disagree |
//! | --- | --- | --- |
//! | deciding what has expired or is due | [`Clocks::expiry_time`] | the earlier |
//! | dating state that expires | [`Clocks::date`] | the later |
//! | a time that users see | [`Clocks::timestamp`] | the majority's, or else this node's |
//!
//! Timeouts use the monotonic [`Env::elapsed`] instead.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use chronik_types::lock::Mutex;
use chronik_types::{Millis, NodeId, SortedMap};

use crate::env::Env;

/// How far this node's clock may be from another and still agree with it, in milliseconds.
const TOLERANCE: u64 = 60_000;
/// A broker's reported time is ignored once it is older than this.
const HEARD_MAX: Duration = Duration::from_mins(1);
const UNKNOWN: i64 = i64::MAX;
/// How long a starting node waits for its first clock comparison. Nothing expires meanwhile, so the wait is bounded.
const WAIT_MAX: Duration = Duration::from_hours(1);
/// A wait for the first comparison that is shorter than this is normal at every start, and is not reported.
const WAIT_USUAL: Duration = Duration::from_secs(10);

/// The brokers that report their clocks to a controller.
#[derive(Clone, Copy, Debug)]
pub struct Reporters {
    pub controller: NodeId,
    pub registered: usize,
    pub active: usize,
}

/// The two middle values among the cluster's clocks. They are the same if the number of clocks is odd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Median {
    pub earlier: Millis,
    pub later: Millis,
}

/// What the controller says about clocks in its answer to a heartbeat.
#[derive(Clone, Copy, Debug)]
pub enum Comparison {
    Made(Median),
    /// Too few brokers have reported.
    Pending,
    /// The controller does not compare clocks (Kafka's, for example), so there is nothing to wait for.
    Unsupported,
}

/// Why this node's clock cannot be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClockProblem {
    #[error(
        "nothing expires, and uploads, schedules and tables wait, until its clock has been compared with another"
    )]
    Uncompared,
    #[error(
        "its clock is {0} s ahead of another node's, so it uses that node's time to decide what has expired or is due"
    )]
    Ahead(u64),
    #[error("its clock is {0} s behind another node's, so things may expire and become due that much later")]
    Behind(u64),
}

impl ClockProblem {
    /// Returns what an operator can do.
    pub fn remedy(self) -> &'static str {
        match self {
            ClockProblem::Uncompared => {
                "start another broker; otherwise the wait ends an hour after this one's start"
            }
            ClockProblem::Ahead(_) | ClockProblem::Behind(_) => {
                "synchronize the clocks of all nodes with NTP"
            }
        }
    }
}

/// This node's knowledge of the cluster's clocks. Each is stored as its wall-clock time at this node's start (elapsed
/// time zero).
pub struct Clocks {
    /// On the controller: each broker's clock, and when it was reported.
    heard: Mutex<SortedMap<NodeId, (i64, Duration)>>,
    /// The [`Median`], as last reported by the controller.
    earlier: AtomicI64,
    later: AtomicI64,
    /// Whether the controller has answered [`Comparison::Unsupported`].
    is_unchecked: AtomicBool,
    doubt: Mutex<Option<ClockProblem>>,
}

impl Default for Clocks {
    fn default() -> Clocks {
        Clocks {
            heard: Mutex::default(),
            earlier: AtomicI64::new(UNKNOWN),
            later: AtomicI64::new(UNKNOWN),
            is_unchecked: AtomicBool::new(false),
            doubt: Mutex::default(),
        }
    }
}

impl Clocks {
    /// On the controller: records a broker's clock, and returns the median once more than half of the active brokers
    /// have reported. Returns `None` if only one clock is known although several brokers are registered.
    pub fn compare(&self, env: &dyn Env, broker: NodeId, says: Millis, brokers: Reporters) -> Option<Median> {
        let elapsed = env.elapsed();
        let elapsed_ms = elapsed.as_millis() as i64;
        let mut heard = self.heard.lock();
        heard.insert(broker, (says.0 - elapsed_ms, elapsed));
        heard.retain(|_, (_, at)| elapsed.saturating_sub(*at) < HEARD_MAX);
        if heard.len() * 2 <= brokers.active {
            return None;
        }
        let mut all: Vec<i64> = heard.values().map(|(clock, _)| *clock).collect();
        if !heard.contains_key(&brokers.controller) {
            all.push(env.now().0 - elapsed_ms);
        }
        drop(heard);
        all.sort_unstable();
        let at = |index: usize| Millis(all[index].saturating_add(elapsed_ms));
        (all.len() > 1 || brokers.registered <= 1)
            .then(|| Median { earlier: at((all.len() - 1) / 2), later: at(all.len() / 2) })
    }

    /// Records the controller's answer, and logs when a [`ClockProblem`] begins or ends.
    pub fn learn(&self, env: &dyn Env, comparison: Comparison) {
        let doubt = match comparison {
            Comparison::Made(Median { earlier, later }) => {
                let elapsed_ms = env.elapsed().as_millis() as i64;
                self.later.store(later.0 - elapsed_ms, Ordering::Relaxed);
                self.earlier.store(earlier.0 - elapsed_ms, Ordering::Relaxed);
                let own = env.now();
                let ahead_ms = own.0.abs_diff(self.expiry_time(env).0.min(own.0));
                let behind_ms = own.0.abs_diff(self.date(env).0.max(own.0));
                let ahead = (ahead_ms > TOLERANCE).then_some(ClockProblem::Ahead(ahead_ms / 1000));
                ahead.or((behind_ms > TOLERANCE).then_some(ClockProblem::Behind(behind_ms / 1000)))
            }
            Comparison::Pending if self.is_trusted(env) => {
                self.doubt().filter(|it| *it != ClockProblem::Uncompared)
            }
            Comparison::Pending => (env.elapsed() >= WAIT_USUAL).then_some(ClockProblem::Uncompared),
            Comparison::Unsupported => {
                self.is_unchecked.store(true, Ordering::Relaxed);
                None
            }
        };
        let before = std::mem::replace(&mut *self.doubt.lock(), doubt);
        match doubt {
            _ if doubt.map(ClockProblem::remedy) == before.map(ClockProblem::remedy) => {}
            Some(doubt) => tracing::warn!("on this node, {doubt}: {}", doubt.remedy()),
            None => tracing::info!("this node relies on its clock again"),
        }
    }

    /// Returns the problem with this node's clock, as of the controller's last answer.
    pub fn doubt(&self) -> Option<ClockProblem> {
        *self.doubt.lock()
    }

    /// Whether the node has stopped waiting for the first comparison of its clock: one was made, the controller makes
    /// none, or the wait has timed out.
    pub fn is_trusted(&self, env: &dyn Env) -> bool {
        self.earlier.load(Ordering::Relaxed) != UNKNOWN
            || self.is_unchecked.load(Ordering::Relaxed)
            || env.elapsed() >= WAIT_MAX
    }

    /// Returns the time by which things expire or become due. Never store it: it may be far behind, and is zero until
    /// the clock [is trusted](Clocks::is_trusted).
    pub fn expiry_time(&self, env: &dyn Env) -> Millis {
        let own = env.now();
        if chronik_types::planted!(ExpireByOwnClock) {
            return own;
        }
        if self.is_trusted(env) { own.min(read(&self.earlier, env, own)) } else { Millis(0) }
    }

    /// Returns the timestamp for new state that expires later. It may be far ahead of the true time.
    pub fn date(&self, env: &dyn Env) -> Millis {
        let own = env.now();
        if chronik_types::planted!(DateByEarlierClock) {
            return own.min(read(&self.earlier, env, own));
        }
        own.max(read(&self.later, env, own))
    }

    /// Returns the timestamp for records, snapshots and other uses in which a time in the future does as much harm as
    /// one in the past.
    pub fn timestamp(&self, env: &dyn Env) -> Millis {
        let own = env.now();
        own.min(read(&self.later, env, own)).max(read(&self.earlier, env, own))
    }
}

/// Returns the current time of a stored clock. Returns `own` if the clock is unknown or within `TOLERANCE` of `own`.
fn read(clock: &AtomicI64, env: &dyn Env, own: Millis) -> Millis {
    let at_start = clock.load(Ordering::Relaxed);
    let other = at_start.saturating_add(env.elapsed().as_millis() as i64);
    if at_start == UNKNOWN || own.0.abs_diff(other) <= TOLERANCE { own } else { Millis(other) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_env::TestEnv;

    const DAY: i64 = 86_400_000;

    fn env_at(day: i64) -> TestEnv {
        let env = TestEnv::default();
        env.now_ms.store(day * DAY, Ordering::Relaxed);
        env
    }

    /// Returns the expiry time, timestamp and date, in days, as read by the first of the brokers whose clocks show
    /// `days`. That broker is also the controller.
    fn readings(days: &[i64]) -> ([i64; 3], Option<ClockProblem>) {
        let env = env_at(days[0]);
        let clocks = Clocks::default();
        let brokers = Reporters { controller: NodeId(0), registered: days.len(), active: days.len() };
        let report = |(id, day)| clocks.compare(&env, NodeId(id), Millis(day * DAY), brokers);
        let medians: Vec<_> = (0..).zip(days.iter().copied()).filter_map(report).collect();
        clocks.learn(&env, Comparison::Made(*medians.last().unwrap()));
        let all = [clocks.expiry_time(&env), clocks.timestamp(&env), clocks.date(&env)];
        (all.map(|time| time.0 / DAY), clocks.doubt())
    }

    #[test]
    fn one_wrong_clock_neither_expires_early_nor_dates_back() {
        let ahead = Some(ClockProblem::Ahead(864_000));
        let behind = Some(ClockProblem::Behind(864_000));
        assert_eq!(readings(&[100]), ([100, 100, 100], None));
        assert_eq!(readings(&[100, 90]), ([90, 100, 100], ahead));
        assert_eq!(readings(&[100, 110]), ([100, 100, 110], behind));
        assert_eq!(readings(&[100, 90, 100]), ([100, 100, 100], None));
        assert_eq!(readings(&[100, 110, 100]), ([100, 100, 100], None));
        assert_eq!(readings(&[90, 100, 100]), ([90, 100, 100], behind));
        assert_eq!(readings(&[110, 100, 100]), ([100, 100, 110], ahead));
    }

    #[test]
    fn the_first_broker_to_return_is_no_majority() {
        let env = env_at(1);
        let earlier = |controller, registered, active| {
            let brokers = Reporters { controller: NodeId(controller), registered, active };
            Clocks::default().compare(&env, NodeId(1), Millis(365 * DAY), brokers).map(|it| it.earlier)
        };
        assert_eq!(earlier(9, 3, 3), None, "the others are about to report");
        assert_eq!(earlier(9, 3, 1), Some(Millis(DAY)));
        assert_eq!(earlier(1, 3, 1), None, "it is its own controller");
        assert_eq!(earlier(1, 1, 1), Some(Millis(365 * DAY)), "there is no other broker to wait for");
    }

    #[test]
    fn the_wait_for_another_clock_is_reported_and_ends() {
        let env = env_at(1);
        let clocks = Clocks::default();
        let after = |seconds| {
            env.elapsed_secs.store(seconds, Ordering::Relaxed);
            clocks.learn(&env, Comparison::Pending);
            (clocks.expiry_time(&env), clocks.doubt())
        };
        assert_eq!(after(1), (Millis(0), None));
        assert_eq!(after(10), (Millis(0), Some(ClockProblem::Uncompared)));
        assert_eq!(after(3600), (Millis(DAY), None));
    }

    #[test]
    fn a_clock_that_jumps_between_heartbeats_does_no_harm() {
        let env = env_at(100);
        let clocks = Clocks::default();
        let now = Millis(100 * DAY);
        clocks.learn(&env, Comparison::Made(Median { earlier: now, later: now }));
        env.elapsed_secs.store(7, Ordering::Relaxed);
        env.now_ms.store(110 * DAY, Ordering::Relaxed);
        assert_eq!(clocks.expiry_time(&env), Millis(now.0 + 7000));
        env.now_ms.store(90 * DAY, Ordering::Relaxed);
        assert_eq!(clocks.date(&env), Millis(now.0 + 7000));
    }
}
