//! Protects retention and expiry against one node's wrong clock.
//!
//! Brokers send their wall-clock time to the controller with every heartbeat, and it answers with the median. A node
//! whose clock is far ahead uses that median to decide what has expired. A clock that is behind needs no correction,
//! since it deletes nothing early.
//!
//! A broker that starts before the others is no majority. The controller's clock then counts too, and until some other
//! clock has been compared with its own, the broker lets nothing expire.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use chronik_types::{Millis, NodeId, SortedMap};
use parking_lot::Mutex;

use crate::env::Env;

/// How far a clock may be ahead of the median before it is distrusted, in milliseconds.
const TOLERANCE: i64 = 60_000;
/// A broker's reported time is ignored once it is older than this.
const HEARD_MAX: Duration = Duration::from_mins(1);
const UNKNOWN: i64 = i64::MAX;
/// How long after its start a node waits for another clock. The other brokers may never return, and disks fill up.
const WAIT_MAX: Duration = Duration::from_hours(1);

/// The brokers that report their clocks to a controller.
#[derive(Clone, Copy, Debug)]
pub struct Reporters {
    pub controller: NodeId,
    pub registered: usize,
    pub active: usize,
}

/// This node's knowledge of the cluster's clocks. Each is stored as its wall-clock time at this node's start (elapsed
/// time zero).
pub struct Clocks {
    /// On the controller: each broker's clock, and when it was reported.
    heard: Mutex<SortedMap<NodeId, (i64, Duration)>>,
    /// The median clock, as last reported by the controller.
    middle: AtomicI64,
    is_ahead: AtomicBool,
    /// Whether the controller has answered that it compares no clocks, as Kafka's does.
    is_unchecked: AtomicBool,
}

impl Default for Clocks {
    fn default() -> Clocks {
        Clocks {
            heard: Mutex::default(),
            middle: AtomicI64::new(UNKNOWN),
            is_ahead: AtomicBool::new(false),
            is_unchecked: AtomicBool::new(false),
        }
    }
}

impl Clocks {
    /// On the controller: records a broker's clock, and returns the median time once more than half of the active
    /// brokers have reported. Unless those are also most of the registered ones, the controller's clock counts too, and
    /// one clock alone has no median. Of two middle values, the earlier is used.
    pub fn compare(&self, env: &dyn Env, broker: NodeId, says: Millis, brokers: Reporters) -> Option<Millis> {
        let elapsed = env.elapsed();
        let mut heard = self.heard.lock();
        heard.insert(broker, (says.0 - elapsed.as_millis() as i64, elapsed));
        heard.retain(|_, (_, at)| elapsed.saturating_sub(*at) < HEARD_MAX);
        if heard.len() * 2 <= brokers.active {
            return None;
        }
        let is_majority = heard.len() * 2 > brokers.registered;
        let mut all: Vec<i64> = heard.values().map(|(clock, _)| *clock).collect();
        if !is_majority && !heard.contains_key(&brokers.controller) {
            all.push(env.now().0 - elapsed.as_millis() as i64);
        }
        drop(heard);
        all.sort_unstable();
        let middle = all.get((all.len() - 1) / 2)?;
        (is_majority || all.len() > 1).then(|| Millis(middle + elapsed.as_millis() as i64))
    }

    /// Records that the controller compares no clocks, so that there is nothing to wait for.
    pub fn trust_own(&self) {
        self.is_unchecked.store(true, Ordering::Relaxed);
    }

    /// Whether [`Clocks::now`] may decide what is deleted.
    pub fn is_trusted(&self, env: &dyn Env) -> bool {
        self.middle.load(Ordering::Relaxed) != UNKNOWN
            || self.is_unchecked.load(Ordering::Relaxed)
            || env.elapsed() >= WAIT_MAX
    }

    /// Records the median time from the controller's response.
    pub fn learn(&self, env: &dyn Env, middle: Millis) {
        self.middle.store(middle.0 - env.elapsed().as_millis() as i64, Ordering::Relaxed);
    }

    /// Returns the time to use for expiry: the local clock, or the cluster's median if the local clock is too far
    /// ahead.
    pub fn now(&self, env: &dyn Env) -> Millis {
        let own = env.now();
        let middle = self.middle.load(Ordering::Relaxed);
        if middle == UNKNOWN {
            return own;
        }
        let others = Millis(middle + env.elapsed().as_millis() as i64);
        let is_ahead = own.0 - others.0 > TOLERANCE;
        // This flag is read on every request from all cores, so write it only when it changes.
        if is_ahead != self.is_ahead.load(Ordering::Relaxed)
            && is_ahead != self.is_ahead.swap(is_ahead, Ordering::Relaxed)
        {
            let ahead_s = (own.0 - others.0) / 1000;
            if is_ahead {
                tracing::error!(
                    ahead_s,
                    "this node's clock is ahead of the others': correct it. Retention does not use it meanwhile"
                );
            } else {
                tracing::info!("this node's clock agrees with the others' again");
            }
        }
        if is_ahead { others } else { own }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_env::TestEnv;

    const DAY: i64 = 86_400_000;

    #[test]
    fn the_first_broker_to_return_is_no_majority() {
        let env = TestEnv::default();
        env.now_ms.store(DAY, Ordering::Relaxed);
        let median = |controller, registered| {
            let brokers = Reporters { controller: NodeId(controller), registered, active: 1 };
            Clocks::default().compare(&env, NodeId(1), Millis(365 * DAY), brokers)
        };
        assert_eq!(median(9, 3), Some(Millis(DAY)));
        assert_eq!(median(1, 3), None, "it is its own controller");
        assert_eq!(median(1, 1), Some(Millis(365 * DAY)), "there is no other broker to wait for");
        let clocks = Clocks::default();
        assert!(!clocks.is_trusted(&env));
        env.elapsed_secs.store(3600, Ordering::Relaxed);
        assert!(clocks.is_trusted(&env));
    }

    #[test]
    fn a_clock_that_jumps_ahead_deletes_nothing() {
        let controller = TestEnv::default();
        let clocks = Clocks::default();
        let now = 1000 * DAY;
        let brokers = Reporters { controller: NodeId(9), registered: 3, active: 3 };
        let compare = |id, says| clocks.compare(&controller, NodeId(id), Millis(says), brokers);
        assert_eq!(compare(1, now + 10 * DAY), None, "one of three proves nothing");
        assert_eq!(compare(2, now), Some(Millis(now)), "of two the one behind");
        assert_eq!(compare(3, now + 5), Some(Millis(now + 5)));
        let node = TestEnv::default();
        node.now_ms.store(now, Ordering::Relaxed);
        assert_eq!(clocks.now(&node), Millis(now), "nobody has said anything");
        clocks.learn(&node, Millis(now));
        node.now_ms.store(now + 10 * DAY, Ordering::Relaxed);
        node.elapsed_secs.store(7, Ordering::Relaxed);
        assert_eq!(clocks.now(&node), Millis(now + 7000), "it goes on by the others' time");
        node.now_ms.store(now - DAY, Ordering::Relaxed);
        assert_eq!(clocks.now(&node), Millis(now - DAY));
    }
}
