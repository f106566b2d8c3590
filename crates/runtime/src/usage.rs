//! Metrics by topic and by log directory. Each list is replaced as a whole, so deleted topics and directories disappear
//! from the output.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use chronik_types::TopicPartition;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType::{self, Counter, Gauge};

use crate::metrics::Traffic;

/// By topic and reason: the age of the oldest segment that retention cannot delete, in seconds.
pub type BlockedRetention = BTreeMap<(Arc<str>, &'static str), u64>;

/// The file system of a log directory.
#[derive(Debug)]
pub struct DirUsage {
    /// The directory.
    pub path: String,
    /// The free space available to this process.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
}

/// A Prometheus collector for the per-topic and per-directory metrics.
#[derive(Debug, Default)]
pub struct Usage {
    /// The topics that have replicas on this node, as of the latest scrape.
    pub topics: Mutex<Vec<(Arc<str>, Arc<Traffic>)>>,
    /// The log directories, as of the latest scrape.
    pub dirs: Mutex<Vec<DirUsage>>,
    /// The blocked segments, as of the latest retention check.
    pub blocked_retention: Mutex<BlockedRetention>,
    /// The replicas that cannot be served, each with the reason, as of the latest scrape.
    pub offline: Mutex<Vec<(TopicPartition, &'static str)>>,
}

/// Name, help and type of a metric.
pub(crate) type Described = (&'static str, &'static str, MetricType);

impl Collector for Usage {
    fn encode(&self, mut page: DescriptorEncoder<'_>) -> fmt::Result {
        let topics = self.topics.lock();
        let mut by_topic = |described, value: fn(&Traffic) -> u64| {
            family(&mut page, described, topics.iter().map(|(name, of)| ([("topic", &**name)], value(of))))
        };
        by_topic(("topic_produced_bytes", "Bytes appended as the leader", Counter), |of| of.bytes_in.get())?;
        by_topic(("topic_produced_records", "Records appended as the leader", Counter), |of| {
            of.records_in.get()
        })?;
        by_topic(("topic_consumed_bytes", "Bytes sent to consumers", Counter), |of| of.bytes_consumed.get())?;
        by_topic(("topic_size_bytes", "Size of the replicas on this node", Gauge), |of| {
            of.size_bytes.get().cast_unsigned()
        })?;
        let dirs = self.dirs.lock();
        let mut by_dir = |described, value: fn(&DirUsage) -> u64| {
            family(&mut page, described, dirs.iter().map(|dir| ([("dir", &*dir.path)], value(dir))))
        };
        by_dir(("log_dir_free_bytes", "Free space on the disk", Gauge), |of| of.free_bytes)?;
        by_dir(("log_dir_total_bytes", "Size of the disk", Gauge), |of| of.total_bytes)?;
        let offline = self.offline.lock();
        let indexes: Vec<String> = offline.iter().map(|(name, _)| name.partition.to_string()).collect();
        let replicas = offline.iter().zip(&indexes).map(|((name, reason), index)| {
            ([("topic", &*name.topic), ("partition", &**index), ("reason", *reason)], 1)
        });
        family(&mut page, ("replica_offline", "A replica that this node cannot serve", Gauge), replicas)?;
        let blocked = self.blocked_retention.lock();
        let ages =
            blocked.iter().map(|((topic, reason), age)| ([("topic", &**topic), ("reason", *reason)], *age));
        let help = "Age of the oldest segment that retention cannot delete";
        family(&mut page, ("retention_blocked_age_seconds", help, Gauge), ages)
    }
}

pub(crate) fn family<'a, const N: usize>(
    page: &mut DescriptorEncoder<'_>,
    (name, help, kind): Described,
    samples: impl Iterator<Item = ([(&'static str, &'a str); N], u64)>,
) -> fmt::Result {
    let mut family = page.encode_descriptor(name, help, None, kind)?;
    for (labels, value) in samples {
        let mut sample = family.encode_family(&labels)?;
        match kind {
            Counter => sample.encode_counter::<NoLabelSet, _, u64>(&value, None)?,
            _ => sample.encode_gauge(&value.cast_signed())?,
        }
    }
    Ok(())
}
