//! The broker settings for groups (`group.*`, `offset*`), with Kafka's defaults.

use super::streams::StreamsConfig;

/// Between which protocols a group may be converted while it is in use (`group.consumer.migration.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// No online conversion.
    Disabled,
    /// Consumer groups become classic ones when the last member that speaks the new protocol leaves.
    Downgrade,
    /// Classic groups become consumer groups when a member that speaks the new protocol joins.
    Upgrade,
    /// Both upgrade and downgrade.
    Bidirectional,
}

impl MigrationPolicy {
    /// Parses the policy's configuration value, ignoring case.
    pub fn named(name: &str) -> Option<MigrationPolicy> {
        let all = [
            ("disabled", MigrationPolicy::Disabled),
            ("downgrade", MigrationPolicy::Downgrade),
            ("upgrade", MigrationPolicy::Upgrade),
            ("bidirectional", MigrationPolicy::Bidirectional),
        ];
        all.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, policy)| policy)
    }

    pub fn upgrades(self) -> bool {
        matches!(self, MigrationPolicy::Upgrade | MigrationPolicy::Bidirectional)
    }

    pub fn downgrades(self) -> bool {
        matches!(self, MigrationPolicy::Downgrade | MigrationPolicy::Bidirectional)
    }
}

/// A number that a group may override: the broker's default, and its bounds on overrides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounded {
    /// `group.TYPE.*`.
    pub default: i32,
    /// `group.TYPE.min.*`.
    pub min: i32,
    /// `group.TYPE.max.*`.
    pub max: i32,
}

impl Bounded {
    /// Returns a group's own value, clamped to the bounds, or the default if the group has no valid one.
    pub fn choose(self, own: Option<&str>) -> i32 {
        let own = own.and_then(|text| text.trim().parse::<i32>().ok());
        own.map_or(self.default, |value| value.min(self.max).max(self.min))
    }
}

/// The group coordinator's options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`.
    pub max_size: usize,
    /// `group.consumer.session.timeout.ms`.
    pub consumer_session_timeout_ms: Bounded,
    /// `group.consumer.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval_ms: Bounded,
    /// `group.consumer.assignment.interval.ms` (KIP-1263).
    pub consumer_assignment_interval_ms: Bounded,
    /// `group.consumer.max.size`.
    pub consumer_max_size: usize,
    /// `group.consumer.assignors`: a subset of `uniform` and `range`. The first is the default.
    pub consumer_assignors: Vec<String>,
    /// `group.consumer.migration.policy`.
    pub migration_policy: MigrationPolicy,
    /// `group.consumer.regex.refresh.interval.ms`.
    pub regex_refresh_interval_ms: i64,
    /// `group.streams.*`.
    pub streams: StreamsConfig,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval_ms: i64,
    /// The broker's `message.max.bytes`: the largest batch written to `__consumer_offsets`. A larger write is rejected
    /// before the append.
    pub batch_bytes_max: usize,
    /// The broker's settings for share groups.
    pub shares: super::ShareConfig,
}

impl Default for GroupConfig {
    fn default() -> Self {
        GroupConfig {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_size: i32::MAX as usize,
            consumer_session_timeout_ms: Bounded { default: 45_000, min: 45_000, max: 60_000 },
            consumer_heartbeat_interval_ms: Bounded { default: 5_000, min: 5_000, max: 15_000 },
            consumer_assignment_interval_ms: Bounded { default: 1_000, min: 0, max: 15_000 },
            consumer_max_size: i32::MAX as usize,
            consumer_assignors: vec!["uniform".to_owned(), "range".to_owned()],
            migration_policy: MigrationPolicy::Bidirectional,
            regex_refresh_interval_ms: 600_000,
            streams: StreamsConfig::default(),
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 10_080 * 60_000,
            offsets_retention_check_interval_ms: 600_000,
            batch_bytes_max: 1_048_588,
            shares: super::ShareConfig::default(),
        }
    }
}
