//! Detection of gray failures, which crash no process: hung or slow disks, and unreachable brokers.
//!
//! No node can judge these alone. When shared storage is slow, no broker is a better leader than another; and a
//! follower that cannot reach its leader does not know whose network is at fault. So brokers send a [`Report`] with
//! each heartbeat, and the controller answers with an [`Assessment`] of all reports. docs/design/failure-detection.md
//! has the whole design.

mod disk;
mod reports;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_types::lock::Mutex;
use chronik_types::{NodeId, SortedSet};

pub use disk::{DiskFault, DiskMonitor, DiskThresholds};
pub use reports::{Assessment, Report, Reports};

/// The longest [`tick_interval`]. Handovers, roll calls and a leader's doubt all wait for a heartbeat, and must not slow
/// down with a patient timeout.
const TICK_MAX: Duration = Duration::from_millis(250);

/// How often nodes send heartbeats and check each other, for this `chronik.failure.timeout.ms`.
pub fn tick_interval(failure_timeout: Duration) -> Duration {
    (failure_timeout / 6).clamp(Duration::from_millis(1), TICK_MAX)
}

/// The network faults for which a broker reports its replicas as unavailable, so that the other replicas take over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkFaults {
    /// Most other brokers cannot reach this one.
    pub is_unreachable: bool,
    /// Live brokers that this one cannot fetch from, although others can.
    pub cut_off_from: SortedSet<NodeId>,
}

/// The state that a node's failure detector shares with its heartbeats, fetchers and replicas.
#[derive(Default)]
pub struct Health {
    /// The reports that this node has received as the controller.
    pub reports: Mutex<Reports>,
    /// What this broker's next heartbeat reports.
    pub own_report: Mutex<Report>,
    /// The controller's last answer, and when its heartbeat was sent (elapsed time).
    pub assessment: Mutex<Option<(Assessment, Duration)>>,
    /// Brokers that have answered a fetch or a ping since the detector's last tick.
    pub responsive: Mutex<SortedSet<NodeId>>,
    /// The detector's verdict on the network.
    pub network: Mutex<NetworkFaults>,
    is_suspended: AtomicBool,
}

impl Health {
    /// Whether a hanging disk keeps this broker from following the metadata. It then asks to be fenced, and serves no
    /// clients.
    pub fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::Acquire)
    }

    /// Sets the suspended flag. Returns whether it changed.
    pub fn set_suspended(&self, is_suspended: bool) -> bool {
        self.is_suspended.swap(is_suspended, Ordering::AcqRel) != is_suspended
    }
}
