//! Times a one-byte sync in each log directory that is in use, once per tick.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chronik_replica::data_dir::DataDir;
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::health::{Assessment, DiskFault, DiskMonitor, DiskThresholds};

use crate::replicas::Replicas;

/// For how many ticks a directory is still probed after its last sync began, since that sync may still be running.
const TICKS_AFTER_USE: u32 = 6;

/// The monitors of all log directories, in the order of [`Replicas::dirs`].
pub(super) struct Disks(Vec<Disk>);

struct Disk {
    monitor: DiskMonitor,
    running: Option<Probe>,
    /// The latency of the last completed probe.
    last_latency: Duration,
    ticks_left: u32,
}

struct Probe {
    /// The probe's age, as the sum of the tick steps since it started.
    age: Duration,
    latency: Arc<OnceLock<Duration>>,
}

impl Disks {
    pub(super) fn new(count: usize, thresholds: DiskThresholds) -> Disks {
        let disk = |_| Disk {
            monitor: DiskMonitor::new(thresholds),
            running: None,
            last_latency: Duration::ZERO,
            ticks_left: 0,
        };
        Disks((0..count).map(disk).collect())
    }

    /// Probes the directories that are in use, slow or degraded, and updates the health of all. Returns whether one has
    /// become degraded or has recovered.
    pub(super) fn tick(
        &mut self,
        replicas: &Replicas,
        step: Duration,
        assessment: Option<&Assessment>,
    ) -> bool {
        let mut has_changed = false;
        for (at, (disk, dir)) in self.0.iter_mut().zip(replicas.dirs.iter()).enumerate() {
            let dir = &dir.data;
            let is_in_use = dir.take_has_synced()
                || at == replicas.checkpoints.metadata_dir() && replicas.cluster.quorum.is_syncing();
            let latency = disk.measure(&replicas.cluster.env, dir, step, is_in_use);
            let own_delay =
                dir.device.iter().chain(&dir.journal_device).map(|device| device.own_delay()).sum();
            disk.monitor.observe(step, latency, own_delay, assessment);
            let fault = disk.monitor.fault();
            dir.set_hanging(fault == Some(DiskFault::Hanging));
            if dir.set_degraded(fault.is_some()) {
                log_change(dir, fault, latency, assessment);
                has_changed = true;
            }
        }
        let peak = self.0.iter().map(|disk| disk.monitor.peak_latency()).max().unwrap_or_default();
        replicas.metrics.sync_probe_latency.set(peak.as_millis() as i64);
        replicas
            .metrics
            .dirs_degraded
            .set(self.0.iter().filter(|disk| disk.monitor.fault().is_some()).count() as i64);
        has_changed
    }

    /// The highest recent latency among the directories that are not degraded.
    pub(super) fn peak_latency(&self) -> Duration {
        let good = self.0.iter().filter(|disk| disk.monitor.fault().is_none());
        good.map(|disk| disk.monitor.peak_latency()).max().unwrap_or_default()
    }
}

impl Disk {
    /// Returns the directory's latency as it is known now, and starts the next probe if one is due.
    fn measure(
        &mut self,
        env: &Arc<dyn Env>,
        dir: &Arc<DataDir>,
        step: Duration,
        is_in_use: bool,
    ) -> Duration {
        // On a slow disk, seconds can pass before the next sync begins. That must not count as being idle and quick.
        let is_watched = is_in_use || dir.is_degraded() || self.monitor.is_slow();
        self.ticks_left = if is_watched { TICKS_AFTER_USE } else { self.ticks_left.saturating_sub(1) };
        if let Some(probe) = &mut self.running {
            probe.age += step;
            let Some(&latency) = probe.latency.get() else { return self.last_latency.max(probe.age) };
            self.last_latency = latency.min(probe.age);
            self.running = None;
        }
        if self.ticks_left == 0 || dir.is_offline() {
            self.last_latency = Duration::ZERO;
            return Duration::ZERO;
        }
        let latency = Arc::new(OnceLock::new());
        self.running = Some(Probe { age: Duration::ZERO, latency: Arc::clone(&latency) });
        let clock = Arc::clone(env);
        let dir = Arc::clone(dir);
        let began = env.elapsed();
        let probe = move || {
            dir.probe();
            latency.get_or_init(|| clock.elapsed().saturating_sub(began));
        };
        env.block(Urgency::Control, Box::new(probe));
        self.last_latency
    }
}

fn log_change(dir: &DataDir, fault: Option<DiskFault>, latency: Duration, assessment: Option<&Assessment>) {
    let Some(fault) = fault else {
        return tracing::info!(dir = %dir.path.display(), "log directory is no longer degraded: its replicas catch up \
            and rejoin the ISR");
    };
    let what = if fault == DiskFault::Hanging { "hang" } else { "are slow" };
    let others = assessment.and_then(|assessment| assessment.peer_sync_latency);
    tracing::warn!(
        dir = %dir.path.display(), sync_ms = latency.as_millis() as u64, other_brokers_ms = others.map(|others| others.as_millis() as u64),
        "log directory is degraded, its syncs {what}: check the disk. Other brokers take over its partitions where enough \
         replicas stay in sync"
    );
}
