//! The broker settings for groups (`group.*`, `offset*`).

use super::checks::assignor;
use super::group_overrides::{Bounded, bounded};
use super::setting::{Reader, key, settings};
use super::{Layers, ShareConfig, StreamsConfig};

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

settings! { Reader, Broker;
    /// The group coordinator's options.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct GroupConfig(read) {
        pub min_session_timeout_ms: i32 = read.get::<i32>(key!("group.min.session.timeout.ms")).max(0),
        pub max_session_timeout_ms: i32 = read.get::<i32>(key!("group.max.session.timeout.ms")).max(0),
        pub initial_rebalance_delay_ms: i32 = read.get::<i32>(key!("group.initial.rebalance.delay.ms")).max(0),
        pub max_size: usize = "group.max.size",
        pub consumer_session_timeout_ms: Bounded = bounded!(read, "consumer", "session.timeout.ms"),
        pub consumer_heartbeat_interval_ms: Bounded = bounded!(read, "consumer", "heartbeat.interval.ms"),
        /// The minimum time between two assignments of a consumer group (KIP-1263).
        pub consumer_assignment_interval_ms: Bounded = bounded!(read, "consumer", "assignment.interval.ms"),
        pub consumer_max_size: usize = "group.consumer.max.size",
        /// A subset of `uniform` and `range`. The first is the default.
        pub consumer_assignors: Vec<String> = assignors(&read.get::<Vec<String>>(key!("group.consumer.assignors"))),
        /// The largest group, measured as members x topics + partitions, whose assignment is computed within a
        /// heartbeat.
        pub inline_assignment_max: usize = "chronik.group.inline.assignment.max",
        pub migration_policy: MigrationPolicy =
            MigrationPolicy::named(&read.get::<String>(key!("group.consumer.migration.policy")))
                .unwrap_or(MigrationPolicy::Bidirectional),
        pub regex_refresh_interval_ms: i64 = "group.consumer.regex.refresh.interval.ms",
        pub streams: StreamsConfig = StreamsConfig::read(read),
        pub offset_metadata_max_bytes: usize = "offset.metadata.max.bytes",
        pub offsets_retention_ms: i64 = read.get::<i64>(key!("offsets.retention.minutes")) * 60_000,
        pub offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms",
        /// The largest batch written to `__consumer_offsets`. A larger write is rejected before the append.
        pub batch_bytes_max: usize = "message.max.bytes",
        pub shares: ShareConfig = ShareConfig::read(read),
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        GroupConfig::read(&Reader::of_broker(&Layers::none()))
    }
}

fn assignors(names: &[String]) -> Vec<String> {
    names.iter().filter_map(|name| assignor(name).map(str::to_owned)).collect()
}
