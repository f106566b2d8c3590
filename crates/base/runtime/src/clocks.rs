//! Protects retention and expiry against one node's wrong clock.
//!
//! Brokers send their wall-clock time to the controller with every heartbeat, and it answers with the median. A node
//! whose clock is far ahead uses that median to decide what has expired. A clock that is behind needs no correction,
//! since it deletes nothing early.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use chronik_types::{Millis, NodeId};
use parking_lot::Mutex;

use crate::env::Env;

/// How far a clock may be ahead of the median before it is distrusted, in milliseconds.
const TOLERANCE: i64 = 60_000;
/// A broker's reported time is ignored once it is older than this.
const HEARD_MAX: Duration = Duration::from_mins(1);
const UNKNOWN: i64 = i64::MAX;

/// This node's knowledge of the cluster's clocks. Each is stored as its wall-clock time at this node's start (elapsed
/// time zero).
pub struct Clocks {
    /// On the controller: each broker's clock, and when it was reported.
    heard: Mutex<BTreeMap<NodeId, (i64, Duration)>>,
    /// The median clock, as last reported by the controller.
    middle: AtomicI64,
    is_ahead: AtomicBool,
}

impl Default for Clocks {
    fn default() -> Clocks {
        Clocks { heard: Mutex::default(), middle: AtomicI64::new(UNKNOWN), is_ahead: AtomicBool::new(false) }
    }
}

impl Clocks {
    /// On the controller: records a broker's clock, and returns the median time if more than half of the live `brokers`
    /// have reported. Of two middle values, the earlier is used.
    pub fn compare(&self, env: &dyn Env, broker: NodeId, says: Millis, brokers: usize) -> Option<Millis> {
        let elapsed = env.elapsed();
        let mut heard = self.heard.lock();
        heard.insert(broker, (says.0 - elapsed.as_millis() as i64, elapsed));
        heard.retain(|_, (_, at)| elapsed.saturating_sub(*at) < HEARD_MAX);
        let mut all: Vec<i64> = heard.values().map(|(clock, _)| *clock).collect();
        drop(heard);
        all.sort_unstable();
        let middle = all.get((all.len() - 1) / 2)?;
        (all.len() * 2 > brokers).then(|| Millis(middle + elapsed.as_millis() as i64))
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
    fn a_clock_that_jumps_ahead_deletes_nothing() {
        let controller = TestEnv::default();
        let clocks = Clocks::default();
        let now = 1000 * DAY;
        let compare = |id, says| clocks.compare(&controller, NodeId(id), Millis(says), 3);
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
