//! Reports what the I/O schedulers measure on the volumes of the log directories and their journals.

use chronik_calls::storage::BrokerProblem;
use chronik_log::disk::scheduler::{Limit, Usage, Work};
use chronik_runtime::metrics::{Family, Page};
use chronik_types::SortedMap;

use super::Replicas;

/// The broker's volumes, by the names of their devices.
pub(super) struct Volumes(SortedMap<String, Volume>);

struct Volume {
    usage: Usage,
    /// The path of each log directory that uses the volume, and what it stores there: "logs", or only its "journal".
    dirs: Vec<(String, &'static str)>,
}

impl Volumes {
    /// Reads the schedulers' counters, without any I/O.
    pub(super) fn measure(replicas: &Replicas) -> Volumes {
        let mut volumes = SortedMap::new();
        for dir in replicas.dirs.iter().map(|dir| &dir.data) {
            for (device, content) in [(&dir.device, "logs"), (&dir.journal_device, "journal")] {
                let Some(device) = device else { continue };
                let writes_once = dir.policy().bypass_journal_from_bytes.is_some();
                let usage = || Usage { writes_once, ..device.usage() };
                let new = || Volume { usage: usage(), dirs: Vec::new() };
                let volume = volumes.entry(device.name()).or_insert_with(new);
                volume.dirs.push((dir.path.display().to_string(), content));
            }
        }
        Volumes(volumes)
    }

    /// Describes the volumes that have slowed producers down for most of the last seconds.
    pub(super) fn saturated(&self) -> Vec<BrokerProblem> {
        self.0.iter().filter_map(|(device, volume)| volume.saturation(device)).collect()
    }

    pub(super) fn metrics(&self) -> Page {
        let mut page = Page::default();
        let mut by_work = |name: &str, help: &str, read: fn(&Usage, usize) -> f64| {
            let mut family = Family::new(&mut page, name, help);
            for (device, volume) in &self.0 {
                for work in Work::ALL {
                    let value = read(&volume.usage, work as usize);
                    family.sample(&[("device", device), ("work", &work.name())], value);
                }
            }
        };
        by_work("chronik_device_bytes_total", "Bytes read and written", |usage, work| {
            usage.done[work].bytes as f64
        });
        by_work("chronik_device_operations_total", "Estimated I/O operations", |usage, work| {
            usage.done[work].operations as f64
        });
        by_work("chronik_device_wait_seconds_total", "Time waited in the I/O scheduler", |usage, work| {
            usage.waited[work].as_secs_f64()
        });

        let mut gauge = |name: &str, help: &str, read: fn(&Usage) -> f64| {
            let mut family = Family::new(&mut page, name, help);
            for (device, volume) in &self.0 {
                family.sample(&[("device", device)], read(&volume.usage));
            }
        };
        gauge("chronik_device_window_bytes", "Background I/O that may be in flight", |usage| {
            usage.window_bytes as f64
        });
        gauge("chronik_device_base_latency_seconds", "Latency of a sync on the idle device", |usage| {
            usage.base_latency.as_secs_f64()
        });
        gauge("chronik_device_journal_bypassed", "Whether appends bypass the journal", |usage| {
            f64::from(usage.writes_once)
        });

        let help = "Time for which the device has slowed producers down";
        let mut family = Family::new(&mut page, "chronik_device_limited_seconds_total", help);
        for (device, volume) in &self.0 {
            for limit in [Limit::Bytes, Limit::Operations] {
                let seconds = volume.usage.limited[limit as usize].as_secs_f64();
                family.sample(&[("device", device), ("limit", &unit(limit))], seconds);
            }
        }
        let mut family = Family::new(&mut page, "chronik_log_dir_device_info", "A device of a log directory");
        for (device, volume) in &self.0 {
            for (dir, content) in &volume.dirs {
                family.sample(&[("dir", dir), ("device", device), ("content", content)], 1);
            }
        }
        page
    }
}

impl Volume {
    fn saturation(&self, device: &str) -> Option<BrokerProblem> {
        let limit = self.usage.limit?;
        let dirs: Vec<_> = self.dirs.iter().map(|(dir, content)| format!("{content} of {dir}")).collect();
        let text = format!(
            "device {device} ({}): this volume has reached its limit in {}, at {:.1} MB/s and at least {} operations \
             a second",
            dirs.join(", "),
            unit(limit),
            self.usage.rate.bytes as f64 / 1e6,
            self.usage.rate.operations,
        );
        let remedy = match limit {
            Limit::Bytes => "raise its throughput, add volumes or brokers, or let producers compress",
            Limit::Operations => "raise its IOPS, add volumes or brokers, or write to fewer partitions",
        };
        Some(BrokerProblem { text: text.into(), remedy: remedy.into() })
    }
}

fn unit(limit: Limit) -> &'static str {
    match limit {
        Limit::Bytes => "bytes",
        Limit::Operations => "operations",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use chronik_log::disk::scheduler::Amount;

    use super::*;

    fn shared_volume(usage: &Usage) -> Volumes {
        let dirs = vec![("/a".to_owned(), "logs"), ("/b".to_owned(), "journal")];
        Volumes([("8:16".to_owned(), Volume { usage: *usage, dirs })].into())
    }

    #[test]
    fn a_saturated_volume_is_described_with_its_limit() {
        let rate = Amount { bytes: 124_500_000, operations: 600 };
        let saturated = |limit| shared_volume(&Usage { limit, rate, ..Usage::default() }).saturated();
        assert!(saturated(None).is_empty());
        assert_eq!(
            &*saturated(Some(Limit::Bytes))[0].text,
            "device 8:16 (logs of /a, journal of /b): this volume has reached its limit in bytes, at 124.5 MB/s \
             and at least 600 operations a second"
        );
        let found = saturated(Some(Limit::Operations));
        assert!(found[0].text.contains("in operations") && found[0].remedy.contains("IOPS"));
    }

    #[test]
    fn each_measurement_has_its_labels() {
        let mut usage = Usage { writes_once: true, ..Usage::default() };
        usage.done[Work::CatchUp as usize] = Amount { bytes: 4096, operations: 2 };
        usage.waited[Work::Read as usize] = Duration::from_millis(1500);
        usage.limited[Limit::Operations as usize] = Duration::from_secs(3);
        let page = shared_volume(&usage).metrics().into_text();
        for sample in [
            r#"chronik_device_bytes_total{device="8:16",work="catch_up"} 4096"#,
            r#"chronik_device_operations_total{device="8:16",work="catch_up"} 2"#,
            r#"chronik_device_wait_seconds_total{device="8:16",work="read"} 1.5"#,
            r#"chronik_device_limited_seconds_total{device="8:16",limit="operations"} 3"#,
            r#"chronik_device_journal_bypassed{device="8:16"} 1"#,
            r#"chronik_log_dir_device_info{dir="/b",device="8:16",content="journal"} 1"#,
        ] {
            assert!(page.lines().any(|line| line == sample), "{sample} is not in {page}");
        }
    }
}
