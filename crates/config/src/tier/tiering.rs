//! The intervals, quotas and limits of tiered storage. Most of them can be changed while a broker runs.

use crate::broker::{Reader, quota_windows};
use crate::{Layers, QuotaWindows};

/// How a broker works with its object store. Durations are in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct TieringConfig {
    /// `remote.log.manager.task.interval.ms`.
    pub task_interval_ms: u64,
    /// `remote.log.manager.task.retry.backoff.ms`.
    pub backoff_ms: u64,
    /// `remote.log.manager.task.retry.backoff.max.ms`.
    pub backoff_max_ms: u64,
    /// `remote.log.manager.copier.thread.pool.size`: uploads at a time.
    pub copies_max: u32,
    /// `remote.log.manager.expiration.thread.pool.size`: deletions at a time.
    pub deletions_max: u32,
    /// `remote.log.manager.copy.max.bytes.per.second`, or the plugin's limit if that is lower; `None` is unlimited.
    pub copy_rate_max: Option<u64>,
    /// `remote.log.manager.copy.quota.window.*`.
    pub copy_quota: QuotaWindows,
    /// `remote.log.manager.fetch.max.bytes.per.second`; `None` is unlimited.
    pub fetch_rate_max: Option<u64>,
    /// `remote.fetch.max.wait.ms`.
    pub fetch_wait_ms: u64,
    /// `remote.list.offsets.request.timeout.ms`.
    pub list_offsets_timeout_ms: u64,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub follower_skips_uploaded: bool,
    /// `chronik.tier.upload.interval.ms`; `None` if it is 0.
    pub upload_interval_ms: Option<u64>,
    /// `chronik.tier.read.memory.bytes`.
    pub read_memory_bytes: u64,
    /// `chronik.tier.settle.ms`.
    pub settle_ms: u64,
    /// `chronik.tier.save.interval.ms`.
    pub save_interval_ms: u64,
    /// `chronik.tier.merge.bytes`.
    pub merge_bytes: u64,
    /// `chronik.tier.replace.delay.ms`.
    pub replace_delay_ms: u64,
    /// `chronik.tier.recall`: topic ids.
    pub recall: Vec<String>,
}

impl TieringConfig {
    pub(crate) fn resolve(layers: &Layers<'_>) -> TieringConfig {
        let read = Reader(layers);
        let rate = |name| read.rate(name).filter(|rate| *rate < i64::MAX as u64);
        let copy_rates =
            ["remote.log.manager.copy.max.bytes.per.second", "rsm.config.upload.rate.limit.bytes.per.second"];
        TieringConfig {
            task_interval_ms: read.size("remote.log.manager.task.interval.ms"),
            backoff_ms: read.size("remote.log.manager.task.retry.backoff.ms"),
            backoff_max_ms: read.size("remote.log.manager.task.retry.backoff.max.ms"),
            copies_max: read.size("remote.log.manager.copier.thread.pool.size") as u32,
            deletions_max: read.size("remote.log.manager.expiration.thread.pool.size") as u32,
            copy_rate_max: copy_rates.into_iter().filter_map(rate).min(),
            copy_quota: quota_windows(
                layers,
                "remote.log.manager.copy.quota.window.num",
                "remote.log.manager.copy.quota.window.size.seconds",
            ),
            fetch_rate_max: rate("remote.log.manager.fetch.max.bytes.per.second"),
            fetch_wait_ms: read.size("remote.fetch.max.wait.ms"),
            list_offsets_timeout_ms: read.size("remote.list.offsets.request.timeout.ms"),
            follower_skips_uploaded: read.flag("follower.fetch.last.tiered.offset.enable"),
            upload_interval_ms: read.limit("chronik.tier.upload.interval.ms").filter(|ms| *ms > 0),
            read_memory_bytes: read.size("chronik.tier.read.memory.bytes"),
            settle_ms: read.size("chronik.tier.settle.ms"),
            save_interval_ms: read.size("chronik.tier.save.interval.ms"),
            merge_bytes: read.size("chronik.tier.merge.bytes"),
            replace_delay_ms: read.size("chronik.tier.replace.delay.ms"),
            recall: read.value("chronik.tier.recall").elements().iter().map(ToString::to_string).collect(),
        }
    }
}

impl Default for TieringConfig {
    fn default() -> TieringConfig {
        TieringConfig::resolve(&Layers::none())
    }
}
