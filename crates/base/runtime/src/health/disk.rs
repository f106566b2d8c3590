//! Decides from the latency of probe syncs whether a log directory is degraded, and when it has recovered.
//!
//! A slow directory is degraded only if it is much slower than those of the other brokers, since moving leaders does
//! not help when all disks are slow. A sync that hangs for very long degrades it in any case. To recover, it must stay
//! fast for a while, and twice as long after each relapse, up to a limit.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Assessment, tick_interval};

/// A degraded directory is slower than the other brokers' by at least this factor.
const PEER_FACTOR: u32 = 4;
/// A sync that takes this many ticks longer than the failure timeout counts as hung, regardless of the other brokers.
const HANG_TICKS: u32 = 54;
/// A directory still counts as hanging for this many ticks after the sync has returned.
const HANG_MEMORY_TICKS: u32 = 6;
/// How long a degraded directory must stay fast before it recovers, in ticks: initially, and at most.
const RECOVERY_TICKS: (u32, u32) = (12, 768);
/// A fault counts as a relapse if it follows the last recovery within this many times the recovery time.
const RELAPSE_FACTOR: u32 = 10;

/// The settings of a [`DiskMonitor`].
#[derive(Clone, Copy, Debug)]
pub struct DiskThresholds {
    /// `chronik.failure.timeout.ms`.
    pub failure_timeout: Duration,
    /// `chronik.disk.slow.ms`. If `None`, only a hanging sync degrades a directory.
    pub slow: Option<Duration>,
}

/// Why a log directory is degraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// Its syncs keep taking longer than `chronik.disk.slow.ms`.
    Slow,
    /// A sync has taken longer than `chronik.failure.timeout.ms`.
    Hanging,
}

/// The state of one log directory.
#[derive(Debug)]
pub struct DiskMonitor {
    thresholds: DiskThresholds,
    /// The monitor's clock: the sum of all `step`s passed to `observe`.
    now: Duration,
    /// The samples within the last failure timeout, as time and latency.
    recent: VecDeque<(Duration, Duration)>,
    /// The other brokers' latency, when they last reported one.
    last_peers: Option<Duration>,
    slow_since: Option<Duration>,
    last_hang: Option<Duration>,
    last_bad: Duration,
    is_degraded: bool,
    recovery_time: Duration,
    recovered_at: Option<Duration>,
}

impl DiskMonitor {
    /// Creates a monitor for a healthy directory.
    pub fn new(thresholds: DiskThresholds) -> DiskMonitor {
        DiskMonitor {
            thresholds,
            now: Duration::ZERO,
            recent: VecDeque::new(),
            last_peers: None,
            slow_since: None,
            last_hang: None,
            last_bad: Duration::ZERO,
            is_degraded: false,
            recovery_time: Duration::ZERO,
            recovered_at: None,
        }
    }

    /// Records a measurement taken `step` after the previous one. `latency` is the duration of the last probe, or the
    /// age of the running probe if that is longer. `own_delay`, the part caused by the broker's own I/O queue, is
    /// subtracted, because a busy disk is not faulty. `assessment` is the controller's current one, if any.
    pub fn observe(
        &mut self,
        step: Duration,
        latency: Duration,
        own_delay: Duration,
        assessment: Option<&Assessment>,
    ) {
        let DiskThresholds { failure_timeout: timeout, slow } = self.thresholds;
        let tick = tick_interval(timeout);
        self.now += step;
        self.recent.push_back((self.now, latency));
        while self.recent.pop_front_if(|(at, _)| *at + timeout < self.now).is_some() {}
        let latency = latency.saturating_sub(own_delay);
        let reported = assessment.and_then(|assessment| assessment.peer_sync_latency);
        self.last_peers = reported.or(self.last_peers);
        // Idle brokers report no latency. A slow directory must not recover just because they have become idle.
        let peers = if self.is_degraded { self.last_peers } else { reported };
        let is_outlier = latency > peers.unwrap_or_default() * PEER_FACTOR;
        let is_slow = peers.is_some() && is_outlier && slow.is_some_and(|slow| latency > slow);
        let hangs = assessment.is_some() && is_outlier && latency >= timeout
            || latency >= timeout + tick * HANG_TICKS;
        self.slow_since = is_slow.then(|| self.slow_since.unwrap_or(self.now));
        if hangs || latency >= timeout && self.fault() == Some(DiskFault::Hanging) {
            self.last_hang = Some(self.now);
        }
        if is_slow || latency >= timeout {
            self.last_bad = self.now;
        }
        if self.is_degraded {
            self.is_degraded = self.now < self.last_bad + self.recovery_time;
            self.recovered_at = Some(self.now);
        } else if hangs || self.slow_since.is_some_and(|since| self.now >= since + timeout) {
            let is_relapse =
                self.recovered_at.is_some_and(|at| self.now < at + self.recovery_time * RELAPSE_FACTOR);
            let (first, most) = RECOVERY_TICKS;
            self.recovery_time =
                if is_relapse { (self.recovery_time * 2).min(tick * most) } else { tick * first };
            self.is_degraded = true;
        }
    }

