//! Detects failures that leave the process running, and gets the broker's partitions handed over: hung or slow disks
//! ([`disks`]) and unreachable brokers ([`peers`]). Also drives the quorum's detection of silent nodes.
//!
//! The detector runs once per [`tick_interval`]. It does not move partitions itself: the broker reports the affected
//! replicas as unavailable, as for a full disk, and the controller elects new leaders. See
//! docs/design/failure-detection.md for the reasoning.

mod disks;
pub mod liveness_probe;
mod peers;

use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::env::Urgency;
use chronik_runtime::health::{Assessment, DiskThresholds, Report, tick_interval};
use chronik_types::{ErrorCode, Offset};

use crate::replicas::Replicas;
use disks::Disks;
use peers::Peers;

struct Detector {
    timeout: Duration,
    disks: Disks,
    peers: Peers,
    /// The loaded metadata offset.
    loaded: Offset,
    /// How long `loaded` has been stuck behind the committed image.
    stuck_for: Duration,
}

/// Starts the detector, unless it is disabled. It runs until the node stops.
pub(crate) fn start(replicas: &Arc<Replicas>) {
    let cluster = &replicas.cluster;
    let Some(timeout) = cluster.failure_timeout() else { return };
    let thresholds = DiskThresholds { failure_timeout: timeout, slow: cluster.options.slow_disk };
    let disks = Disks::new(replicas.dirs.len(), thresholds);
    let detector =
        Detector { timeout, disks, peers: Peers::default(), loaded: Offset::ZERO, stuck_for: Duration::ZERO };
    cluster.tasks.spawn(detector.run(Arc::clone(replicas)));
}

impl Detector {
    async fn run(mut self, replicas: Arc<Replicas>) {
        let env = &replicas.cluster.env;
        let interval = tick_interval(self.timeout);
        let mut last = env.elapsed();
        loop {
            env.sleep(interval).await;
            let now = env.elapsed();
            // Cap the step: time in which this process was paused says nothing about disks or other nodes.
            self.tick(&replicas, now.saturating_sub(last).min(interval * 3 / 2));
            last = now;
        }
    }

    fn tick(&mut self, replicas: &Arc<Replicas>, step: Duration) {
        let cluster = &replicas.cluster;
        cluster.quorum.check_silence(step, self.timeout);
        let assessment = self.current_assessment(replicas);
        let disks_changed = self.disks.tick(replicas, step, assessment.as_ref());
        let network_changed = self.peers.tick(replicas, step, self.timeout, assessment.as_ref());
        let report = Report {
            sync_latency: self.disks.peak_latency(),
            unreachable: self.peers.unreachable(self.timeout),
        };
        replicas.metrics.unreachable_brokers.set(report.unreachable.len() as i64);
        *cluster.health.own_report.lock() = report;
        if disks_changed || network_changed {
            let here = Arc::clone(replicas);
            cluster.env.block(Urgency::Handover, Box::new(move || here.report_directories()));
        }
        self.check_suspension(replicas, step);
    }

    /// Returns the controller's last assessment, if it is recent and another broker could take over.
    fn current_assessment(&self, replicas: &Replicas) -> Option<Assessment> {
        let cluster = &replicas.cluster;
        let (assessment, sent) = cluster.health.assessment.lock().clone()?;
        let is_recent = cluster.env.elapsed().saturating_sub(sent) <= self.timeout / 2;
        (is_recent && cluster.has_other_active_broker()).then_some(assessment)
    }

    /// Suspends the broker, so that it gets fenced, while a hung disk keeps it from following the metadata. In that
    /// state it could neither learn of new leaders nor open partitions. A hung metadata disk does not suspend the
    /// active controller, which can commit with its followers' disks alone.
    fn check_suspension(&mut self, replicas: &Arc<Replicas>, step: Duration) {
        let cluster = &replicas.cluster;
        let loaded = cluster.images.end();
        let is_behind = loaded == self.loaded && loaded < cluster.image().end;
        self.loaded = loaded;
        self.stuck_for = if is_behind { self.stuck_for + step } else { Duration::ZERO };
        let log_hangs = replicas.dirs[replicas.checkpoints.metadata_dir()].data.is_hanging()
            && !cluster.quorum.is_controlling();
        let loader_hangs =
            self.stuck_for >= self.timeout / 2 && replicas.dirs.iter().any(|dir| dir.data.is_hanging());
        let is_suspended =
            cluster.options.is_broker && (log_hangs || loader_hangs) && cluster.has_other_active_broker();
        if !cluster.health.set_suspended(is_suspended) {
            return;
        }
        if !is_suspended {
            return tracing::info!("this broker follows the cluster's metadata again, and serves clients");
        }
        tracing::warn!(
            "a disk that hangs keeps this broker from following the cluster's metadata: it asks to be fenced, and closes \
             the connections of its clients until the disk answers"
        );
        let partitions = Arc::clone(&replicas.partitions);
        let fail = move || {
            for partition in partitions.all() {
                partition.fail_requests(ErrorCode::NotLeaderOrFollower);
            }
        };
        cluster.env.block(Urgency::Handover, Box::new(fail));
    }
}
