//! Why dead letters cannot be written, and how an operator learns of it.

use std::time::Duration;

use chronik_broker_core::grants::GrantError;
use chronik_runtime::line_limit::LineLimit;
use chronik_runtime::share_state::{Blockage, ShareStateMetrics};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Offset, SortedMap, TopicPartition};

/// How often the same blockage is logged.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// Why dead letters cannot be written now. The message says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("{0}: correct the group's errors.deadletterqueue.topic.name")]
    InvalidName(String),
    #[error("the topic does not exist ({0}): create it with errors.deadletterqueue.group.enable=true")]
    Missing(String),
    #[error("the topic is not a dead-letter queue: set errors.deadletterqueue.group.enable=true on it")]
    NotEnabled,
    #[error("the topic is read-only: end its mirror or its restore, or name another topic")]
    ReadOnly,
    #[error(
        "a dead letter is too large for the topic, even without the record's contents: raise its max.message.bytes to \
         {bytes} or more"
    )]
    TooLarge { bytes: usize },
    #[error("the topic has fewer replicas in sync than min.insync.replicas: bring its brokers back")]
    NotEnoughReplicas,
    #[error("the topic's leader is not available ({0}): check its broker")]
    Unavailable(ErrorCode),
    #[error("this broker may not write to the topic: give the brokers' principal Write on it")]
    NotAuthorized,
    #[error(transparent)]
    Owner(#[from] GrantError),
    #[error("the topic's leader answers {0}: check the topic's settings")]
    Refused(ErrorCode),
    #[error(
        "offset {offset} of the source cannot be read ({why}): if that lasts, delete the records up to it"
    )]
    Unreadable { offset: Offset, why: String },
}

impl Obstacle {
    /// Converts the error code of a failed append to an obstacle. `bytes` is the size of the batch.
    pub(super) fn of_append(code: ErrorCode, bytes: usize) -> Obstacle {
        match code {
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Obstacle::TooLarge { bytes },
            ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
                Obstacle::NotEnoughReplicas
            }
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
                Obstacle::NotAuthorized
            }
            code if code.is_retriable() => Obstacle::Unavailable(code),
            code => Obstacle::Refused(code),
        }
    }

    /// Returns the value of the metric's label `reason`.
    pub(super) fn reason(&self) -> &'static str {
        match self {
            Obstacle::InvalidName(_) => "invalid_name",
            Obstacle::Missing(_) => "missing",
            Obstacle::NotEnabled => "not_enabled",
            Obstacle::ReadOnly => "read_only",
            Obstacle::TooLarge { .. } => "too_large",
            Obstacle::NotEnoughReplicas => "not_enough_replicas",
            Obstacle::Unavailable(_) => "unavailable",
            Obstacle::NotAuthorized => "not_authorized",
            Obstacle::Owner(_) => "owner_not_authorized",
            Obstacle::Refused(_) => "refused",
            Obstacle::Unreadable { .. } => "unreadable",
        }
    }

    /// Whether to retry rarely. This holds only for a letter that is too large: that usually lasts until a setting
    /// changes, and each attempt reads the source.
    pub(super) fn lasts_until_reconfigured(&self) -> bool {
        matches!(self, Obstacle::TooLarge { .. })
    }

    /// Whether the topic has refused a batch because of its content, and might take another.
    pub(super) fn concerns_content(&self) -> bool {
        matches!(self, Obstacle::TooLarge { .. } | Obstacle::Refused(ErrorCode::InvalidRecord))
    }
}

/// Counts offsets in the gauge of blocked dead letters, until it is dropped.
pub(super) struct Blocked<'a> {
    metrics: &'a ShareStateMetrics,
    blockage: Blockage,
    offsets: u64,
}

impl<'a> Blocked<'a> {
    pub(super) fn new(metrics: &'a ShareStateMetrics, blockage: Blockage, offsets: u64) -> Blocked<'a> {
        *metrics.blocked.lock().entry(blockage.clone()).or_default() += offsets;
        Blocked { metrics, blockage, offsets }
    }
}

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        let mut blocked = self.metrics.blocked.lock();
        let left = blocked.remove(&self.blockage).unwrap_or(0).saturating_sub(self.offsets);
        if left > 0 {
            blocked.insert(self.blockage.clone(), left);
        }
    }
}

/// Logs each blockage once in [`WARN_INTERVAL`], however many share partitions it stops.
#[derive(Default)]
pub(super) struct Warnings {
    logged: Mutex<SortedMap<Blockage, Duration>>,
    limit: LineLimit,
}

impl Warnings {
    pub(super) fn warn(
        &self,
        now: Duration,
        blockage: &Blockage,
        source: &TopicPartition,
        obstacle: &Obstacle,
    ) {
        if self.is_due(now, blockage) {
            let (group, topic, _) = blockage;
            tracing::warn!(%group, %source, %topic, "records wait for their dead letters: {obstacle}");
        }
    }

    fn is_due(&self, now: Duration, blockage: &Blockage) -> bool {
        let mut logged = self.logged.lock();
        let is_recent = |at: &Duration| now.saturating_sub(*at) < WARN_INTERVAL;
        if logged.get(blockage).is_some_and(is_recent) || self.limit.take(now).is_none() {
            return false;
        }
        logged.retain(|_, at| is_recent(at));
        logged.insert(blockage.clone(), now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blockage(reason: &'static str) -> Blockage {
        ("g".into(), "dlq.g".into(), reason)
    }

    #[test]
    fn a_blockage_is_logged_once_a_minute() {
        let warnings = Warnings::default();
        let events = [(0, "missing"), (59, "missing"), (59, "not_enabled"), (60, "missing")];
        let logged = events.map(|(at, reason)| warnings.is_due(Duration::from_secs(at), &blockage(reason)));
        assert_eq!(logged, [true, false, true, true]);
    }

    #[test]
    fn the_gauge_adds_up_share_partitions_and_goes_with_the_last() {
        let metrics = ShareStateMetrics::default();
        let [one, other] = [2, 3].map(|offsets| Blocked::new(&metrics, blockage("missing"), offsets));
        assert_eq!(metrics.blocked.lock()[&blockage("missing")], 5);
        drop(one);
        assert_eq!(metrics.blocked.lock()[&blockage("missing")], 3);
        drop(other);
        assert!(metrics.blocked.lock().is_empty());
    }
}