    /// Returns why the directory is degraded, or `None` if it is not.
    pub fn fault(&self) -> Option<DiskFault> {
        let memory = tick_interval(self.thresholds.failure_timeout) * HANG_MEMORY_TICKS;
        let hangs = self.last_hang.is_some_and(|at| self.now < at + memory);
        self.is_degraded.then_some(if hangs { DiskFault::Hanging } else { DiskFault::Slow })
    }

    /// Whether the latest measurement was slow. The directory is degraded if that lasts for the failure timeout.
    pub fn is_slow(&self) -> bool {
        self.slow_since.is_some()
    }

    /// Returns the highest latency observed within the last failure timeout.
    pub fn peak_latency(&self) -> Duration {
        self.recent.iter().map(|(_, latency)| *latency).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(250);

    fn monitor() -> DiskMonitor {
        DiskMonitor::new(DiskThresholds { failure_timeout: STEP * 6, slow: Some(Duration::from_millis(200)) })
    }

    /// Observes the same latency for some steps, while the other brokers have `peers_ms`.
    fn observe(
        monitor: &mut DiskMonitor,
        steps: u32,
        latency_ms: u64,
        peers_ms: Option<u64>,
    ) -> Option<DiskFault> {
        let assessment = peers_ms.map(|ms| Assessment {
            peer_sync_latency: Some(Duration::from_millis(ms)),
            ..Assessment::default()
        });
        for _ in 0..steps {
            monitor.observe(STEP, Duration::from_millis(latency_ms), Duration::ZERO, assessment.as_ref());
        }
        monitor.fault()
    }

    #[test]
    fn a_disk_is_slow_if_it_stays_far_behind_the_others() {
        let mut disk = monitor();
        assert_eq!(observe(&mut disk, 5, 900, Some(2)), None, "one long sync");
        assert_eq!(observe(&mut disk, 40, 150, Some(2)), None, "below the threshold");
        assert_eq!(observe(&mut disk, 40, 500, Some(400)), None, "all are slow");
        assert_eq!(observe(&mut disk, 40, 500, None), None, "there is no other broker");
        assert_eq!(observe(&mut disk, 7, 500, Some(2)), Some(DiskFault::Slow));
    }

    #[test]
    fn a_slow_disk_does_not_recover_because_the_others_are_idle() {
        let mut disk = monitor();
        assert_eq!(observe(&mut disk, 7, 500, Some(2)), Some(DiskFault::Slow));
        assert_eq!(observe(&mut disk, 1000, 500, None), Some(DiskFault::Slow));
        assert_eq!(observe(&mut disk, 12, 2, None), None);
        assert_eq!(observe(&mut disk, 40, 500, None), None, "an old comparison degrades nothing");
    }

    #[test]
    fn a_disk_is_not_slow_for_the_queue_of_its_own_broker() {
        let assessment = Assessment { peer_sync_latency: Some(Duration::ZERO), ..Assessment::default() };
        let mut disk = monitor();
        (0..40).for_each(|_| disk.observe(STEP, STEP * 8, STEP * 8, Some(&assessment)));
        assert_eq!((disk.fault(), disk.peak_latency()), (None, STEP * 8));
    }

    #[test]
    fn a_hang_counts_at_once_if_the_others_are_quick_and_later_in_any_case() {
        assert_eq!(observe(&mut monitor(), 1, 1500, Some(2)), Some(DiskFault::Hanging));
        assert_eq!(observe(&mut monitor(), 1, 5000, Some(4000)), None);
        assert_eq!(observe(&mut monitor(), 1, 5000, None), None);
        assert_eq!(observe(&mut monitor(), 1, 15_000, None), Some(DiskFault::Hanging));
    }

    #[test]
    fn a_patient_timeout_sits_out_a_freeze_and_does_not_delay_the_recovery() {
        let slow = Some(Duration::from_millis(200));
        let patient = || DiskMonitor::new(DiskThresholds { failure_timeout: Duration::from_secs(10), slow });
        let mut disk = patient();
        for tick in 1..40 {
            assert_eq!(observe(&mut disk, 1, tick * 250, Some(2)), None);
        }
        assert_eq!(observe(&mut disk, 1, 10_000, Some(2)), Some(DiskFault::Hanging));
        assert_eq!(observe(&mut disk, 12, 2, Some(2)), None);
        assert_eq!(observe(&mut patient(), 1, 23_500, None), Some(DiskFault::Hanging));
    }

    #[test]
    fn recovery_takes_longer_after_each_relapse() {
        let mut disk = monitor();
        for steps in [12, 24, 48] {
            observe(&mut disk, 1, 1500, Some(2));
            assert!(observe(&mut disk, steps - 1, 2, Some(2)).is_some());
            assert_eq!(observe(&mut disk, 1, 2, Some(2)), None);
        }
    }
}
